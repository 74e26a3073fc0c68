package bascule.client;

import bascule.v1.EventsGrpc;
import bascule.v1.EventsOuterClass.PutEventsRequest;
import bascule.v1.EventsOuterClass.PutEventsRequestEntry;
import bascule.v1.EventsOuterClass.PutEventsResponse;
import bascule.v1.QueuesOuterClass.QueueMessage;
import io.grpc.Channel;
import io.grpc.MethodDescriptor;
import java.time.Duration;
import java.time.Instant;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicBoolean;

/**
 * Makes calls with deadlines, safe retries and failover between the nodes of a cluster. It connects to each endpoint on
 * first use. Share one client between all threads. Calls block, and fail with a {@link BasculeException}; one that is
 * interrupted may have taken effect.
 */
public final class Client extends Services implements AutoCloseable {
    private final Pool pool;
    private final Channel operations;
    private final Reminders reminders;
    private final AtomicBoolean warnedOfOldServer = new AtomicBoolean();
    private final Set<MessageFeed> feeds = ConcurrentHashMap.newKeySet();
    private final Set<Publisher> publishers = ConcurrentHashMap.newKeySet();

    /** Creates a client with the default deadlines. */
    public Client(Context context) {
        this(context, Deadlines.DEFAULT);
    }

    /** Creates a client with deadlines of your own. */
    public Client(Context context, Deadlines deadlines) {
        var credentials = context.credentials();
        var endpoints = context.endpoints().stream().map(address -> new Endpoint(address, credentials)).toList();
        pool = new Pool(endpoints, deadlines, Renewal.of(credentials, endpoints));
        operations = new Operations(pool, deadlines);
        reminders = new Reminders(pool);
    }

    /** Creates a client from the CLI's current context; see {@link Context#current}. */
    public static Client connect() {
        return connect("");
    }

    /** Creates a client from the name of a saved context, or the path of a context file. */
    public static Client connect(String nameOrPath) {
        // Ignoring it would run calls with other rights than the CLI's.
        if (!System.getenv().getOrDefault("BASCULE_SESSION_TOKEN", "").isEmpty()) {
            throw BasculeException.context("BASCULE_SESSION_TOKEN", "this client cannot act as a role; unset it");
        }
        return new Client(Context.find(nameOrPath));
    }

    /**
     * Puts one event and returns its id. The detail may hold maps with string keys, collections, strings, finite
     * numbers, booleans and null.
     *
     * @throws BasculeException also if the server refuses the event; the reason is then the entry's code
     * @throws IllegalArgumentException if the detail holds anything else, or the event is too large
     */
    public String put(String source, String detailType, Map<String, ?> detail) throws InterruptedException {
        return put(source, detailType, detail, PutOptions.DEFAULT);
    }

    /** Puts one event with options, and returns its id. */
    public String put(String source, String detailType, Map<String, ?> detail, PutOptions options)
            throws InterruptedException {
        return put(source, detailType, Json.write(detail), options);
    }

    /** Puts one event whose detail is JSON text, and returns its id. */
    public String put(String source, String detailType, String detail) throws InterruptedException {
        return put(source, detailType, detail, PutOptions.DEFAULT);
    }

    /** Puts one event whose detail is JSON text, with options, and returns its id. */
    public String put(String source, String detailType, String detail, PutOptions options) throws InterruptedException {
        PutEventsRequestEntry entry = Entries.create(source, detailType, detail, options);
        var result = putEvents(PutEventsRequest.newBuilder().addEntries(entry).build()).getEntries(0);
        BasculeException failure = Entries.failure(result);
        if (failure != null) {
            throw failure;
        }
        return result.getEventId();
    }

    /** Creates a publisher with the default options. */
    public Publisher newPublisher() {
        return newPublisher(PublisherOptions.DEFAULT);
    }

    /** Creates a publisher, which puts events in batches. */
    public Publisher newPublisher(PublisherOptions options) {
        var publisher = new Publisher(this::putEvents, options, publishers::remove);
        publishers.add(publisher);
        return publisher;
    }

    /** Sends any unary request, as in {@code call(QueuesGrpc.getDescribeQueueMethod(), request, Repeat.FREELY)}. */
    public <Q, A> A call(MethodDescriptor<Q, A> method, Q request, Repeat repeat) throws InterruptedException {
        if (method.getType() != MethodDescriptor.MethodType.UNARY) {
            throw new IllegalArgumentException(
                    method.getFullMethodName() + " is a stream; use its stub, with the credentials of the context");
        }
        RetryPolicy policy = repeat == Repeat.FREELY ? RetryPolicy.FREELY : RetryPolicy.IF_REFUSED;
        return pool.run(policy, Pool.Until.LAST_ROUND_OR_DEADLINE, attempt -> attempt.unary(method, request));
    }

