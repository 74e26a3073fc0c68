package bascule.client;

import java.util.LinkedHashSet;
import java.util.OptionalInt;
import java.util.Set;

/**
 * Decides which messages a subscription asks for, hands out, extends and returns, without I/O or locks. Call
 * {@link #tick} several times a second. Points in time are in milliseconds.
 */
final class Inbox<T> {
    static final int CREDITS_MAX_COUNT = 1_000;
    private static final int CHANGES_MAX_COUNT = 16;
    private static final int VISIBILITY_ASSUMED_SECONDS = 30;
    private static final int VISIBILITY_MAX_SECONDS = 43_200;
    private static final int MARGIN_MAX_SECONDS = 30;
    private static final long STUCK_MIN_MS = 5_000;
    private static final long STALL_MS = 1_000;
    private static final long RETRY_PAUSE_MS = 500;

    private final int limit;
    private final Set<Lease<T>> unread = new LinkedHashSet<>();
    private final Set<Lease<T>> running = new LinkedHashSet<>();
    private final Set<Lease<T>> returning = new LinkedHashSet<>();
    private OptionalInt visibility = OptionalInt.empty();
    private boolean prefetch;
    private boolean streaming;
    private boolean ending;
    private boolean denied;
    /** A reader that only polls must get a message too, so its demand outlasts its wait. */
    private boolean asked;
    private int granted;
    private int readers;
    private int changes;
    private int takesBeforePrefetch;
    private int late;
    private long idleSince;
    private long awake;
    private long stallStart;
    private long stallEnd;

    /** A message that is hidden for this subscription. */
    static final class Lease<T> {
        private final T message;
        /** When exactly one visibility timeout was left, or will be. */
        private long fullAt;
        private long extendUntil = Long.MAX_VALUE;
        private long retryAt = Long.MIN_VALUE;
        private boolean changing;

        private Lease(T message, long fullAt) {
            this.message = message;
            this.fullAt = fullAt;
        }

        T message() {
            return message;
        }

        boolean isChanging() {
            return changing;
        }
    }

    /** A change of visibility to send. With 0 seconds it returns an unread message. */
    record Change<T>(Lease<T> lease, int seconds, long sent) { }

    Inbox(int limit, boolean prefetch) {
        this.limit = limit;
        this.prefetch = prefetch;
    }

    OptionalInt visibility() {
        return visibility;
    }

    void setVisibility(int seconds) {
        visibility = OptionalInt.of(seconds);
    }

    /** Whether the current stream must end. Its unused credit would fetch the returned messages again. */
    boolean isEnding() {
        return ending;
    }

    boolean isDenied() {
        return denied;
    }

    int room() {
        return (prefetches() ? limit : Math.min(limit, Math.max(readers, asked ? 1 : 0))) - unread.size();
    }

    /** Returns the credit of a new stream. An invalid limit is left for the server to refuse. */
    int startStream(long now) {
        awake = now;
        streaming = true;
        granted = limit >= 1 && limit <= CREDITS_MAX_COUNT ? Math.max(1, room()) : limit;
        return granted;
    }

    void endStream() {
        streaming = false;
        ending = false;
        granted = 0;
        late = 0;
    }

    /** Returns the credit to send now. A prefetch waits until half of the limit is free, which saves requests. */
    int grant() {
        int free = room() - granted;
        if (free <= 0 || !streaming || ending || prefetches() && free * 2 < limit) {
            return 0;
        }
        granted += free;
        return free;
    }

    /** Ignores a message beyond the credit, so that a server cannot fill the memory. */
    void add(T message, long now) {
        noticeStall(now);
        if (granted <= 0) {
            return;
        }
        long fullAt = late > 0 && now - stallEnd < STALL_MS ? stallStart : now;
        granted--;
        late = Math.max(0, late - 1);
        if (unread.isEmpty()) {
            idleSince = now;
        }
        (ending ? returning : unread).add(new Lease<>(message, fullAt));
    }

    void addReader() {
        readers++;
        asked = true;
    }

    void removeReader() {
        readers--;
    }

