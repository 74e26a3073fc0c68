package bascule.client;

import bascule.v1.QueuesGrpc;
import bascule.v1.QueuesOuterClass.QueueMessage;
import bascule.v1.QueuesOuterClass.SubscribeCredit;
import bascule.v1.QueuesOuterClass.SubscribeRequest;
import bascule.v1.QueuesOuterClass.SubscribeResponse;
import bascule.v1.QueuesOuterClass.SubscribeStart;
import io.grpc.ClientCall;
import io.grpc.Metadata;
import io.grpc.Status;
import java.util.Optional;
import java.util.concurrent.TimeUnit;
import java.util.function.BooleanSupplier;

/**
 * Fills a subscription's inbox from a stream, which a thread opens again after a transient error. This object's lock
 * guards all state, and also the calls, which gRPC does not allow two threads to use at once.
 */
final class MessageFeed {
    private final Pool pool;
    private final SubscribeStart start;
    private final Inbox<QueueMessage> inbox;
    private final Thread reopener = new Thread(this::keepOpen, "bascule-subscription");
    private Stream current;
    private RuntimeException failure;
    private boolean closed;

    MessageFeed(Pool pool, String queueName, SubscribeOptions options) {
        var builder = SubscribeStart.newBuilder().setQueueName(queueName);
        options.visibilityTimeout().ifPresent(builder::setVisibilityTimeout);
        this.pool = pool;
        this.start = builder.build();
        this.inbox = new Inbox<>(options.credits());
    }

    void start() throws InterruptedException {
        pool.run(RetryPolicy.STREAM, Pool.Until.LAST_ROUND_OR_DEADLINE, this::open);
        synchronized (this) {
            if (!closed) {
                reopener.setDaemon(true);
                reopener.start();
            }
        }
    }

    synchronized Optional<QueueMessage> receive(long timeoutMs) throws InterruptedException {
        await(() -> !inbox.isEmpty() || failure != null, timeoutMs);
        if (closed) {
            return Optional.empty();
        }
        QueueMessage message = inbox.take();
        if (message == null && failure != null) {
            throw failure;
        }
        int credits = message == null ? 0 : inbox.grant();
        if (credits > 0 && current.end == null) {
            var credit = SubscribeCredit.newBuilder().setCredits(credits);
            current.call.sendMessage(SubscribeRequest.newBuilder().setCredit(credit).build());
        }
        notifyAll();
        return Optional.ofNullable(message);
    }

    synchronized void close() {
        closed = true;
        if (current != null) {
            current.finish(BasculeException.closed());
        }
        reopener.interrupt();
        notifyAll();
    }

    private void keepOpen() {
        try {
            while (true) {
                Stream ended = awaitEnd();
                long waitMs = RetryPolicy.STREAM.waitMs(ended.end, 1, Pool.random());
                if (waitMs == RetryPolicy.NEVER) {
                    throw ended.end;
                }
                Thread.sleep(Math.max(waitMs, RetryPolicy.pauseMs(1, Pool.random())));
                // A stream cannot start without credit.
                await(() -> inbox.room() > 0, Long.MAX_VALUE);
                ended.attempt.endpoint().health().failed(Endpoint.now());
                pool.run(RetryPolicy.STREAM, Pool.Until.INTERRUPTED, this::open);
            }
        } catch (InterruptedException closing) {
            close();
        } catch (RuntimeException error) {
            synchronized (this) {
                failure = error;
                notifyAll();
            }
        }
    }

    private synchronized Stream awaitEnd() throws InterruptedException {
        await(() -> current.end != null, Long.MAX_VALUE);
        return current;
    }

    /** Returns at the first response, which the server sends at once, so that a stalled node is noticed. */
    private synchronized Stream open(Attempt attempt) throws InterruptedException {
        if (closed) {
            throw BasculeException.closed();
        }
        var stream = new Stream(attempt);
        current = stream;
        stream.call.start(stream, new Metadata());
        var first = start.toBuilder().setCredits(inbox.startStream());
        stream.call.sendMessage(SubscribeRequest.newBuilder().setStart(first).build());
        stream.call.request(1);
        await(() -> stream.accepted || stream.end != null, attempt.limitMs());
        if (!stream.accepted) {
            stream.finish(BasculeException.timedOut(attempt.endpoint()));
            throw stream.end;
        }
        return stream;
    }

    /** Waits until the condition holds, the time is up or the feed is closed. */
    private synchronized void await(BooleanSupplier condition, long timeoutMs) throws InterruptedException {
        long since = Endpoint.now();
        long leftMs = timeoutMs;
        while (leftMs > 0 && !closed && !condition.getAsBoolean()) {
            TimeUnit.MILLISECONDS.timedWait(this, leftMs);
            leftMs = timeoutMs - (Endpoint.now() - since);
        }
    }

    /** One Subscribe call. */
    private final class Stream extends ClientCall.Listener<SubscribeResponse> {
        private final Attempt attempt;
        private final ClientCall<SubscribeRequest, SubscribeResponse> call;
        private boolean accepted;
        private BasculeException end;

        Stream(Attempt attempt) {
            this.attempt = attempt;
            this.call = attempt.stream(QueuesGrpc.getSubscribeMethod());
        }

        @Override
        public void onMessage(SubscribeResponse response) {
            synchronized (MessageFeed.this) {
                if (end == null) {
                    accepted = true;
                    inbox.add(response.getMessages().getMessagesList());
                    call.request(1);
                    MessageFeed.this.notifyAll();
                }
            }
        }

        @Override
        public void onClose(Status status, Metadata trailers) {
            // A subscription has no regular end, so one without an error counts as a lost connection.
            Status lost = status.isOk() ? Status.UNAVAILABLE.withDescription("the stream ended") : status;
            finish(attempt.failure(lost, trailers));
        }

        void finish(BasculeException why) {
            synchronized (MessageFeed.this) {
                if (end == null) {
                    end = why;
                    call.cancel("the subscription ended this stream", null);
                    MessageFeed.this.notifyAll();
                }
            }
        }
    }
}
