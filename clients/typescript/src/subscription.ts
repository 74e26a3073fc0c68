// A subscription to a queue, which opens its stream again after a transient error.
import { setTimeout as sleep } from "node:timers/promises";
import { type ClientDuplexStream, Metadata, status, type StatusObject } from "@grpc/grpc-js";
import { type Attempt, encode } from "./attempt.js";
import type { Endpoint } from "./endpoint.js";
import { type BasculeError, refusal } from "./error.js";
import {
  type QueueMessage,
  Queues,
  SubscribeRequestSchema,
  type SubscribeResponse,
} from "./generated/bascule/v1/queues_pb.js";
import { Inbox } from "./inbox.js";
import type { Plan, Pool } from "./pool.js";
import { pauseMs, waitMs } from "./retry.js";
import { timedOut } from "./status.js";

const DEFAULT_CREDITS = 10;
/** The longest delay of a timer in Node.js. */
const TIMER_MAX_MS = 2 ** 31 - 1;
/** A receipt handle makes a repeated request harmless, and is valid on every node. */
const SETTLE: Plan = { policy: "freely", until: "deadline" };

export interface SubscribeOptions {
  /** The most messages that are unread or in transit, 1 to 1,000. The default is 10. */
  credits?: number;
  /** How long each message is hidden from other consumers, in seconds. The default is the queue's setting. */
  visibilityTimeout?: number;
}

/** A stream that the server has accepted. */
interface OpenStream {
  endpoint: Endpoint;
  ended: Promise<BasculeError>;
}

/** The messages of one queue. Read them with `receive` or `for await`, and `ack` each when it is processed. */
export class Subscription implements AsyncIterable<QueueMessage> {
  readonly #pool: Pool;
  readonly #queueName: string;
  readonly #visibilityTimeout: number | undefined;
  readonly #inbox: Inbox<QueueMessage>;
  readonly #closed = new AbortController();
  readonly #waiting = new Set<() => void>();
  readonly #onClose: () => void;
  #stream: ClientDuplexStream<Buffer, SubscribeResponse> | undefined;
  #failure: { error: unknown } | undefined;

  /** @internal */
  constructor(pool: Pool, queueName: string, options: SubscribeOptions, onClose: () => void) {
    this.#pool = pool;
    this.#queueName = queueName;
    this.#visibilityTimeout = options.visibilityTimeout;
    this.#inbox = new Inbox(options.credits ?? DEFAULT_CREDITS);
    this.#onClose = onClose;
  }

