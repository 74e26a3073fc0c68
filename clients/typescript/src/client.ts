// The client: calls with deadlines, safe retries and failover between the nodes of a cluster.
import {
  type DescMessage,
  type DescMethodUnary,
  type DescService,
  isMessage,
  type Message,
  type MessageShape,
} from "@bufbuild/protobuf";
import { consume, type ConsumeOptions, type Handler } from "./consumer.js";
import { type Context, loadContext, loadCurrentContext } from "./context.js";
import { Endpoint } from "./endpoint.js";
import { entryOf, outcomeOf, type PutOptions } from "./entry.js";
import { BasculeError } from "./error.js";
import { Feed } from "./feed.js";
import { Events, PutEventsRequestSchema, type PutEventsResponse } from "./generated/bascule/v1/events_pb.js";
import { type QueueMessage, ReceiveMessageRequestSchema } from "./generated/bascule/v1/queues_pb.js";
import { Services } from "./generated/services.js";
import { Inbox } from "./inbox.js";
import type { JsonMessage } from "./message.js";
import { bind, type Operations, repeatOf } from "./operations.js";
import { Pool } from "./pool.js";
import { Publisher, type PublisherOptions } from "./publisher.js";
import { PutResults } from "./put.js";
import { Reminders, type When } from "./reminders.js";
import { Renewal } from "./renewal.js";
import { messageOf, type RequestOf } from "./request.js";
import type { Repeat } from "./retry.js";
import { type SubscribeOptions, Subscription } from "./subscription.js";

const ATTEMPT_MAX_MS = 60_000;
const DEFAULT_CREDITS = 10;
const LONG_POLL_MAX_SECONDS = 20;

export interface ClientOptions {
  /** How long one attempt may take; 10,000 by default, and capped at 60,000. With `call`, it must exceed a long poll. */
  attemptMs?: number;
  /** How long a call may take with all its attempts; 30,000 by default. */
  callMs?: number;
}

/**
 * Connects to each endpoint on first use. Share one client in a program. Its calls fail with a `BasculeError`, or with
 * a `TypeError` for a value that does not fit its field.
 *
 * Each service is a property, as in `client.queues.listQueues({})`. After an unknown outcome, its operations repeat
 * only reads, and changes of configuration that have a `requestId`.
 */
export class Client extends Services {
  readonly #pool: Pool;
  readonly #feeds = new Set<Feed>();
  readonly #publishers = new Set<Publisher>();
  readonly #operations = new Map<DescService, unknown>();
  readonly #reminders = new Reminders(this);

  /**
   * Creates a client for a context file, or without one, for the CLI's current context: that of `BASCULE_CONTEXT`, or
   * the current saved one, or the default file.
   */
  static async fromContext(file?: string, options?: ClientOptions): Promise<Client> {
    return new Client(await (file === undefined ? loadCurrentContext() : loadContext(file)), options);
  }

  constructor(context: Context, { attemptMs = 10_000, callMs = 30_000 }: ClientOptions = {}) {
    super();
    for (const [name, value] of Object.entries({ attemptMs, callMs })) {
      if (!Number.isFinite(value) || value <= 0) throw new RangeError(`${name} is ${value}; set it to more than 0`);
    }
    if (context.endpoints.length === 0) throw new RangeError("the context has no endpoints; give it at least one");
    const endpoints = context.endpoints.map((url) => new Endpoint(url, context.tls));
    this.#pool = new Pool(endpoints, Math.min(attemptMs, ATTEMPT_MAX_MS), callMs, Renewal.of(context.tls, endpoints));
  }

  /** Sends any unary request, as in `call(Queues.method.describeQueue, { queueName: "orders" }, "freely")`. */
  async call<I extends DescMessage, O extends DescMessage>(
    method: DescMethodUnary<I, O>,
    request: RequestOf<I>,
    repeat: Repeat,
  ): Promise<MessageShape<O>> {
    const message = messageOf(method.input, request);
    return this.#pool.run({ policy: repeat }, (attempt) => attempt.unary(method, message));
  }

