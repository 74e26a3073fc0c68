// Carries out an inbox's decisions: keeps a stream open, and extends and returns messages.
import { setTimeout as sleep } from "node:timers/promises";
import type { Attempt } from "./attempt.js";
import type { Endpoint } from "./endpoint.js";
import { BasculeError } from "./error.js";
import type { Failure } from "./failure.js";
import { type QueueMessage, Queues, type SubscribeResponse } from "./generated/bascule/v1/queues_pb.js";
import type { Change, Inbox, Lease } from "./inbox.js";
import type { Pool } from "./pool.js";
import { Receipts } from "./receipts.js";
import { pauseMs, waitMs } from "./retry.js";
import { Stream } from "./stream.js";

const TICK_MS = 100;
const CLOSE_TIMEOUT_MS = 5_000;
/** The longest delay of a timer in Node.js. */
export const TIMER_MAX_MS = 2 ** 31 - 1;

export class Feed {
  readonly queueName: string;
  readonly receipts: Receipts;
  readonly inbox: Inbox<QueueMessage>;
  readonly #pool: Pool;
  readonly #closed = new AbortController();
  readonly #waiting = new Set<() => void>();
  /** There can be hundreds, so a change wakes only the first. Each wakes the next when it leaves. */
  readonly #readers = new Set<() => void>();
  readonly #onClose: () => void;
  readonly #timer = setInterval(this.#tick.bind(this), TICK_MS).unref();
  #started = false;
  #stream: Stream | undefined;
  /** Why the last stream ended, unless the inbox had asked for that. */
  #lost: { error: BasculeError; endpoint: Endpoint } | undefined;
  #failure: { error: unknown } | undefined;

  constructor(pool: Pool, queueName: string, inbox: Inbox<QueueMessage>, onClose: () => void) {
    this.queueName = queueName;
    this.receipts = new Receipts(pool, queueName);
    this.inbox = inbox;
    this.#pool = pool;
    this.#onClose = onClose;
  }

