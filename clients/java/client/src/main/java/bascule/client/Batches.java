package bascule.client;

import bascule.v1.EventsOuterClass.PutEventsResponse;
import java.util.ArrayList;
import java.util.HashSet;
import java.util.List;
import java.util.OptionalLong;
import java.util.Set;

/**
 * Forms a publisher's batches, without I/O. An ordering key is in one open call at most, and stops when one of its
 * entries fails. Times are in milliseconds.
 */
final class Batches {
    private static final long AT_ONCE = Long.MIN_VALUE;

    private final List<Waiting> waiting = new ArrayList<>();
    private final Set<String> openKeys = new HashSet<>();
    private final Set<String> stoppedKeys = new HashSet<>();

    /** Until it is due, it waits for others to fill its batch. */
    private record Waiting(PendingPut put, long due, boolean alone) { }

    /** Queues the put, or settles it if its key is stopped. */
    void add(PendingPut put, long due) {
        if (!failIfStopped(put)) {
            waiting.add(new Waiting(put, due, false));
        }
    }

    void resume(String key) {
        stoppedKeys.remove(key);
    }

    /** Makes all waiting entries due. */
    void hurry() {
        waiting.replaceAll(it -> new Waiting(it.put(), AT_ONCE, it.alone()));
    }

    /** Returns when the first entry that could be sent is due. */
    OptionalLong nextDue() {
        return waiting.stream().filter(it -> !openKeys.contains(it.put().key())).mapToLong(Waiting::due).findFirst();
    }

    /** Takes a batch that is full or due, or returns an empty list. */
    List<PendingPut> next(long now) {
        List<PendingPut> batch = new ArrayList<>();
        long bytes = 0;
        boolean ready = false;
        for (Waiting next : waiting) {
            if (openKeys.contains(next.put().key())) {
                continue;
            }
            bytes += next.put().bytes();
            boolean fits = batch.isEmpty() || !next.alone() && bytes < Entries.PUT_LIMIT_BYTES;
            if (fits) {
                batch.add(next.put());
            }
            boolean full = !fits || next.alone() || batch.size() == Entries.PUT_MAX_COUNT;
            ready |= full || next.due() <= now;
            if (full) {
                break;
            }
        }
        if (!ready) {
            return List.of();
        }
        waiting.removeIf(it -> batch.contains(it.put()));
        batch.stream().map(PendingPut::key).filter(key -> !key.isEmpty()).forEach(openKeys::add);
        return batch;
    }

    /** Takes the response to a batch, or else the failure of its whole call. Returns the puts that this settles. */
    List<PendingPut> finish(List<PendingPut> batch, PutEventsResponse response, BasculeException ofCall) {
        batch.forEach(put -> openKeys.remove(put.key()));
        if (batch.size() > 1 && ofCall != null && isFinalRefusal(ofCall)) {
            // One entry may have caused the refusal, and must not take the others with it.
            waiting.addAll(0, batch.stream().map(put -> new Waiting(put, AT_ONCE, true)).toList());
            return List.of();
        }
        for (int at = 0; at < batch.size(); at++) {
            PendingPut put = batch.get(at);
            if (ofCall == null) {
                put.settle(response.getEntries(at).getEventId(), Entries.failure(response.getEntries(at)));
            } else {
                put.settle("", ofCall);
            }
            if (put.failure() != null && !put.key().isEmpty()) {
                stoppedKeys.add(put.key());
            }
        }
        // Failing them now keeps an early resume from letting them overtake the failed entry.
        List<PendingPut> settled = new ArrayList<>(batch);
        for (Waiting later : waiting) {
            if (failIfStopped(later.put())) {
                settled.add(later.put());
            }
        }
        waiting.removeIf(it -> it.put().isSettled());
        return settled;
    }

    private static boolean isFinalRefusal(BasculeException failure) {
        return failure.kind() == BasculeException.Kind.REFUSED
                && !failure.outcomeUnknown()
                && !RetryPolicy.IF_REFUSED.mayRepeat(failure);
    }

    private boolean failIfStopped(PendingPut put) {
        if (stoppedKeys.contains(put.key())) {
            String message = "not sent, because an earlier event of its ordering key failed; call resume to go on";
            put.settle("", BasculeException.refused("ENTRY_PREDECESSOR_FAILED", message));
        }
        return put.isSettled();
    }
}
