package bascule.client;

import bascule.v1.EventsOuterClass.PutEventsRequestEntry;
import java.util.concurrent.CompletableFuture;

/** One event of a publisher, whose lock guards it. Its result is recorded under that lock, and reported outside it. */
final class PendingPut {
    private final PutEventsRequestEntry entry;
    private final CompletableFuture<String> future = new CompletableFuture<>();
    private String eventId;
    private BasculeException failure;

    PendingPut(PutEventsRequestEntry entry) {
        this.entry = entry;
    }

    PutEventsRequestEntry entry() {
        return entry;
    }

    String key() {
        return entry.getOrderingKey();
    }

    /** At least what the server counts. */
    long bytes() {
        return (long) entry.getSerializedSize() + Entries.TIME_BYTES;
    }

    CompletableFuture<String> future() {
        return future;
    }

    /** Null unless it has failed. */
    BasculeException failure() {
        return failure;
    }

    boolean isSettled() {
        return eventId != null;
    }

    void settle(String id, BasculeException why) {
        eventId = id;
        failure = why;
    }

    /** Runs the application's callbacks. Doing it twice is harmless. */
    void report() {
        if (failure == null) {
            future.complete(eventId);
        } else {
            future.completeExceptionally(failure);
        }
    }
}
