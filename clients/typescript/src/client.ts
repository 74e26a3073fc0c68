// The client: calls with deadlines, safe retries and failover between the nodes of a cluster.
import {
  create,
  type DescMessage,
  type DescMethodUnary,
  type MessageInitShape,
  type MessageShape,
} from "@bufbuild/protobuf";
import { consume, type ConsumeOptions, type Handler } from "./consumer.js";
import type { Context } from "./context.js";
import { Endpoint } from "./endpoint.js";
import { BasculeError } from "./error.js";
import { Feed } from "./feed.js";
import { Events, PutEventsRequestSchema, type PutEventsResponse } from "./generated/bascule/v1/events_pb.js";
import type { QueueMessage } from "./generated/bascule/v1/queues_pb.js";
import { Inbox } from "./inbox.js";
import { Pool } from "./pool.js";
import { PutResults } from "./put.js";
import { Renewal } from "./renewal.js";
import type { Repeat } from "./retry.js";
import { type SubscribeOptions, Subscription } from "./subscription.js";

const ATTEMPT_MAX_MS = 60_000;
const DEFAULT_CREDITS = 10;

export interface ClientOptions {
  /** How long one attempt may take; 10,000 by default, and capped at 60,000. It must exceed the wait of a long poll. */
  attemptMs?: number;
  /** How long a call may take with all its attempts; 30,000 by default. */
  callMs?: number;
}

/** Connects to each endpoint on first use. Share one client in a program. Its calls fail with a `BasculeError`. */
export class Client {
  readonly #pool: Pool;
  readonly #feeds = new Set<Feed>();

  constructor(context: Context, { attemptMs = 10_000, callMs = 30_000 }: ClientOptions = {}) {
    for (const [name, value] of Object.entries({ attemptMs, callMs })) {
      if (!Number.isFinite(value) || value <= 0) throw new RangeError(`${name} is ${value}; set it to more than 0`);
    }
    if (context.endpoints.length === 0) throw new RangeError("the context has no endpoints; give it at least one");
    const endpoints = context.endpoints.map((url) => new Endpoint(url, context.tls));
    this.#pool = new Pool(endpoints, Math.min(attemptMs, ATTEMPT_MAX_MS), callMs, Renewal.of(context.tls, endpoints));
  }

  /** Sends any unary request, as in `call(Queues.method.describeQueue, { queueName: "orders" }, "freely")`. */
  call<I extends DescMessage, O extends DescMessage>(
    method: DescMethodUnary<I, O>,
    request: MessageInitShape<I>,
    repeat: Repeat,
  ): Promise<MessageShape<O>> {
    return this.#pool.run({ policy: repeat }, (attempt) => attempt.unary(method, request));
  }

  /**
   * Puts events, and sends again only those that were not stored. After a lost reply, it asks which those are.
   * The response has one result per entry, in order, so check `failedEntryCount`.
   * An entry with `OUTCOME_UNKNOWN` or `DEADLINE_EXCEEDED` may have been stored.
   */
  async putEvents(request: MessageInitShape<typeof PutEventsRequestSchema>): Promise<PutEventsResponse> {
    const results = new PutResults(create(PutEventsRequestSchema, request));
    try {
      await this.#pool.run({ policy: "stream", isExtended: () => results.wasInDoubt }, async (attempt) => {
        const response = await attempt.unary(Events.method.putEvents, results.nextRequest()).catch((error: unknown) => {
          if (error instanceof BasculeError) results.recordFailure(error);
          throw error;
        });
        const refusal = results.record(response);
        if (refusal) throw refusal;
      });
    } catch (error) {
      if (!(error instanceof BasculeError)) throw error;
      results.fail(error);
    }
    return results.response();
  }

  /** Subscribes to a queue, by name or ARN. The first stream has the limits of a call; later ones are tried forever. */
  async subscribe(queueName: string, options: SubscribeOptions = {}): Promise<Subscription> {
    return new Subscription(await this.#openFeed(queueName, options, true));
  }

  /**
   * Calls `handler` for each message until it is stopped, and then lets running handlers finish. A message stays hidden
   * while its handler runs, and is deleted when that succeeds. A failure goes to `console.warn`, and the message comes
   * again after its visibility timeout. Throws if the subscription cannot start or go on.
   */
  consume(queueName: string, handler: Handler, options: ConsumeOptions = {}): Promise<void> {
    const { visibilityTimeout } = options;
    return consume((credits) => this.#openFeed(queueName, { credits, visibilityTimeout }, false), handler, options);
  }

  /**
   * Closes the subscriptions and connections. Attempts in flight finish, but are not repeated. Let `consume` return
   * first, or its last messages cannot be acknowledged.
   */
  async close(): Promise<void> {
    while (this.#feeds.size > 0) await Promise.all([...this.#feeds].map((feed) => feed.close()));
    this.#pool.close();
  }

  async #openFeed(queueName: string, options: SubscribeOptions, prefetch: boolean): Promise<Feed> {
    const inbox = new Inbox<QueueMessage>(options.credits ?? DEFAULT_CREDITS, prefetch);
    inbox.visibility = options.visibilityTimeout;
    const feed = new Feed(this.#pool, queueName, inbox, () => this.#feeds.delete(feed));
    this.#feeds.add(feed);
    await feed.start();
    return feed;
  }
}
