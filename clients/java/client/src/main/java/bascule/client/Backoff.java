package bascule.client;

import java.time.Duration;

/**
 * Sets the delay after a handler's ordinary failure. The delay is random, between half of and the whole of
 * {@code min(maximum, initial * 2^(receiveCount - 1))}. It is rounded up to seconds, and is at most 12 hours.
 *
 * @param initial the longest delay after the first receive
 * @param maximum the longest delay of all
 */
public record Backoff(Duration initial, Duration maximum) {
    /** From 1 second to 15 minutes. */
    public static final Backoff DEFAULT = new Backoff(Duration.ofSeconds(1), Duration.ofMinutes(15));

    /** Checks the ranges. */
    public Backoff {
        if (!initial.isPositive() || !maximum.isPositive()) {
            throw new IllegalArgumentException(
                    "initial and maximum must be above 0, but are " + initial + " and " + maximum);
        }
    }

    /** The chance is random, from 0 to 1. */
    Duration delay(int receiveCount, double chance) {
        // A double cannot wrap around, however often the message was received.
        double doubled = seconds(initial) * Math.pow(2, Math.max(1, Integer.toUnsignedLong(receiveCount)) - 1);
        return Duration.ofSeconds((long) Math.ceil(Math.min(doubled, seconds(maximum)) * (1 + chance) / 2));
    }

    private static double seconds(Duration duration) {
        return duration.getSeconds() + duration.getNano() / 1e9;
    }
}