  /** @internal */
  async start(): Promise<void> {
    const first = await this.#open({ policy: "stream" }).catch((error: unknown) => {
      this.close();
      throw error;
    });
    this.#keepOpen(first).catch((error: unknown) => {
      this.#failure = { error };
      this.#notify();
    });
  }

  /**
   * Returns the next message, or `undefined` if none comes within `timeoutMs` or the subscription is closed. Throws on
   * a final error, such as a deleted queue, once the unread messages are used up.
   */
  async receive(timeoutMs = Infinity): Promise<QueueMessage | undefined> {
    const end = performance.now() + timeoutMs;
    while (!this.#closed.signal.aborted) {
      const message = this.#inbox.take();
      if (message) {
        const credits = this.#inbox.grant();
        if (credits)
          this.#stream?.write(encode(SubscribeRequestSchema, { action: { case: "credit", value: { credits } } }));
        this.#notify();
        return message;
      }
      if (this.#failure) throw this.#failure.error;
      if (performance.now() >= end) break;
      await this.#change(end - performance.now());
    }
    return undefined;
  }

  /** Yields messages until the subscription is closed. Leaving the loop closes it. */
  async *[Symbol.asyncIterator](): AsyncIterator<QueueMessage> {
    try {
      for (let message = await this.receive(); message; message = await this.receive()) yield message;
    } finally {
      this.close();
    }
  }

  /** Deletes a message. Fails with `RECEIPT_HANDLE_STALE` if it has been received again since. */
  async ack(receiptHandle: string): Promise<void> {
    const request = { queueName: this.#queueName, receiptHandles: [receiptHandle] };
    await this.#pool.run(SETTLE, async (attempt) => {
      const [result] = (await attempt.unary(Queues.method.deleteMessage, request)).results;
      if (!result) throw refusal("OUTCOME_UNKNOWN", "the response has no result for the receipt handle");
      if (result.errorCode) throw refusal(result.errorCode, result.errorMessage);
    });
  }

  /** Returns a message to the queue, which delivers it again after `delaySeconds`. */
  nack(receiptHandle: string, delaySeconds = 0): Promise<void> {
    return this.extend(receiptHandle, delaySeconds);
  }

  /** Keeps a message hidden for `seconds` from now. */
  async extend(receiptHandle: string, seconds: number): Promise<void> {
    const request = { queueName: this.#queueName, receiptHandle, visibilityTimeout: seconds };
    await this.#pool.run(SETTLE, (attempt) => attempt.unary(Queues.method.changeMessageVisibility, request));
  }

  /** Ends the stream. Unread messages return after their visibility timeout; those read can still be acknowledged. */
  close(): void {
    this.#closed.abort();
    this.#cancel();
    this.#onClose();
    this.#notify();
  }

  /** Runs until an error is final or the subscription is closed. */
  async #keepOpen(first: OpenStream): Promise<never> {
    const { signal } = this.#closed;
    for (let stream = first; ; stream = await this.#open({ policy: "stream", until: signal })) {
      const error = await stream.ended;
      signal.throwIfAborted();
      const wait = waitMs(error, "stream", 1, Math.random());
      if (wait === undefined) throw error;
      await sleep(Math.max(wait, pauseMs(1, Math.random())), undefined, { signal });
      // A stream cannot start without credit.
      while (this.#inbox.room === 0 && !signal.aborted) await this.#change(Infinity);
      stream.endpoint.health.failed(performance.now());
    }
  }

  #open(plan: Plan): Promise<OpenStream> {
    return this.#pool.run(plan, (attempt, endpoint) => this.#openOn(attempt, endpoint));
  }

  /** Resolves at the first response, which the server sends at once, so that a stalled node is noticed. */
  #openOn(attempt: Attempt, endpoint: Endpoint): Promise<OpenStream> {
    this.#closed.signal.throwIfAborted();
    const credits = this.#inbox.startStream();
    const value = { queueName: this.#queueName, credits, visibilityTimeout: this.#visibilityTimeout };
    const start = encode(SubscribeRequestSchema, { action: { case: "start", value } });
    const stream = (this.#stream = attempt.stream(Queues.method.subscribe));
    stream.write(start);
    const ended = endOf(stream).then((last) => attempt.errorOf(last));
    return new Promise((resolve, reject) => {
      const timer = setTimeout(() => {
        reject(timedOut(attempt.endpoint));
        this.#cancel();
      }, attempt.limitMs);
      stream.on("data", ({ event }: SubscribeResponse) => {
        if (stream !== this.#stream) return;
        clearTimeout(timer);
        resolve({ endpoint, ended });
        if (event.case !== "messages") return;
        this.#inbox.add(event.value.messages);
        this.#notify();
      });
      void ended.then((error) => {
        clearTimeout(timer);
        if (stream === this.#stream) this.#cancel();
        reject(error);
      });
    });
  }

  #cancel(): void {
    this.#stream?.cancel();
    this.#stream = undefined;
  }

  /** Waits until `notify` is called, or for `timeoutMs`. */
  #change(timeoutMs: number): Promise<void> {
    return new Promise((resolve) => {
      const done = () => {
        clearTimeout(timer);
        this.#waiting.delete(done);
        resolve();
      };
      const timer = setTimeout(done, Math.min(timeoutMs, TIMER_MAX_MS));
      this.#waiting.add(done);
    });
  }

  #notify(): void {
    for (const done of this.#waiting) done();
  }
}

/** A subscription has no regular end, so one without an error counts as a lost connection. */
function endOf(stream: ClientDuplexStream<Buffer, SubscribeResponse>): Promise<StatusObject> {
  return new Promise((resolve) => {
    stream.on("error", resolve);
    stream.on("status", ({ code }: StatusObject) => {
      if (code === status.OK)
        resolve({ code: status.UNAVAILABLE, details: "the stream ended", metadata: new Metadata() });
    });
  });
}
