package bascule.client;

import io.grpc.ChannelCredentials;
import io.grpc.ConnectivityState;
import io.grpc.Grpc;
import io.grpc.ManagedChannel;
import java.net.URI;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;

/** The connection to one node, which is opened on first use and replaced after a failure or a renewal. */
class Endpoint {
    /** The server shows it in its list of a queue's consumers. A test compares the version with the server's. */
    private static final String USER_AGENT = "bascule-java/0.5.0";
    /** How long one attempt waits for a connection. */
    private static final long CONNECT_WAIT_MS = 1_000;
    /** How long a slow handshake, such as the first in a JVM, may go on for the benefit of later attempts. */
    private static final long CONNECT_MAX_MS = 5_000;
    private static final long KEEPALIVE_INTERVAL_SECONDS = 20;
    private static final long KEEPALIVE_TIMEOUT_SECONDS = 10;

    private final Health health = new Health();
    private final URI address;
    /** The number of attempts in progress, for each channel that has some. */
    private final Map<ManagedChannel, Integer> attempts = new HashMap<>();
    private ChannelCredentials credentials;
    private ManagedChannel current;
    private volatile long createdAt;
    private boolean closed;

    Endpoint(URI address, ChannelCredentials credentials) {
        this.address = address;
        this.credentials = credentials;
    }

    /** A monotonic time in milliseconds. */
    static long now() {
        return TimeUnit.NANOSECONDS.toMillis(System.nanoTime());
    }

    Health health() {
        return health;
    }

    /** Connects if necessary, and runs the action. Both together may take {@code limitMs}. */
    <T> T attempt(long limitMs, Attempt.Action<T> action) throws InterruptedException {
        ManagedChannel channel = open();
        long start = now();
        health.addCalls(1);
        try {
            awaitConnection(channel, Math.min(limitMs, CONNECT_WAIT_MS));
            // If connecting has failed, the call fails at once, with a status that says why.
            return run(channel, new Attempt(this, channel, limitMs - (now() - start)), action);
        } finally {
            health.addCalls(-1);
            release(channel);
        }
    }

    /** Makes later attempts connect with these credentials. Attempts and streams in progress keep their connection. */
    synchronized void renew(ChannelCredentials renewed) {
        credentials = renewed;
        // A channel that is shut down finishes its calls, but refuses those of attempts that are still connecting.
        if (!attempts.containsKey(current)) {
            discard(current);
        }
        current = null;
    }

    /** Closes the connection once its calls have ended. */
    synchronized void close() {
        closed = true;
        discard(current);
    }

    @Override
    public String toString() {
        return address.toString();
    }

    private <T> T run(ManagedChannel channel, Attempt attempt, Attempt.Action<T> action) throws InterruptedException {
        try {
            T answer = action.run(attempt);
            health.succeeded();
            return answer;
        } catch (BasculeException failure) {
            if (failure.kind() != BasculeException.Kind.REFUSED) {
                // A new channel also connects at once, where the old one would wait for gRPC's own backoff.
                discard(channel);
            }
            if (RetryPolicy.STREAM.mayRepeat(failure) || "INTERNAL".equals(failure.reason())) {
                health.failed(now());
            }
            throw failure;
        }
    }

    private void awaitConnection(ManagedChannel channel, long waitMs) throws InterruptedException {
        ConnectivityState state = channel.getState(true);
        long end = now() + waitMs;
        while (state == ConnectivityState.IDLE || state == ConnectivityState.CONNECTING) {
            var changed = new CountDownLatch(1);
            channel.notifyWhenStateChanged(state, changed::countDown);
            if (!changed.await(end - now(), TimeUnit.MILLISECONDS)) {
                health.failed(now());
                if (now() - createdAt > CONNECT_MAX_MS) {
                    discard(channel);
                }
                throw BasculeException.unreachable(this, "no connection within " + waitMs + " ms");
            }
            state = channel.getState(true);
        }
    }

    private synchronized ManagedChannel open() {
        if (closed) {
            throw BasculeException.closed();
        }
        if (current == null) {
            current = Grpc.newChannelBuilderForAddress(address.getHost(), address.getPort(), credentials)
                    .userAgent(USER_AGENT)
                    .keepAliveTime(KEEPALIVE_INTERVAL_SECONDS, TimeUnit.SECONDS)
                    .keepAliveTimeout(KEEPALIVE_TIMEOUT_SECONDS, TimeUnit.SECONDS)
                    // A retry policy from DNS could repeat a put.
                    .disableServiceConfigLookUp()
                    // Like the CLI, connect only to the addresses of the context.
                    .proxyDetector(target -> null)
                    .build();
            createdAt = now();
        }
        attempts.merge(current, 1, Integer::sum);
        return current;
    }

    private synchronized void release(ManagedChannel channel) {
        Integer left = attempts.compute(channel, (same, count) -> count == 1 ? null : count - 1);
        if (left == null && channel != current) {
            channel.shutdown();
        }
    }

    private synchronized void discard(ManagedChannel channel) {
        if (channel != null && channel == current) {
            channel.shutdown();
            current = null;
        }
    }
}
