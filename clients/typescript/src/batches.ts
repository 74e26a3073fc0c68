// Forms a publisher's batches, without I/O. An ordering key is in one open call at most, and stops when one of its
// entries fails.
import { BasculeError, refusal } from "./error.js";
import type { PutEventsRequestEntry } from "./generated/bascule/v1/events_pb.js";
import { LATER_REASONS } from "./retry.js";

const BATCH_MAX_ENTRIES = 10;
/** A put must stay below this. */
const BATCH_LIMIT_BYTES = 1024 * 1024;
const TIME_BYTES = 14;

/** An event's id, or why it has none. */
export type Outcome = string | Error;

/** The entries of one ordering key since its last `resume`. */
interface Run {
  pendingCount: number;
  isStopped: boolean;
}

export interface Queued {
  readonly entry: PutEventsRequestEntry;
  readonly bytes: number;
  readonly number: number;
  readonly run: Run | undefined;
  readonly settle: (outcome: Outcome) => void;
  isAlone: boolean;
}

export class Batches {
  /** The number of entries without an outcome. */
  count = 0;
  /** The size of the entries without an outcome. */
  bytes = 0;
  #waiting: Queued[] = [];
  readonly #openKeys = new Set<string>();
  readonly #runs = new Map<string, Run>();
  #addedCount = 0;
  /** Entries up to this number no longer wait for their batch to fill. */
  #dueNumber = 0;

  /** Throws if the entry's key is stopped. */
  add(entry: PutEventsRequestEntry, settle: (outcome: Outcome) => void): void {
    const run = entry.orderingKey ? this.#runOf(entry.orderingKey) : undefined;
    if (run?.isStopped) throw predecessorFailed();
    if (run) run.pendingCount += 1;
    const bytes = sizeOf(entry);
    this.count += 1;
    this.bytes += bytes;
    this.#waiting.push({ entry, bytes, number: ++this.#addedCount, run, settle, isAlone: false });
  }

  /** Refuses the key's new entries. Those that were added are still sent. */
  stop(key: string): void {
    if (key) this.#runOf(key).isStopped = true;
  }

  /** Lets new entries of a stopped key be sent. Those that were added still fail if one before them does. */
  resume(key: string): void {
    if (this.#runs.get(key)?.isStopped) this.#runs.delete(key);
  }

  /** Lets all entries that were added leave in batches that are not full. */
  makeDue(): void {
    this.#dueNumber = this.#addedCount;
  }

  /** Takes a batch that is full or due, if there is one. Pass it to `finish` or `fail` later. */
  next(): Queued[] | undefined {
    const batch: Queued[] = [];
    let [bytes, isFull] = [0, false];
    for (const it of this.#waiting) {
      if (this.#openKeys.has(it.entry.orderingKey)) continue;
      isFull = batch.length > 0 && (it.isAlone || bytes + it.bytes >= BATCH_LIMIT_BYTES);
      if (isFull) break;
      batch.push(it);
      bytes += it.bytes;
      isFull = it.isAlone || batch.length === BATCH_MAX_ENTRIES;
      if (isFull) break;
    }
    if (!batch[0] || (!isFull && batch[0].number > this.#dueNumber)) return undefined;
    for (const it of batch) {
      this.#waiting.splice(this.#waiting.indexOf(it), 1);
      if (it.run) this.#openKeys.add(it.entry.orderingKey);
    }
    return batch;
  }

  /** Records the outcome of each entry of a batch. */
  finish(batch: Queued[], outcomeAt: (at: number) => Outcome): void {
    for (const [at, it] of batch.entries()) {
      const outcome = outcomeAt(at);
      this.#openKeys.delete(it.entry.orderingKey);
      this.#release(it, outcome);
      if (it.run && typeof outcome !== "string") this.#failWaiting(it.run);
    }
  }

  /** Records that a whole call has failed. */
  fail(batch: Queued[], error: Error): void {
    if (batch.length === 1 || !isFinalRefusal(error)) {
      this.finish(batch, () => error);
      return;
    }
    // One entry may have caused it, and must not take the others with it.
    for (const it of batch) {
      this.#openKeys.delete(it.entry.orderingKey);
      it.isAlone = true;
    }
    this.#waiting.unshift(...batch);
  }

  #failWaiting(run: Run): void {
    const followers = this.#waiting.filter((other) => other.run === run);
    this.#waiting = this.#waiting.filter((other) => other.run !== run);
    for (const follower of followers) this.#release(follower, predecessorFailed());
  }

  #release({ entry, bytes, run, settle }: Queued, outcome: Outcome): void {
    this.count -= 1;
    this.bytes -= bytes;
    if (run) {
      run.pendingCount -= 1;
      run.isStopped ||= typeof outcome !== "string";
      const isIdle = run.pendingCount === 0 && !run.isStopped;
      if (isIdle && this.#runs.get(entry.orderingKey) === run) this.#runs.delete(entry.orderingKey);
    }
    settle(outcome);
  }

  #runOf(key: string): Run {
    const run = this.#runs.get(key) ?? { pendingCount: 0, isStopped: false };
    this.#runs.set(key, run);
    return run;
  }
}

/** The server counts fewer fields, but the others also take memory and room in a request. */
function sizeOf(entry: PutEventsRequestEntry): number {
  const { source, detailType, detail, resources, eventBusName, orderingKey, clientToken } = entry;
  const texts = [source, detailType, detail, eventBusName, orderingKey, clientToken, ...resources];
  return texts.reduce((sum, text) => sum + Buffer.byteLength(text), TIME_BYTES);
}

function isFinalRefusal(error: Error): boolean {
  if (!(error instanceof BasculeError)) return false;
  return error.kind === "refused" && !error.outcomeUnknown && !LATER_REASONS.has(error.reason);
}

function predecessorFailed(): BasculeError {
  const text = "not sent, because an earlier entry of its ordering key failed; call `resume` to go on";
  return refusal("ENTRY_PREDECESSOR_FAILED", text);
}
