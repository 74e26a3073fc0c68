package bascule.client;

import bascule.v1.EventsOuterClass.PutEventsRequest;
import bascule.v1.EventsOuterClass.PutEventsResponse;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.function.Consumer;

/**
 * Puts events in batches. Threads can share it. Close it, or waiting events are lost when the JVM exits.
 *
 * <p>Events with the same ordering key are stored in the order of their puts. After one has failed, the later ones fail
 * with {@code ENTRY_PREDECESSOR_FAILED} until {@link #resume}. It does not see keys that a bus takes from a path.
 */
public final class Publisher implements AutoCloseable {
    private static final int CALLS_MAX_COUNT = 16;

    private final Sender sender;
    private final PublisherOptions options;
    private final Consumer<Publisher> onClose;
    private final Object lock = new Object();
    private final Batches batches = new Batches();
    /** The puts whose futures may not be complete yet. */
    private final Set<PendingPut> unreported = new LinkedHashSet<>();
    private int pendingEvents;
    private long pendingBytes;
    private int calls;
    private boolean timerSet;
    private boolean closed;
    /** The failures since the last flush. */
    private BasculeException firstFailure;
    private long failures;
    private boolean anyUnknown;

    /** Sends one batch. */
    interface Sender {
        PutEventsResponse putEvents(PutEventsRequest request) throws InterruptedException;
    }

    Publisher(Sender sender, PublisherOptions options, Consumer<Publisher> onClose) {
        this.sender = sender;
        this.options = options;
        this.onClose = onClose;
    }

    /**
     * Queues an event, and waits only while the publisher is full. The future has what {@code Client.put} would return
     * or throw; cancelling it does not stop the event. If this method throws, the event was not queued, and its
     * ordering key is not stopped.
     */
    public CompletableFuture<String> put(String source, String detailType, Map<String, ?> detail)
            throws InterruptedException {
        return put(source, detailType, detail, PutOptions.DEFAULT);
    }

    /** Queues an event with options. */
    public CompletableFuture<String> put(String source, String detailType, Map<String, ?> detail, PutOptions fields)
            throws InterruptedException {
        return put(source, detailType, Json.write(detail), fields);
    }

    /** Queues an event whose detail is JSON text. */
    public CompletableFuture<String> put(String source, String detailType, String detail) throws InterruptedException {
        return put(source, detailType, detail, PutOptions.DEFAULT);
    }

    /** Queues an event whose detail is JSON text, with options. */
    public CompletableFuture<String> put(String source, String detailType, String detail, PutOptions fields)
            throws InterruptedException {
        var put = new PendingPut(Entries.create(source, detailType, detail, fields));
        synchronized (lock) {
            awaitRoom(put.bytes());
            batches.add(put, Endpoint.now() + options.delay().toMillis());
            if (put.isSettled()) {
                countFailure(put.failure());
                return CompletableFuture.failedFuture(put.failure());
            }
            pendingEvents++;
            pendingBytes += put.bytes();
            unreported.add(put);
            startCalls();
        }
        return put.future();
    }

    /** Lets the events of an ordering key be sent again, after one of them has failed. */
    public void resume(String orderingKey) {
        synchronized (lock) {
            batches.resume(orderingKey);
        }
    }

    /**
     * Sends the waiting events at once, and waits until their futures are complete.
     *
     * @throws BasculeException if events have failed since the last flush, with their number and the first reason
     */
    public void flush() throws InterruptedException {
        List<PendingPut> puts;
        synchronized (lock) {
            puts = List.copyOf(unreported);
            batches.hurry();
            startCalls();
            for (PendingPut put : puts) {
                while (!put.isSettled()) {
                    lock.wait();
                }
            }
        }
        // Waiting for the sender to do this would never end in a callback of that sender.
        puts.forEach(PendingPut::report);
        synchronized (lock) {
            if (failures > 0) {
                BasculeException all = firstFailure.firstOf(failures, anyUnknown);
                failures = 0;
                throw all;
            }
        }
    }

    /** Refuses later puts, and then does what {@link #flush} does, even if the thread is interrupted. */
    @Override
    public void close() {
        synchronized (lock) {
            closed = true;
            lock.notifyAll();
        }
        boolean interrupted = false;
        try {
            while (true) {
                try {
                    flush();
                    return;
                } catch (InterruptedException interrupt) {
                    interrupted = true;
                }
            }
        } finally {
            onClose.accept(this);
            if (interrupted) {
                Thread.currentThread().interrupt();
            }
        }
    }

    private void awaitRoom(long bytes) throws InterruptedException {
        while (!closed && pendingEvents > 0
                && (pendingEvents >= options.maxPendingEvents() || pendingBytes + bytes > options.maxPendingBytes())) {
            // No other entry can come to fill a batch.
            batches.hurry();
            startCalls();
            lock.wait();
        }
        if (closed) {
            throw new IllegalStateException("the publisher is closed; create a new one");
        }
    }

    private void startCalls() {
        while (calls < CALLS_MAX_COUNT) {
            List<PendingPut> batch = batches.next(Endpoint.now());
            if (batch.isEmpty()) {
                batches.nextDue().ifPresent(this::setTimer);
                return;
            }
            calls++;
            Background.THREADS.execute(() -> send(batch));
        }
    }

    private void setTimer(long due) {
        if (!timerSet) {
            timerSet = true;
            var later = CompletableFuture.delayedExecutor(due - Endpoint.now(), TimeUnit.MILLISECONDS, Runnable::run);
            later.execute(() -> {
                synchronized (lock) {
                    timerSet = false;
                    startCalls();
                }
            });
        }
    }

    private void send(List<PendingPut> batch) {
        PutEventsResponse response = null;
        BasculeException failure = null;
        try {
            var entries = batch.stream().map(PendingPut::entry).toList();
            response = sender.putEvents(PutEventsRequest.newBuilder().addAllEntries(entries).build());
        } catch (BasculeException ofCall) {
            failure = ofCall;
        } catch (InterruptedException | RuntimeException | Error unexpected) {
            // Without a result, flush would wait for ever.
            failure = BasculeException.abandoned("sending failed with " + unexpected, unexpected);
        }
        List<PendingPut> settled;
        synchronized (lock) {
            calls--;
            settled = batches.finish(batch, response, failure);
            for (PendingPut put : settled) {
                pendingEvents--;
                pendingBytes -= put.bytes();
                countFailure(put.failure());
            }
            startCalls();
            lock.notifyAll();
        }
        settled.forEach(PendingPut::report);
        synchronized (lock) {
            settled.forEach(unreported::remove);
        }
    }

    private void countFailure(BasculeException failure) {
        if (failure == null) {
            return;
        }
        if (failures++ == 0) {
            firstFailure = failure;
            anyUnknown = false;
        }
        anyUnknown |= failure.outcomeUnknown();
    }
}