    /**
     * Puts events, and sends again only those that were not stored. After a lost reply, it asks which those are.
     * The response has one result per entry, in order, so check {@code getFailedEntryCount()}. An entry with
     * {@code OUTCOME_UNKNOWN} or {@code DEADLINE_EXCEEDED} may have been stored.
     */
    public PutEventsResponse putEvents(PutEventsRequest request) throws InterruptedException {
        var results = new PutResults(request, System::nanoTime);
        try {
            pool.repeat(results::wasInDoubt, attempt -> {
                PutEventsResponse response;
                try {
                    response = attempt.unary(EventsGrpc.getPutEventsMethod(), results.nextRequest());
                } catch (BasculeException failure) {
                    results.addFailure(failure);
                    throw failure;
                }
                Optional<BasculeException> refusal = results.add(response);
                if (refusal.isPresent()) {
                    throw refusal.get();
                }
                return response;
            });
        } catch (BasculeException failure) {
            results.fail(failure);
        }
        return results.response();
    }

    /** Subscribes to a queue with the default options. */
    public Subscription subscribe(String queueName) throws InterruptedException {
        return subscribe(queueName, SubscribeOptions.DEFAULT);
    }

    /** Subscribes to a queue, by name or ARN. The first stream has the limits of a call; later ones have none. */
    public Subscription subscribe(String queueName, SubscribeOptions options) throws InterruptedException {
        return new Subscription(openFeed(queueName, options, true));
    }

    /** Consumes a queue with the default options. */
    public void consume(String queueName, MessageHandler handler) throws InterruptedException {
        consume(queueName, handler, ConsumeOptions.DEFAULT);
    }

    /**
     * Calls the handler for each message until this thread is interrupted or the JVM shuts down. Then it lets running
     * handlers finish, and interrupts them after the drain timeout. A message stays hidden while its handler runs.
     * A handler's exception goes to the logger {@code bascule}, and to the server, which keeps it with the message.
     *
     * @throws BasculeException if the subscription cannot start or go on
     * @throws InterruptedException after the drain, if this thread was interrupted
     */
    public void consume(String queueName, MessageHandler handler, ConsumeOptions options) throws InterruptedException {
        var subscribe = new SubscribeOptions(options.concurrency(), options.visibilityTimeout());
        new Workers(openFeed(queueName, subscribe, false), handler, options).run();
    }

    /**
     * Makes a message arrive in a queue at a time, which is rounded up to a whole second. A time in the past means now.
     * A reminder that has the same name in this queue is replaced. Run {@code bascule reminder setup QUEUE} once
     * before.
     *
     * @param name 1 to 64 characters from {@code .-_A-Za-z0-9}; in a FIFO queue, it is also the message group
     * @param body text, or a map, collection, number or boolean, which is written as JSON. The Scheduler replaces its
     *     placeholders in it, such as {@code <aws.scheduler.scheduled-time>}.
     * @throws IllegalArgumentException if the body is empty, too large or has no JSON form, if the time is not in the
     *     years 1970 to 9999, or if the queue's name has more than 54 characters
     */
    public void remind(String queueName, String name, Instant time, Object body) throws InterruptedException {
        reminders.put(queueName, name, time, body);
    }

    /** Like {@link #remind(String, String, Instant, Object)}, with a delay from now. */
    public void remind(String queueName, String name, Duration delay, Object body) throws InterruptedException {
        remind(queueName, name, Reminders.after(Instant.now(), delay), body);
    }

    /** Deletes a reminder, and returns whether it still existed. One that is being sent still arrives. */
    public boolean cancelReminder(String queueName, String name) throws InterruptedException {
        return reminders.cancel(queueName, name);
    }

    /**
     * Flushes and closes the publishers, then closes the subscriptions and connections. Attempts in flight finish, but
     * are not repeated. Let {@code consume} return first, or its last messages cannot be acknowledged.
     */
    @Override
    public void close() {
        for (Publisher publisher : publishers) {
            try {
                publisher.close();
            } catch (BasculeException failure) {
                Background.LOG.log(System.Logger.Level.WARNING, "a publisher was closed with its client", failure);
            }
        }
        feeds.forEach(MessageFeed::close);
        pool.close();
        // Another thread may have subscribed meanwhile.
        feeds.forEach(MessageFeed::close);
    }

    @Override
    Channel operations() {
        return operations;
    }

    private MessageFeed openFeed(String queueName, SubscribeOptions options, boolean prefetch)
            throws InterruptedException {
        var inbox = new Inbox<QueueMessage>(options.credits(), prefetch);
        options.visibilityTimeout().ifPresent(inbox::setVisibility);
        var feed = new MessageFeed(new Receipts(pool, queueName, warnedOfOldServer), inbox, feeds::remove);
        feeds.add(feed);
        try {
            feed.start();
        } catch (InterruptedException | RuntimeException failure) {
            feed.close();
            throw failure;
        }
        return feed;
    }
}
