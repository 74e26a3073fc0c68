// A subscription to a queue, for applications that receive and acknowledge messages themselves.
import { failureOf, GiveUp, RetryAfter } from "./failure.js";
import type { Feed } from "./feed.js";
import { type ReceivedMessage, withReceipt } from "./message.js";

export interface SubscribeOptions {
  /** The most messages that are unread or in transit, 1 to 1,000. The default is 10. */
  credits?: number;
  /** About how long a message stays hidden once it is read, in seconds. The default is the queue's setting. */
  visibilityTimeout?: number;
}

/** The messages of one queue. Read them with `receive` or `for await`, and `ack` each when it is processed. */
export class Subscription implements AsyncIterable<ReceivedMessage> {
  readonly #feed: Feed;

  /** @internal */
  constructor(feed: Feed) {
    this.#feed = feed;
  }

  /**
   * Returns the next message, or `undefined` if none comes within `timeoutMs` or the subscription is closed. Throws on
   * a final error, such as a deleted queue, once the unread messages are used up.
   */
  async receive(timeoutMs = Infinity): Promise<ReceivedMessage | undefined> {
    const lease = await this.#feed.take(timeoutMs);
    return lease && withReceipt(lease.message, this.#feed.receipts);
  }

  /** Yields messages until the subscription is closed. Leaving the loop closes it. */
  async *[Symbol.asyncIterator](): AsyncIterator<ReceivedMessage> {
    try {
      for (let message = await this.receive(); message; message = await this.receive()) yield message;
    } finally {
      await this.close();
    }
  }

  /** Deletes a message. In a FIFO queue, fails with `RECEIPT_HANDLE_STALE` after the timeout. */
  ack(receiptHandle: string): Promise<void> {
    return this.#feed.receipts.delete(receiptHandle);
  }

  /** Returns a message to the queue, which delivers it again after `delaySeconds`. */
  nack(receiptHandle: string, delaySeconds = 0): Promise<void> {
    return this.extend(receiptHandle, delaySeconds);
  }

  /** Keeps a message hidden for `seconds` from now. */
  extend(receiptHandle: string, seconds: number): Promise<void> {
    return this.#feed.receipts.change(receiptHandle, seconds);
  }

  /** Reports a failure, after which the message comes again in `delaySeconds`. */
  async retryAfter(receiptHandle: string, delaySeconds: number, reason?: string): Promise<void> {
    await this.#feed.receipts.fail(receiptHandle, failureOf(new RetryAfter(delaySeconds, reason)));
  }

  /** Reports a failure, and moves the message to the dead-letter queue, if there is one. */
  giveUp(receiptHandle: string, reason?: string): Promise<void> {
    return this.#feed.receipts.fail(receiptHandle, failureOf(new GiveUp(reason)));
  }

  /** Returns the unread messages to the queue, within 5 seconds. Those read can still be acknowledged. */
  close(): Promise<void> {
    return this.#feed.close();
  }
}
