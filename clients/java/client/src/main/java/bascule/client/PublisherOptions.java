package bascule.client;

import java.time.Duration;

/**
 * The settings of a {@link Publisher}.
 *
 * @param delay how long an event waits for others to fill its batch, at most a day
 * @param maxPendingEvents how many events may be without a result
 * @param maxPendingBytes how large those may be together
 */
public record PublisherOptions(Duration delay, int maxPendingEvents, long maxPendingBytes) {
    /** Five milliseconds, 1,024 events and 32 MiB. */
    public static final PublisherOptions DEFAULT = new PublisherOptions(Duration.ofMillis(5), 1024, 32 * 1024 * 1024);

    /** Checks the ranges. */
    public PublisherOptions {
        if (delay.isNegative() || delay.compareTo(Duration.ofDays(1)) > 0) {
            throw new IllegalArgumentException("delay must be 0 to 24 hours, but is " + delay);
        }
        if (maxPendingEvents < 1 || maxPendingBytes < 1) {
            throw new IllegalArgumentException("maxPendingEvents and maxPendingBytes must be above 0, but are "
                    + maxPendingEvents + " and " + maxPendingBytes);
        }
    }

    /** Returns these options with another delay. */
    public PublisherOptions withDelay(Duration wait) {
        return new PublisherOptions(wait, maxPendingEvents, maxPendingBytes);
    }

    /** Returns these options with other limits. */
    public PublisherOptions withMaxPending(int events, long bytes) {
        return new PublisherOptions(delay, events, bytes);
    }
}
