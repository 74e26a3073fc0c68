// Sends events in batches, and gives each put its own result.
import { Batches, type Queued } from "./batches.js";
import { entryOf, outcomeOf, type PutOptions } from "./entry.js";
import { BasculeError, refusal } from "./error.js";
import { TIMER_MAX_MS } from "./feed.js";
import type { PutEventsRequestEntry, PutEventsResponse } from "./generated/bascule/v1/events_pb.js";
import { checkOptions, isRecord, kindOf, misfit } from "./misfit.js";

const OPEN_MAX_CALLS = 16;

export interface PublisherOptions {
  /** How long an event waits for others to fill its batch. The default is 5. */
  delayMs?: number;
  /** The publisher is full when this many events have no result yet. The default is 10,000. */
  maxEntries?: number;
  /** It is also full when those events have this size. The default is 64 MiB. */
  maxBytes?: number;
}

type Send = (entries: PutEventsRequestEntry[]) => Promise<PutEventsResponse>;

/** Batches the puts that are made without waiting for each other. Close it when it is no longer needed. */
export class Publisher {
  readonly #send: Send;
  readonly #onClose: () => void;
  readonly #options: Required<PublisherOptions>;
  readonly #batches = new Batches();
  /** One for each event without a result. They are not the callers' promises, whose failures must stay unhandled. */
  readonly #pending = new Set<Promise<void>>();
  #openCalls = 0;
  #timer: NodeJS.Timeout | undefined;
  #lastInLine = Promise.resolve();
  #wakeFirstInLine: (() => void) | undefined;
  #isClosed = false;

  /** @internal */
  constructor(send: Send, onClose: () => void, options: PublisherOptions) {
    this.#send = send;
    this.#onClose = onClose;
    this.#options = withDefaults(options);
  }

  /**
   * Like `Client.put`. Fails with `PUBLISHER_FULL` if there is no room, so await `ready` first.
   * Events with one `orderingKey` are stored in the order of these calls. After one has failed, for whatever reason,
   * later ones fail with `ENTRY_PREDECESSOR_FAILED` until `resume`.
   */
  async put(source: string, detailType: string, detail: object | string, options: PutOptions = {}): Promise<string> {
    let entry: PutEventsRequestEntry;
    try {
      entry = entryOf(source, detailType, detail, options);
      this.#checkRoom();
    } catch (error) {
      if (isRecord(options) && typeof options.orderingKey === "string") this.#batches.stop(options.orderingKey);
      throw error;
    }
    return this.#add(entry);
  }

  /** Waits until the publisher is less than half full. */
  ready(): Promise<void> {
    // Callers go one by one, so that each sees the put of the one before.
    this.#lastInLine = this.#lastInLine.then(async () => {
      while (this.#isFilledTo(0.5)) await new Promise<void>((resolve) => (this.#wakeFirstInLine = resolve));
    });
    return this.#lastInLine;
  }

  /** Lets new events of an ordering key be sent, after one has failed. */
  resume(orderingKey: string): void {
    if (typeof orderingKey !== "string") throw misfit("orderingKey", kindOf(orderingKey), "a string");
    this.#batches.resume(orderingKey);
  }

  /** Sends now, and waits until every earlier put has its result. Only a put's own promise reports its failure. */
  async flush(): Promise<void> {
    this.#sendAll();
    await Promise.all(this.#pending);
  }

  /** Flushes. Later puts fail. */
  async close(): Promise<void> {
    this.#isClosed = true;
    await this.flush();
    this.#onClose();
  }

  #checkRoom(): void {
    if (this.#isClosed) throw new BasculeError("unreachable", "the publisher is closed; create a new one");
    if (!this.#isFilledTo(1)) return;
    const held = `${this.#batches.count} events with ${this.#batches.bytes} bytes`;
    throw refusal("PUBLISHER_FULL", `not sent, because the publisher holds ${held}; await \`ready()\` before each put`);
  }

  #isFilledTo(share: number): boolean {
    const { maxEntries, maxBytes } = this.#options;
    return this.#batches.count >= share * maxEntries || this.#batches.bytes >= share * maxBytes;
  }

  #add(entry: PutEventsRequestEntry): Promise<string> {
    return new Promise((resolve, reject) => {
      const { promise: pending, resolve: done }: PromiseWithResolvers<void> = Promise.withResolvers();
      this.#batches.add(entry, (outcome) => {
        if (typeof outcome === "string") resolve(outcome);
        else reject(outcome);
        this.#pending.delete(pending);
        done();
      });
      this.#pending.add(pending);
      this.#timer ??= setTimeout(this.#sendAll.bind(this), this.#options.delayMs);
      this.#startCalls();
    });
  }

  #sendAll(): void {
    clearTimeout(this.#timer);
    this.#timer = undefined;
    this.#batches.makeDue();
    this.#startCalls();
  }

  #startCalls(): void {
    while (this.#openCalls < OPEN_MAX_CALLS) {
      const batch = this.#batches.next();
      if (!batch) return;
      void this.#call(batch);
    }
  }

  async #call(batch: Queued[]): Promise<void> {
    this.#openCalls += 1;
    try {
      const { entries } = await this.#send(batch.map((it) => it.entry));
      this.#batches.finish(batch, (at) => outcomeOf(entries[at]));
    } catch (error) {
      this.#batches.fail(batch, error as Error);
    }
    this.#openCalls -= 1;
    this.#startCalls();
    this.#wakeFirstInLine?.();
  }
}

function withDefaults(options: PublisherOptions): Required<PublisherOptions> {
  checkOptions(options, ["delayMs", "maxEntries", "maxBytes"]);
  const { delayMs = 5, maxEntries = 10_000, maxBytes = 64 * 1024 * 1024 } = options;
  if (!Number.isFinite(delayMs) || delayMs < 0 || delayMs > TIMER_MAX_MS)
    throw new RangeError(`delayMs is ${kindOf(delayMs)}; set it to a number from 0 to ${TIMER_MAX_MS}`);
  for (const [name, value] of Object.entries({ maxEntries, maxBytes })) {
    if (!Number.isInteger(value) || value < 1)
      throw new RangeError(`${name} is ${kindOf(value)}; set it to a whole number above 0`);
  }
  return { delayMs, maxEntries, maxBytes };
}
