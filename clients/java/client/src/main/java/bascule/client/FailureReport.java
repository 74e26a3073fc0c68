package bascule.client;

import java.time.Duration;
import java.util.Objects;
import java.util.Optional;
import java.util.OptionalInt;

/**
 * Decides what the server is told about a handler's failure, without I/O. Without a delay, the message comes again when
 * its visibility timeout ends.
 */
record FailureReport(Kind kind, String error, OptionalInt delaySeconds) {
    static final Duration DELAY_MAX = Duration.ofHours(12);
    /** The server keeps only this many bytes of an error, so more characters are never of use. */
    private static final int ERROR_MAX_CHARS = 1_024;
    /** This also ends the search in causes that form a circle. */
    private static final int CAUSES_MAX_COUNT = 16;

    /** What the handler asked for. */
    enum Kind {
        ORDINARY,
        RETRY_AFTER,
        GIVE_UP
    }

    FailureReport {
        if (error.codePointCount(0, error.length()) > ERROR_MAX_CHARS) {
            error = error.substring(0, error.offsetByCodePoints(0, ERROR_MAX_CHARS));
        }
    }

    static FailureReport retryAfter(Duration delay, String reason) {
        String error = Objects.requireNonNullElse(reason, "the handler asked for a retry");
        return new FailureReport(Kind.RETRY_AFTER, error, OptionalInt.of(seconds(delay)));
    }

    static FailureReport giveUp(String reason) {
        String error = Objects.requireNonNullElse(reason, "the handler gave up");
        return new FailureReport(Kind.GIVE_UP, error, OptionalInt.empty());
    }

    /** Futures and frameworks wrap what a handler throws, so causes count too. The chance is random, from 0 to 1. */
    static FailureReport of(Throwable failure, Optional<Backoff> backoff, int receiveCount, double chance) {
        Throwable cause = failure;
        for (int count = 0; cause != null && count < CAUSES_MAX_COUNT; count++) {
            if (cause instanceof RetryAfterException retry) {
                return retryAfter(retry.delay(), retry.getMessage());
            }
            if (cause instanceof GiveUpException) {
                return giveUp(cause.getMessage());
            }
            cause = cause.getCause();
        }
        var delay = backoff.map(it -> OptionalInt.of(seconds(it.delay(receiveCount, chance))));
        return new FailureReport(Kind.ORDINARY, failure.toString(), delay.orElse(OptionalInt.empty()));
    }

    /** Rounds up, within the range that the server accepts. */
    static int seconds(Duration delay) {
        if (delay.compareTo(DELAY_MAX) > 0) {
            return (int) DELAY_MAX.toSeconds();
        }
        return delay.isNegative() ? 0 : (int) delay.toSeconds() + (delay.getNano() > 0 ? 1 : 0);
    }
}
