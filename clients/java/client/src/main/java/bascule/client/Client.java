package bascule.client;

import bascule.v1.EventsGrpc;
import bascule.v1.EventsOuterClass.PutEventsRequest;
import bascule.v1.EventsOuterClass.PutEventsResponse;
import io.grpc.MethodDescriptor;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;

/**
 * Makes calls with deadlines, safe retries and failover between the nodes of a cluster. It connects to each endpoint on
 * first use. Share one client between all threads. Calls block, and fail with a {@link BasculeException}; one that is
 * interrupted may have taken effect.
 */
public final class Client implements AutoCloseable {
    private final Pool pool;
    private final Set<Subscription> subscriptions = ConcurrentHashMap.newKeySet();

    /** Creates a client with the default deadlines. */
    public Client(Context context) {
        this(context, Deadlines.DEFAULT);
    }

    /** Creates a client with deadlines of your own. */
    public Client(Context context, Deadlines deadlines) {
        var endpoints = context.endpoints().stream().map(address -> new Endpoint(address, context.credentials()));
        pool = new Pool(endpoints.toList(), deadlines);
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
     * Puts events, and sends again only those that were certainly not stored. The response has one result per entry, in
     * order, so check {@code getFailedEntryCount()}. An entry with {@code OUTCOME_UNKNOWN} or {@code DEADLINE_EXCEEDED}
     * may have been stored.
     */
    public PutEventsResponse putEvents(PutEventsRequest request) throws InterruptedException {
        var results = new PutResults(request);
        try {
            pool.run(RetryPolicy.IF_REFUSED, Pool.Until.LAST_ROUND_OR_DEADLINE, attempt -> {
                PutEventsResponse response = attempt.unary(EventsGrpc.getPutEventsMethod(), results.nextRequest());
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
        var feed = new MessageFeed(pool, queueName, options);
        var subscription = new Subscription(pool, queueName, feed, subscriptions::remove);
        subscriptions.add(subscription);
        try {
            feed.start();
        } catch (InterruptedException | RuntimeException failure) {
            subscription.close();
            throw failure;
        }
        return subscription;
    }

    /** Closes the subscriptions and connections. Attempts in flight finish, but are not repeated. */
    @Override
    public void close() {
        pool.close();
        subscriptions.forEach(Subscription::close);
    }
}