    /** Returns a message or null. Skips one that is being extended, because that could undo the reader's own change. */
    Lease<T> take(long now) {
        noticeStall(now);
        for (Lease<T> lease : unread) {
            if (!lease.changing && used(lease, now) <= (denied ? 0.5 : 0.1)) {
                unread.remove(lease);
                idleSince = now;
                asked = false;
                takesBeforePrefetch = Math.max(0, takesBeforePrefetch - 1);
                return lease;
            }
        }
        return null;
    }

    /** Goes on extending a message that was taken. */
    void hold(Lease<T> lease, long until) {
        lease.extendUntil = until;
        if (visibility.isEmpty()) {
            // The real timeout may be shorter than the assumed one, so the first extension is due at once.
            lease.fullAt -= VISIBILITY_ASSUMED_SECONDS * 1_000 / 2;
        }
        running.add(lease);
    }

    void forget(Lease<T> lease) {
        running.remove(lease);
        returning.remove(lease);
        unread.remove(lease);
    }

    void forgetRunning() {
        running.clear();
    }

    void tick(long now) {
        noticeStall(now);
        long stuckAfterMs = Math.max(2 * timeout() * 1_000L, STUCK_MIN_MS);
        if (denied && unread.stream().anyMatch(lease -> used(lease, now) > 0.5)) {
            prefetch = false;
            giveUp();
        } else if (!unread.isEmpty() && readers == 0 && now - idleSince > stuckAfterMs) {
            takesBeforePrefetch = limit;
            giveUp();
        }
    }

    /** Returns the unread messages, once the stream has ended. */
    void giveUp() {
        if (!denied) {
            returning.addAll(unread);
        }
        unread.clear();
        asked = false;
        ending = streaming;
    }

    boolean hasReturnedAll() {
        return !streaming && unread.isEmpty() && returning.isEmpty();
    }

    boolean isEmpty() {
        return hasReturnedAll() && running.isEmpty();
    }

    /** Returns a change that is due, or null. Report its result to {@link #finishChange}. */
    Change<T> nextChange(long now) {
        if (changes >= CHANGES_MAX_COUNT) {
            return null;
        }
        // With the margin, a message can be handed out at any time without another call.
        int extension = Math.min(timeout() + margin(), VISIBILITY_MAX_SECONDS);
        Change<T> next = claim(running, 1.0 / 3, extension, now);
        if (next == null && !ending) {
            next = claim(returning, Double.NEGATIVE_INFINITY, 0, now);
        }
        return next == null && !denied ? claim(unread, 0.05, extension, now) : next;
    }

    /** The reason is null after a success, and empty after a failure without a reason. */
    void finishChange(Change<T> change, String reason, long now) {
        Lease<T> lease = change.lease();
        lease.changing = false;
        changes--;
        denied |= "ACCESS_DENIED".equals(reason);
        boolean hopeless = running.contains(lease) ? "ACCESS_DENIED".equals(reason) : used(lease, now) >= 1;
        if (change.seconds() == 0 || "RECEIPT_HANDLE_STALE".equals(reason) || reason != null && hopeless) {
            forget(lease);
        } else if (reason == null) {
            lease.fullAt = change.sent() + margin() * 1_000L;
        } else {
            lease.retryAt = now + RETRY_PAUSE_MS;
        }
    }

    private Change<T> claim(Set<Lease<T>> leases, double due, int seconds, long now) {
        for (Lease<T> lease : leases) {
            if (!lease.changing && lease.retryAt <= now && now < lease.extendUntil && used(lease, now) > due) {
                lease.changing = true;
                changes++;
                return new Change<>(lease, seconds, now);
            }
        }
        return null;
    }

    private boolean prefetches() {
        return prefetch && visibility.isPresent() && takesBeforePrefetch == 0;
    }

    private int timeout() {
        return visibility.orElse(VISIBILITY_ASSUMED_SECONDS);
    }

    private int margin() {
        return Math.min((timeout() + 1) / 2, MARGIN_MAX_SECONDS);
    }

    /** The share of the visibility timeout that has passed. */
    private double used(Lease<T> lease, long now) {
        return timeout() == 0 ? 0 : (now - lease.fullAt) / (timeout() * 1_000.0);
    }

    /** While this process did not run, as many messages as it had granted may have waited in the socket. */
    private void noticeStall(long now) {
        if (now - awake > STALL_MS) {
            late = granted;
            stallStart = awake;
            stallEnd = now;
        }
        awake = now;
    }
}
