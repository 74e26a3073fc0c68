// Collects the result of each entry over the attempts of a put, without I/O.
import { create } from "@bufbuild/protobuf";
import { type BasculeError, refusal } from "./error.js";
import {
  type PutEventsRequest,
  type PutEventsResponse,
  PutEventsResponseSchema,
  type PutEventsResultEntry,
  PutEventsResultEntrySchema,
} from "./generated/bascule/v1/events_pb.js";
import { LATER_REASONS } from "./retry.js";

export class PutResults {
  readonly #request: PutEventsRequest;
  readonly #results: PutEventsResultEntry[] = [];
  /** The positions of the entries that were certainly not stored, and can be sent again. */
  #open: number[];
  #controlIndex = 0n;
  #entryRefusal: BasculeError | undefined;

  constructor(request: PutEventsRequest) {
    this.#request = request;
    this.#open = [...request.entries.keys()];
  }

  nextRequest(): PutEventsRequest {
    const open = new Set(this.#open);
    return { ...this.#request, entries: this.#request.entries.filter((_, at) => open.has(at)) };
  }

  /** Records the response to `nextRequest`. If entries remain, returns the refusal of the first, to retry on. */
  record(response: PutEventsResponse): BasculeError | undefined {
    this.#controlIndex = response.controlIndex;
    this.#entryRefusal = undefined;
    this.#open = this.#open.filter((at, nth) => {
      const result = response.entries[nth] ?? failed("OUTCOME_UNKNOWN", "the response has too few entries");
      this.#results[at] = result;
      if (!LATER_REASONS.has(result.errorCode)) return false;
      this.#entryRefusal ??= refusal(result.errorCode, result.errorMessage);
      return true;
    });
    return this.#entryRefusal;
  }

  /** Records the failure that ended the attempts. Throws it if it applies to all entries. */
  fail(error: BasculeError): void {
    // After `record`'s own refusal, each entry already has its reason.
    if (error === this.#entryRefusal) return;
    if (this.#open.length === this.#request.entries.length) throw error;
    for (const at of this.#open) this.#results[at] = failed(reasonOf(error), error.message);
  }

  response(): PutEventsResponse {
    return create(PutEventsResponseSchema, {
      entries: this.#results,
      failedEntryCount: this.#results.filter((result) => result.errorCode).length,
      controlIndex: this.#controlIndex,
    });
  }
}

function reasonOf(error: BasculeError): string {
  if (error.kind === "refused") return error.reason;
  if (error.kind === "unreachable") return "NO_LEADER";
  return error.kind === "deadline" ? "DEADLINE_EXCEEDED" : "OUTCOME_UNKNOWN";
}

function failed(errorCode: string, errorMessage: string): PutEventsResultEntry {
  return create(PutEventsResultEntrySchema, { errorCode, errorMessage });
}
