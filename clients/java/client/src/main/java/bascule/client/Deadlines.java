package bascule.client;

import java.time.Duration;

/**
 * How long calls may take.
 *
 * @param attempt the limit of one attempt, capped at 60 seconds; it must exceed the wait of a long poll
 * @param call the limit of a call with all its attempts
 */
public record Deadlines(Duration attempt, Duration call) {
    /** Ten seconds for an attempt, and 30 for a call. */
    public static final Deadlines DEFAULT = new Deadlines(Duration.ofSeconds(10), Duration.ofSeconds(30));

    /** Caps the limit of an attempt, and refuses limits below a millisecond. */
    public Deadlines {
        Duration least = Duration.ofMillis(1);
        if (attempt.compareTo(least) < 0 || call.compareTo(least) < 0) {
            throw new IllegalArgumentException(
                    "the deadlines are " + attempt + " and " + call + "; set each to at least 1 ms");
        }
        Duration most = Duration.ofSeconds(60);
        attempt = attempt.compareTo(most) > 0 ? most : attempt;
    }
}