  async start(): Promise<void> {
    try {
      await this.#open();
    } catch (error) {
      this.inbox.endStream();
      await this.close();
      throw error;
    }
    // A server before 0.4.0 does not tell it. Without the right to ask, nothing is prefetched.
    this.inbox.visibility ??= await this.#describe().catch(() => undefined);
    this.#started = true;
    this.#steer();
    this.#keepOpen().catch((error: unknown) => {
      this.#failure = { error };
      this.#notify();
    });
  }

  async take(timeoutMs: number): Promise<Lease<QueueMessage> | undefined> {
    const end = performance.now() + timeoutMs;
    this.inbox.addReader();
    if (!this.#stream) this.#notify();
    try {
      while (!this.#closed.signal.aborted) {
        const lease = this.inbox.take(performance.now());
        if (lease) return lease;
        if (this.#failure) throw this.#failure.error;
        if (performance.now() >= end) break;
        this.#steer();
        // The timer is late if the application has blocked the event loop.
        this.#startChanges();
        await this.#change(end - performance.now(), this.#readers);
      }
      return undefined;
    } finally {
      this.inbox.removeReader();
      this.#wakeReader();
      this.#steer();
    }
  }

  /** Reports a handler's failure. An extension that arrived after the report would overwrite its delay. */
  async fail(lease: Lease<QueueMessage>, failure: Failure): Promise<void> {
    this.inbox.forget(lease);
    while (lease.changing) await this.#change(Infinity);
    await this.receipts.fail(lease.message.receiptHandle, failure);
  }

  async close(): Promise<void> {
    const end = performance.now() + CLOSE_TIMEOUT_MS;
    this.#closed.abort();
    this.inbox.giveUp();
    this.#steer();
    this.#notify();
    while (!this.inbox.hasReturnedAll && performance.now() < end) await this.#change(end - performance.now());
    this.#onClose();
  }

  #describe(): Promise<number | undefined> {
    return this.#pool.run({ policy: "freely", hurry: true }, async (attempt) => {
      const { queue } = await attempt.unary(Queues.method.describeQueue, { queueName: this.queueName });
      return queue?.visibilityTimeoutSeconds;
    });
  }

  /** Ends the stream or grants it credit, as the inbox says. */
  #steer(): void {
    const credits = this.inbox.grant();
    if (credits) this.#stream?.grant(credits);
    if (this.inbox.ending) this.#stream?.end();
  }

  #tick(): void {
    if ((this.#closed.signal.aborted || this.#failure) && this.inbox.isEmpty) clearInterval(this.#timer);
    this.inbox.tick(performance.now());
    this.#steer();
    if (this.#started) this.#startChanges();
    if (this.#stream) this.#stream.watch(performance.now(), this.inbox.stall.end);
    else this.#notify();
  }

  #startChanges(): void {
    const now = performance.now();
    for (let it = this.inbox.nextChange(now); it; it = this.inbox.nextChange(now)) void this.#sendChange(it);
  }

  async #sendChange(change: Change<QueueMessage>): Promise<void> {
    let reason: string | undefined;
    try {
      await this.receipts.change(change.lease.message.receiptHandle, change.seconds, change.seconds === 0);
    } catch (error) {
      reason = error instanceof BasculeError ? error.reason : "";
    }
    if (reason === "ACCESS_DENIED" && !this.inbox.denied)
      console.warn(`bascule: cannot extend or return messages of ${this.queueName}; allow sqs:ChangeMessageVisibility`);
    this.inbox.finishChange(change, reason, performance.now());
    this.#startChanges();
    this.#notify();
  }

  /** Runs until an error is final or the feed is closed. */
  async #keepOpen(): Promise<never> {
    const { signal } = this.#closed;
    for (;;) {
      while (this.#stream) await this.#change(Infinity);
      if (this.#lost) {
        const wait = waitMs(this.#lost.error, "stream", 1, Math.random());
        if (wait === undefined) throw this.#lost.error;
        await sleep(Math.max(wait, pauseMs(1, Math.random())), undefined, { signal });
      }
      // A stream cannot start without credit.
      while (this.inbox.room <= 0 && !signal.aborted) await this.#change(Infinity);
      this.#lost?.endpoint.health.failed(performance.now());
      await this.#open(signal);
    }
  }

  #open(until?: AbortSignal): Promise<void> {
    return this.#pool.run({ policy: "stream", until, hurry: true }, this.#openOn.bind(this));
  }

  /** Resolves at the first response. */
  #openOn(attempt: Attempt, endpoint: Endpoint): Promise<void> {
    this.#closed.signal.throwIfAborted();
    const credits = this.inbox.startStream(performance.now());
    const start = { queueName: this.queueName, credits, visibilityTimeout: this.inbox.visibility };
    return new Promise((resolve, reject) => {
      this.#stream = new Stream(attempt, endpoint, start, {
        response: (response) => {
          resolve();
          this.#accept(response);
        },
        end: (error) => {
          reject(error);
          this.#lost = this.inbox.ending ? undefined : { error, endpoint };
          this.#stream = undefined;
          this.inbox.endStream();
          this.#startChanges();
          this.#notify();
        },
      });
    });
  }

  #accept({ event }: SubscribeResponse): void {
    if (event.case === "state") this.inbox.visibility ??= event.value.visibilityTimeout;
    if (event.case === "messages") for (const it of event.value.messages) this.inbox.add(it, performance.now());
    this.#notify();
  }

  /** Waits until `notify` is called, or for `timeoutMs`. */
  #change(timeoutMs: number, waiting = this.#waiting): Promise<void> {
    return new Promise((resolve) => {
      const done = () => {
        clearTimeout(timer);
        waiting.delete(done);
        resolve();
      };
      const timer = setTimeout(done, Math.min(timeoutMs, TIMER_MAX_MS));
      waiting.add(done);
    });
  }

  #notify(): void {
    for (const done of this.#waiting) done();
    this.#wakeReader();
  }

  #wakeReader(): void {
    const [first] = this.#readers;
    first?.();
  }
}
