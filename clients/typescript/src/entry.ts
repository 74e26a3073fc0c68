// Builds the entry for one event, and reads its result.
import type { Timestamp } from "@bufbuild/protobuf/wkt";
import { detailText } from "./detail.js";
import { type BasculeError, refusal } from "./error.js";
import {
  type PutEventsRequestEntry,
  PutEventsRequestEntrySchema,
  type PutEventsResultEntry,
} from "./generated/bascule/v1/events_pb.js";
import { checkOptions, kindOf, misfit } from "./misfit.js";
import { messageOf } from "./request.js";

export interface PutOptions {
  /** The name or ARN of the bus. The default is `default`. */
  bus?: string | undefined;
  /** When it happened, to the second. The default is the time of acceptance. */
  time?: Date | Timestamp | undefined;
  /** What the event is about, mostly ARNs. */
  resources?: readonly string[] | undefined;
  /** Ordered targets get the events with one key in the order of their acceptance. */
  orderingKey?: string | undefined;
  /** Events with the same token are stored once within the bus's deduplication window. */
  clientToken?: string | undefined;
}

const OPTIONS: (keyof PutOptions)[] = ["bus", "time", "resources", "orderingKey", "clientToken"];

export function entryOf(
  source: string,
  detailType: string,
  detail: unknown,
  options: PutOptions,
): PutEventsRequestEntry {
  checkOptions(options, OPTIONS);
  const { bus = "", time, resources, orderingKey = "", clientToken = "" } = options;
  for (const [name, value] of Object.entries<unknown>({ source, detailType, bus, orderingKey, clientToken })) {
    if (typeof value !== "string") throw misfit(name, kindOf(value), "a string");
  }
  return messageOf(PutEventsRequestEntrySchema, {
    source,
    detailType,
    detail: detailText(detail),
    eventBusName: bus,
    time,
    resources: resources as string[] | undefined,
    orderingKey,
    clientToken,
  });
}

/** Returns the event's id, or the error for a refused entry. */
export function outcomeOf(result: PutEventsResultEntry | undefined): string | BasculeError {
  if (!result) return refusal("OUTCOME_UNKNOWN", "the response has no result for the entry");
  return result.errorCode ? refusal(result.errorCode, result.errorMessage) : result.eventId;
}
