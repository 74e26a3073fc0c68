package bascule.client;

import java.time.Duration;
import java.util.Objects;
import java.util.Optional;
import java.util.OptionalInt;

/**
 * The settings of {@link Client#consume}.
 *
 * @param concurrency how many handlers run at once, 1 to 1,000
 * @param visibilityTimeout in seconds; empty for the queue's setting
 * @param maxExtension for how long a handler's message is extended
 * @param drainTimeout how long running handlers may go on at shutdown
 * @param backoff the delay after an ordinary failure; if empty, the message comes again after its visibility timeout
 */
public record ConsumeOptions(
        int concurrency, OptionalInt visibilityTimeout, Duration maxExtension, Duration drainTimeout,
        Optional<Backoff> backoff) {
    /** One handler, the queue's visibility timeout, extensions for one hour, 30 seconds to drain, and no backoff. */
    public static final ConsumeOptions DEFAULT =
            new ConsumeOptions(1, OptionalInt.empty(), Duration.ofHours(1), Duration.ofSeconds(30));

    /** Checks the ranges. */
    public ConsumeOptions {
        if (concurrency < 1 || concurrency > Inbox.CREDITS_MAX_COUNT) {
            throw new IllegalArgumentException("concurrency must be 1 to 1000, but is " + concurrency);
        }
        if (maxExtension.compareTo(Duration.ZERO) <= 0 || drainTimeout.compareTo(Duration.ZERO) <= 0) {
            throw new IllegalArgumentException("times must be above 0, but are " + maxExtension + ", " + drainTimeout);
        }
        Objects.requireNonNull(backoff, "backoff is null; pass Optional.empty()");
    }

    /** Creates options without a backoff. */
    public ConsumeOptions(
            int concurrency, OptionalInt visibilityTimeout, Duration maxExtension, Duration drainTimeout) {
        this(concurrency, visibilityTimeout, maxExtension, drainTimeout, Optional.empty());
    }

    /** Returns these options with another number of handlers. */
    public ConsumeOptions withConcurrency(int count) {
        return new ConsumeOptions(count, visibilityTimeout, maxExtension, drainTimeout, backoff);
    }

    /** Returns these options with a backoff, such as {@link Backoff#DEFAULT}. */
    public ConsumeOptions withBackoff(Backoff delays) {
        return new ConsumeOptions(concurrency, visibilityTimeout, maxExtension, drainTimeout, Optional.of(delays));
    }
}
