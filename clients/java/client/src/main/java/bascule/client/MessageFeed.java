package bascule.client;

import bascule.client.Inbox.Change;
import bascule.client.Inbox.Lease;
import bascule.v1.QueuesGrpc;
import bascule.v1.QueuesOuterClass.DescribeQueueRequest;
import bascule.v1.QueuesOuterClass.QueueMessage;
import bascule.v1.QueuesOuterClass.SubscribeResponse;
import bascule.v1.QueuesOuterClass.SubscribeStart;
import java.lang.System.Logger.Level;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.LockSupport;
import java.util.function.BooleanSupplier;
import java.util.function.Consumer;

/** Carries out an inbox's decisions: keeps a stream open, and extends and returns messages. Threads can share it. */
final class MessageFeed {
    private static final long TICK_MS = 100;
    private static final long CLOSE_TIMEOUT_MS = 5_000;

    private final Pool pool;
    private final String queueName;
    private final Receipts receipts;
    private final Inbox<QueueMessage> inbox;
    private final Consumer<MessageFeed> onClose;
    private final Thread reopener = Background.thread("bascule-subscription", this::keepOpen);
    /** Idle handlers wait for this lock, so that a change wakes one of them and not hundreds. */
    private final Object turn = new Object();
    private MessageStream current;
    private RuntimeException failure;
    private boolean closed;

    MessageFeed(Receipts receipts, Inbox<QueueMessage> inbox, Consumer<MessageFeed> onClose) {
        this.pool = receipts.pool();
        this.queueName = receipts.queueName();
        this.receipts = receipts;
        this.inbox = inbox;
        this.onClose = onClose;
    }

    Receipts receipts() {
        return receipts;
    }

    void start() throws InterruptedException {
        try {
            if (!pool.hurry(RetryPolicy.STREAM, Pool.Until.LAST_ROUND_OR_DEADLINE, this::open)) {
                describe();
            }
            reopener.start();
        } finally {
            Background.THREADS.execute(() -> {
                while (tick()) {
                    LockSupport.parkNanos(TimeUnit.MILLISECONDS.toNanos(TICK_MS));
                }
            });
        }
    }

    /** Returns null if no message comes in time, or if the feed is closed. */
    synchronized Lease<QueueMessage> take(long timeoutMs) throws InterruptedException {
        long since = Endpoint.now();
        inbox.addReader();
        if (current.failure() != null) {
            notifyAll();
        }
        try {
            while (!closed) {
                Lease<QueueMessage> lease = inbox.take(Endpoint.now());
                long waitedMs = Endpoint.now() - since;
                if (lease == null && failure != null) {
                    throw failure;
                }
                if (lease != null || waitedMs >= timeoutMs) {
                    return lease;
                }
                steer();
                wait(timeoutMs - waitedMs);
            }
            return null;
        } finally {
            inbox.removeReader();
            steer();
        }
    }

    /** Waits for a message, which is extended for {@code holdMs} or until it is forgotten. */
    Lease<QueueMessage> takeAndHold(long holdMs) throws InterruptedException {
        synchronized (this) {
            inbox.addReader();
            steer();
        }
        synchronized (turn) {
            synchronized (this) {
                inbox.removeReader();
                Lease<QueueMessage> lease = take(Long.MAX_VALUE);
                if (lease != null) {
                    inbox.hold(lease, Endpoint.now() + Math.min(holdMs, Integer.MAX_VALUE));
                }
                return lease;
            }
        }
    }

    synchronized void forget(Lease<QueueMessage> lease) {
        inbox.forget(lease);
    }

    /** Also waits for an extension in progress, which would overwrite a delay that is set next. */
    synchronized void stopExtending(Lease<QueueMessage> lease) throws InterruptedException {
        inbox.forget(lease);
        await(() -> !lease.isChanging(), Long.MAX_VALUE);
    }

    synchronized void forgetRunning() {
        inbox.forgetRunning();
    }

    synchronized void close() {
        closed = true;
        inbox.giveUp();
        steer();
        reopener.interrupt();
        notifyAll();
        // A worker is often stopped by an interrupt, and must return its messages then too.
        boolean interrupted = Thread.interrupted();
        try {
            await(inbox::hasReturnedAll, CLOSE_TIMEOUT_MS);
        } catch (InterruptedException again) {
            interrupted = true;
        }
        if (interrupted) {
            Thread.currentThread().interrupt();
        }
        onClose.accept(this);
    }

    synchronized void accept(SubscribeResponse response) {
        if (response.getState().hasVisibilityTimeout()) {
            inbox.setVisibility(response.getState().getVisibilityTimeout());
        }
        response.getMessages().getMessagesList().forEach(message -> inbox.add(message, Endpoint.now()));
        notifyAll();
    }