  /**
   * Puts one event, and returns its id. A string as `detail` is taken as JSON text. If the event is refused, the
   * error's `reason` says why, and `outcomeUnknown` whether it may have been stored all the same.
   */
  async put(source: string, detailType: string, detail: object | string, options: PutOptions = {}): Promise<string> {
    const { entries } = await this.putEvents({ entries: [entryOf(source, detailType, detail, options)] });
    const outcome = outcomeOf(entries[0]);
    if (typeof outcome !== "string") throw outcome;
    return outcome;
  }

  /** Creates a publisher, which puts events in batches. */
  publisher(options: PublisherOptions = {}): Publisher {
    const forget = () => this.#publishers.delete(publisher);
    const publisher: Publisher = new Publisher((entries) => this.putEvents({ entries }), forget, options);
    this.#publishers.add(publisher);
    return publisher;
  }

  /**
   * Puts events, and sends again only those that were not stored. After a lost reply, it asks which those are.
   * The response has one result per entry, in order, so check `failedEntryCount`.
   * An entry with `OUTCOME_UNKNOWN` or `DEADLINE_EXCEEDED` may have been stored.
   */
  async putEvents(request: RequestOf<typeof PutEventsRequestSchema>): Promise<PutEventsResponse> {
    const results = new PutResults(messageOf(PutEventsRequestSchema, request));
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
   * while its handler runs, and is deleted when that succeeds. A failure goes to `console.warn` and to the server. The
   * message comes again after its visibility timeout, or as `backoff` says. To decide that itself, the handler throws
   * `RetryAfter` or `GiveUp`. An error that it returns counts as thrown. Throws if the subscription cannot start or go
   * on, or if the handler returns a generator.
   */
  consume(queueName: string, handler: Handler<JsonMessage>, options: ConsumeOptions = {}): Promise<void> {
    const { visibilityTimeout } = options;
    return consume((credits) => this.#openFeed(queueName, { credits, visibilityTimeout }, false), handler, options);
  }

  /**
   * Sends `body` to a queue at a time, or after a delay such as `{ hours: 24 }`. It replaces the queue's reminder with
   * this name, which has 1 to 64 characters from `.-_A-Za-z0-9`. `body` is text, or a value that is written as JSON.
   * The queue needs `bascule reminder setup QUEUE` once.
   */
  remind(queueName: string, name: string, when: When, body: unknown): Promise<void> {
    return this.#reminders.put(queueName, name, when, body);
  }

  /** Cancels a reminder. Returns false if there is none with this name, as after it was sent. */
  cancelReminder(queueName: string, name: string): Promise<boolean> {
    return this.#reminders.cancel(queueName, name);
  }

  /**
   * Flushes and closes the publishers, and closes the subscriptions and connections. Other attempts in flight finish,
   * but are not repeated. Let `consume` return first, or its last messages cannot be acknowledged.
   */
  async close(): Promise<void> {
    while (this.#feeds.size + this.#publishers.size > 0) {
      await Promise.all([...this.#publishers, ...this.#feeds].map((it) => it.close()));
    }
    this.#pool.close();
  }

  protected override operationsOf<S extends DescService>(service: S): Operations<S> {
    if (!this.#operations.has(service)) this.#operations.set(service, bind(service, this.#operate.bind(this)));
    return this.#operations.get(service) as Operations<S>;
  }

  #operate(method: DescMethodUnary, request: Message): Promise<Message> {
    if (isMessage(request, PutEventsRequestSchema)) return this.putEvents(request);
    const plan = { policy: repeatOf(method, request), holdMs: longPollMs(request) };
    return this.#pool.run(plan, (attempt) => attempt.unary(method, request));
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

function longPollMs(request: Message): number {
  if (!isMessage(request, ReceiveMessageRequestSchema)) return 0;
  return 1000 * (request.useQueueWait ? LONG_POLL_MAX_SECONDS : Math.min(request.waitSeconds, LONG_POLL_MAX_SECONDS));
}
