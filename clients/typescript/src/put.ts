// Collects the result of each entry over the attempts of a put, without I/O.
// Each attempt has a random id. If its outcome is unknown, the next request asks the cluster what it has stored.
import { randomUUID } from "node:crypto";
import { create } from "@bufbuild/protobuf";
import { type BasculeError, refusal, UNKNOWN_OUTCOME_REASONS } from "./error.js";
import {
  type PutEventsRequest,
  type PutEventsResponse,
  PutEventsResponseSchema,
  type PutEventsResultEntry,
  PutEventsResultEntrySchema,
} from "./generated/bascule/v1/events_pb.js";
import { LATER_REASONS } from "./retry.js";

/** For how long after its start the cluster knows what an attempt has stored. */
const RESOLVE_MAX_MS = 90_000;

export class PutResults {
  readonly #request: PutEventsRequest;
  readonly #results: PutEventsResultEntry[] = [];
  /** The positions of the entries that were certainly not stored, and can be sent again. */
  #open: number[];
  #controlIndex = 0n;
  #entryRefusal: BasculeError | undefined;
  /** The last attempt that could store events. */
  #attempt = { id: "", began: 0 };
  /** Whether the next request only asks what that attempt has stored. */
  #inDoubt = false;
  /** The failure of the last attempt whose outcome was unknown. */
  #lost: BasculeError | undefined;
  wasInDoubt = false;

  constructor(request: PutEventsRequest) {
    this.#request = request;
    this.#open = [...request.entries.keys()];
  }

  nextRequest(): PutEventsRequest {
    const open = new Set(this.#open);
    const entries = this.#request.entries.filter((_, at) => open.has(at));
    const validateOnly = this.#request.validateOnly || this.#inDoubt;
    if (!validateOnly) this.#attempt = { id: randomUUID(), began: performance.now() };
    return { ...this.#request, entries, validateOnly, attemptId: this.#attempt.id, resolve: this.#inDoubt };
  }

  /** Records the response to `nextRequest`. If entries remain, returns the refusal of the first, to retry on. */
  record(response: PutEventsResponse): BasculeError | undefined {
    this.#controlIndex = response.controlIndex;
    this.#entryRefusal = undefined;
    const isResolved = response.resolved && performance.now() - this.#attempt.began < RESOLVE_MAX_MS;
    for (const [nth, at] of this.#open.entries()) {
      const result = response.entries[nth];
      if (!this.#inDoubt) {
        this.#results[at] = result ?? failed("OUTCOME_UNKNOWN", "the response has too few entries");
      } else if (result && isResolved && isUnknown(this.#results[at])) {
        this.#results[at] = result.eventId ? result : failed("NO_LEADER", "not stored: the attempt was interrupted");
      }
    }
    this.#setDoubt(!this.#inDoubt && this.#open.some((at) => isUnknown(this.#results[at])));
    if (this.#inDoubt) return refusal("OUTCOME_UNKNOWN", "the outcome of an entry is unknown");
    // An entry that stays unknown may yet be stored, so later ones, which may share its key, must not overtake it.
    const firstUnknown = this.#open.find((at) => isUnknown(this.#results[at])) ?? Infinity;
    this.#open = this.#open.filter((at) => {
      const result = this.#results[at];
      if (at > firstUnknown || !result || !LATER_REASONS.has(result.errorCode)) return false;
      this.#entryRefusal ??= refusal(result.errorCode, result.errorMessage);
      return true;
    });
    return this.#entryRefusal;
  }

  /** Records the failure of `nextRequest`. */
  recordFailure(error: BasculeError): void {
    this.#entryRefusal = undefined;
    if (!error.outcomeUnknown || this.#inDoubt) return;
    for (const at of this.#open) this.#results[at] = failed(reasonOf(error), error.message);
    this.#lost = error;
    this.#setDoubt(true);
  }

  #setDoubt(inDoubt: boolean): void {
    this.#inDoubt = inDoubt && !this.#request.validateOnly;
    this.wasInDoubt ||= this.#inDoubt;
  }

  /** Records the failure that ended the attempts. Throws it if it applies to all entries. */
  fail(error: BasculeError): void {
    // After `record`'s own refusal, each entry already has its reason.
    if (this.#inDoubt || error.reason === this.#entryRefusal?.reason) return;
    if (this.#open.length === this.#request.entries.length) throw error;
    for (const at of this.#open) this.#results[at] = failed(reasonOf(error), error.message);
  }

  /** Throws the failure of an attempt if the outcome of all entries has stayed unknown. */
  response(): PutEventsResponse {
    if (this.#lost && this.#results.every(isUnknown)) throw this.#lost;
    return create(PutEventsResponseSchema, {
      entries: this.#results,
      failedEntryCount: this.#results.filter((result) => result.errorCode).length,
      controlIndex: this.#controlIndex,
    });
  }
}

function isUnknown(result: PutEventsResultEntry | undefined): boolean {
  return UNKNOWN_OUTCOME_REASONS.has(result?.errorCode ?? "");
}

function reasonOf(error: BasculeError): string {
  if (error.kind === "refused") return error.reason;
  if (error.kind === "unreachable") return "NO_LEADER";
  return error.kind === "deadline" ? "DEADLINE_EXCEEDED" : "OUTCOME_UNKNOWN";
}

function failed(errorCode: string, errorMessage: string): PutEventsResultEntry {
  return create(PutEventsResultEntrySchema, { errorCode, errorMessage });
}
