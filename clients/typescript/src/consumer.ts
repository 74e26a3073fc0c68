// Runs a handler for each message of a queue, and lets running handlers finish at shutdown.
import { setTimeout as sleep } from "node:timers/promises";
import { types } from "node:util";
import { type Backoff, backoffOf, backoffSeconds, failureOf, GiveUp, RetryAfter } from "./failure.js";
import { type Feed, TIMER_MAX_MS } from "./feed.js";
import type { QueueMessage } from "./generated/bascule/v1/queues_pb.js";
import { CREDITS_MAX_COUNT } from "./inbox.js";
import { type JsonMessage, withJson } from "./message.js";

/** Processes one message, and may return a promise. While it blocks the event loop, no message can be extended. */
export type Handler<M = QueueMessage> = (message: M) => unknown;

export interface ConsumeOptions {
  /** How many handlers run at once, 1 to 1,000. The default is 1. */
  concurrency?: number;
  /** Stops consuming. Without it, SIGINT and SIGTERM do. */
  signal?: AbortSignal;
  /** In seconds. The default is the queue's setting. */
  visibilityTimeout?: number;
  /** For how long a handler's message is extended. The default is one hour. */
  maxExtensionMs?: number;
  /** How long running handlers may go on at shutdown. The default is 30,000. */
  drainMs?: number;
  /** Delays failed messages; `true` means the defaults. Without it, they come again after their visibility timeout. */
  backoff?: Backoff | boolean;
}

/** Ends `consume`. Nothing iterates over a handler's result, so the body of a generator has not run. */
class GeneratorError extends TypeError {
  constructor() {
    super("the handler returned a generator, so its work was not done; pass a function without `*` and `yield`");
  }
}

/** @internal */
export async function consume(
  open: (credits: number) => Promise<Feed>,
  handler: Handler<JsonMessage>,
  { concurrency = 1, signal, maxExtensionMs = 3_600_000, drainMs = 30_000, backoff: givenBackoff }: ConsumeOptions,
): Promise<void> {
  if (!Number.isInteger(concurrency) || concurrency < 1 || concurrency > CREDITS_MAX_COUNT)
    throw new RangeError(`concurrency is ${concurrency}; set it to a whole number from 1 to ${CREDITS_MAX_COUNT}`);
  for (const [name, value] of Object.entries({ maxExtensionMs, drainMs })) {
    if (!(value > 0)) throw new RangeError(`${name} is ${value}; set it to more than 0`);
  }
  const backoff = backoffOf(givenBackoff);
  const feed = await open(concurrency);
  if (signal?.aborted) return feed.close();
  const workers = Array.from({ length: concurrency }, () => work(feed, handler, maxExtensionMs, backoff));
  try {
    await untilStopped(workers, signal);
  } finally {
    await drain(feed, workers, drainMs);
  }
}

/** Also ends when a worker does. A second signal has its usual effect, because the listeners are removed. */
async function untilStopped(workers: Promise<void>[], signal: AbortSignal | undefined): Promise<void> {
  const { promise: stopped, resolve: stop } = Promise.withResolvers<unknown>();
  if (signal) signal.addEventListener("abort", stop);
  else process.on("SIGINT", stop).on("SIGTERM", stop);
  try {
    await Promise.race([stopped, ...workers]);
  } finally {
    signal?.removeEventListener("abort", stop);
    process.off("SIGINT", stop).off("SIGTERM", stop);
  }
}

async function drain(feed: Feed, workers: Promise<void>[], drainMs: number): Promise<void> {
  const done = new AbortController();
  const timeout = sleep(Math.min(drainMs, TIMER_MAX_MS), "late", { signal: done.signal });
  const [result] = await Promise.all([Promise.race([Promise.allSettled(workers), timeout]), feed.close()]);
  done.abort();
  feed.inbox.forgetRunning();
  if (result === "late")
    console.warn(`bascule: handlers for ${feed.queueName} outlasted the drain timeout; their messages may come again`);
}

async function work(
  feed: Feed,
  handler: Handler<JsonMessage>,
  maxExtensionMs: number,
  backoff: Required<Backoff> | undefined,
): Promise<void> {
  for (let lease = await feed.take(Infinity); lease; lease = await feed.take(Infinity)) {
    const name = `message ${lease.message.messageId} of ${feed.queueName}`;
    feed.inbox.hold(lease, performance.now() + maxExtensionMs);
    try {
      const result = await handler(withJson(lease.message));
      if (result instanceof Error) throw result;
      if (types.isGeneratorObject(result)) throw new GeneratorError();
      await feed.receipts.delete(lease.message.receiptHandle).catch((error: unknown) => {
        console.warn(`bascule: cannot acknowledge ${name}, which may come again:`, error);
      });
    } catch (error) {
      if (error instanceof GeneratorError) throw error;
      if (error instanceof GiveUp) console.warn(`bascule: the handler gave up ${name}:`, error);
      else if (!(error instanceof RetryAfter)) console.warn(`bascule: the handler failed for ${name}:`, error);
      const failure = failureOf(error, backoff && backoffSeconds(backoff, lease.message.receiveCount, Math.random()));
      await feed.fail(lease, failure).catch((refusal: unknown) => {
        console.warn(`bascule: cannot report the failure of ${name}, which may come again:`, refusal);
      });
    }
    feed.inbox.forget(lease);
  }
}