    synchronized void streamEnded() {
        inbox.endStream();
        startChanges();
        notifyAll();
    }

    /** A server before 0.4.0 does not tell the visibility timeout. */
    private void describe() throws InterruptedException {
        var request = DescribeQueueRequest.newBuilder().setQueueName(queueName).build();
        try {
            var response = pool.hurry(RetryPolicy.FREELY, Pool.Until.LAST_ROUND_OR_DEADLINE,
                    attempt -> attempt.unary(QueuesGrpc.getDescribeQueueMethod(), request));
            synchronized (this) {
                inbox.setVisibility(response.getQueue().getVisibilityTimeoutSeconds());
            }
        } catch (BasculeException refused) {
            Background.LOG.log(Level.DEBUG, "cannot describe " + queueName + ", so nothing is prefetched", refused);
        }
    }

    /** Ends the stream or grants it credit, as the inbox says. */
    private void steer() {
        int credits = inbox.grant();
        if (credits > 0) {
            current.grant(credits);
        } else if (inbox.isEnding()) {
            current.end();
        }
    }

    /** Returns whether another tick is needed. */
    private synchronized boolean tick() {
        inbox.tick(Endpoint.now());
        steer();
        startChanges();
        if (current != null && current.failure() == null) {
            current.watch(Endpoint.now());
        } else {
            notifyAll();
        }
        return !closed && failure == null || !inbox.isEmpty();
    }

    private void startChanges() {
        for (var due = inbox.nextChange(Endpoint.now()); due != null; due = inbox.nextChange(Endpoint.now())) {
            Change<QueueMessage> change = due;
            Background.THREADS.execute(() -> send(change));
        }
    }

    private void send(Change<QueueMessage> change) {
        String reason = null;
        try {
            receipts.change(change.lease().message().getReceiptHandle(), change.seconds(), change.seconds() == 0);
        } catch (RuntimeException | InterruptedException error) {
            reason = error instanceof BasculeException refused ? refused.reason() : "";
        }
        synchronized (this) {
            if ("ACCESS_DENIED".equals(reason) && !inbox.isDenied()) {
                String text = "cannot extend or return messages of {0}; allow sqs:ChangeMessageVisibility";
                Background.LOG.log(Level.WARNING, text, queueName);
            }
            inbox.finishChange(change, reason, Endpoint.now());
            startChanges();
            notifyAll();
        }
    }

    private void keepOpen() {
        try {
            for (MessageStream ended = awaitEnd(); ended != null; ended = awaitEnd()) {
                boolean lost = !ended.wasAskedToEnd();
                if (lost) {
                    long waitMs = RetryPolicy.STREAM.waitMs(ended.failure(), 1, Pool.random());
                    if (waitMs == RetryPolicy.NEVER) {
                        throw ended.failure();
                    }
                    Thread.sleep(Math.max(waitMs, RetryPolicy.pauseMs(1, Pool.random())));
                }
                // A stream cannot start without credit.
                await(() -> inbox.room() > 0, Long.MAX_VALUE);
                if (lost) {
                    ended.endpoint().health().failed(Endpoint.now());
                }
                pool.hurry(RetryPolicy.STREAM, Pool.Until.INTERRUPTED, this::open);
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

    /** Returns null if the feed is closed. */
    private synchronized MessageStream awaitEnd() throws InterruptedException {
        await(() -> current.failure() != null, Long.MAX_VALUE);
        return closed ? null : current;
    }

    /** Waits for the first response, which the server sends at once. Returns whether the timeout is known now. */
    private synchronized boolean open(Attempt attempt) throws InterruptedException {
        if (closed) {
            throw BasculeException.closed();
        }
        var stream = new MessageStream(this, attempt);
        current = stream;
        var start = SubscribeStart.newBuilder().setQueueName(queueName).setCredits(inbox.startStream(Endpoint.now()));
        inbox.visibility().ifPresent(start::setVisibilityTimeout);
        stream.start(start.build());
        await(() -> stream.isAccepted() || stream.failure() != null, attempt.limitMs());
        if (!stream.isAccepted()) {
            stream.cancel();
            throw stream.failure();
        }
        return inbox.visibility().isPresent();
    }

    private synchronized void await(BooleanSupplier condition, long timeoutMs) throws InterruptedException {
        long since = Endpoint.now();
        long leftMs = timeoutMs;
        while (leftMs > 0 && !condition.getAsBoolean()) {
            wait(leftMs);
            leftMs = timeoutMs - (Endpoint.now() - since);
        }
    }
}
