package bascule.client;

import java.time.Duration;
import java.util.Objects;

/**
 * A {@link MessageHandler} throws this to make its message come again after a delay. The message keeps the reason as
 * its last error. It also counts as the cause of another exception.
 */
public final class RetryAfterException extends RuntimeException {
    private static final long serialVersionUID = 1L;

    private final Duration delay;

    /** The delay is rounded up to seconds. Less than 0 counts as 0, and more than 12 hours as 12 hours. */
    public RetryAfterException(Duration delay, String reason) {
        this(delay, reason, null);
    }

    /** Also keeps a cause, for the log. */
    public RetryAfterException(Duration delay, String reason, Throwable cause) {
        super(reason, cause);
        this.delay = Objects.requireNonNull(delay, "delay is null");
    }

    /** Returns the delay as it was given. */
    public Duration delay() {
        return delay;
    }
}
