package bascule.client;

import java.util.ArrayList;
import java.util.Collections;
import java.util.Comparator;
import java.util.List;
import java.util.function.Function;

/** Remembers how an endpoint has done lately, and orders endpoints by it. Times are in milliseconds. */
final class Health {
    private static final long AVOID_FIRST_MS = 250;
    private static final long AVOID_MAX_MS = 4_000;

    private int callsInFlight;
    private long avoidMs;
    private long avoidUntil = Long.MIN_VALUE;

    /** A copy of the values to sort by, because other threads change them during the sort. */
    private record Rank<T>(T endpoint, long avoidUntil, int callsInFlight) { }

    /**
     * Puts endpoints that failed lately last. Among the others, those with fewer calls in flight come first, so that a
     * stalled node does not get all calls before the first one times out. Equal endpoints take turns.
     */
    static <T> List<T> inOrder(List<T> endpoints, Function<T, Health> health, int turn, long now) {
        List<T> rotated = new ArrayList<>(endpoints);
        Collections.rotate(rotated, -Math.floorMod(turn, endpoints.size()));
        return rotated.stream()
                .map(endpoint -> health.apply(endpoint).rank(endpoint, now))
                .sorted(Comparator.<Rank<T>>comparingLong(Rank::avoidUntil).thenComparingInt(Rank::callsInFlight))
                .map(Rank::endpoint)
                .toList();
    }

    synchronized void addCalls(int count) {
        callsInFlight += count;
    }

    synchronized void succeeded() {
        avoidMs = 0;
    }

    synchronized void failed(long now) {
        avoidMs = Math.clamp(avoidMs * 2, AVOID_FIRST_MS, AVOID_MAX_MS);
        avoidUntil = now + avoidMs;
    }

    private synchronized <T> Rank<T> rank(T endpoint, long now) {
        return new Rank<>(endpoint, Math.max(avoidUntil, now), callsInFlight);
    }
}
