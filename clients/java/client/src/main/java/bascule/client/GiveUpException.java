package bascule.client;

/**
 * A {@link MessageHandler} throws this to move its message to the queue's dead-letter queue now. If the queue has none,
 * the message comes again, and a warning is logged. It also counts as the cause of another exception.
 */
public final class GiveUpException extends RuntimeException {
    private static final long serialVersionUID = 1L;

    /** The message keeps the reason as its last error. */
    public GiveUpException(String reason) {
        this(reason, null);
    }

    /** Also keeps a cause, for the log. */
    public GiveUpException(String reason, Throwable cause) {
        super(reason, cause);
    }
}
