package bascule.client;

import java.util.ArrayDeque;
import java.util.List;
import java.util.Queue;

/** Holds a subscription's unread messages and counts its credit, without I/O or locks. */
final class Inbox<T> {
    private final int limit;
    private final Queue<T> unread = new ArrayDeque<>();
    /** How many more messages the server may send on the current stream. */
    private int granted;

    Inbox(int limit) {
        this.limit = limit;
    }

    int room() {
        return limit - unread.size();
    }

    /** Returns the credit of a new stream. The credit of the old one ended with it. */
    int startStream() {
        granted = room();
        return granted;
    }

    /** Messages beyond the limit are dropped. The queue delivers them again after their visibility timeout. */
    void add(List<T> messages) {
        granted = Math.max(0, granted - messages.size());
        messages.stream().limit(Math.max(0, room())).forEach(unread::add);
    }

    boolean isEmpty() {
        return unread.isEmpty();
    }

    /** Returns null if there is no message. */
    T take() {
        return unread.poll();
    }

    /** Returns the credit to send now: 0 until half of the limit is free, which saves requests. */
    int grant() {
        int free = room() - granted;
        if (free * 2 < limit) {
            return 0;
        }
        granted += free;
        return free;
    }
}
