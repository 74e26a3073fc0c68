package bascule.client;

import io.grpc.Status;
import java.time.Duration;
import java.util.Map;
import java.util.Optional;
import java.util.Set;

/** The failure of a context, call or subscription. Act on the kind and the reason; the message can change. */
public final class BasculeException extends RuntimeException {
    private static final long serialVersionUID = 1L;
    static final Set<String> UNKNOWN_OUTCOME_REASONS =
            Set.of("OUTCOME_UNKNOWN", "DEADLINE_EXCEEDED", "CANCELLED");

    /** What went wrong. */
    public enum Kind {
        /** The context or one of its files is unusable. */
        CONTEXT,
        /** The server gave a reason. */
        REFUSED,
        /** No endpoint accepted a connection. */
        UNREACHABLE,
        /** There was no response in time. */
        DEADLINE,
        /** The connection broke, or the status has no reason. */
        TRANSPORT
    }

    private final Kind kind;
    private final StatusDetails details;
    private boolean outcomeUnknown;

    BasculeException(Kind kind, String message, StatusDetails details) {
        super(message);
        this.kind = kind;
        this.details = details;
        this.outcomeUnknown =
                kind == Kind.DEADLINE || kind == Kind.TRANSPORT || UNKNOWN_OUTCOME_REASONS.contains(details.reason());
    }

    static BasculeException context(Object file, String problem) {
        var details = StatusDetails.of(Status.Code.FAILED_PRECONDITION, "");
        return new BasculeException(Kind.CONTEXT, "cannot use " + file + ": " + problem, details);
    }

    static BasculeException refused(String message, StatusDetails details) {
        return new BasculeException(Kind.REFUSED, message + " (" + details.reason() + ")", details);
    }

    /** The refusal of one entry or receipt handle, which has no gRPC status of its own. */
    static BasculeException refused(String reason, String message) {
        return refused(message, StatusDetails.of(Status.Code.UNKNOWN, reason));
    }

    static BasculeException unreachable(Object endpoint, String why) {
        String message = "cannot connect to " + endpoint + " (" + why
                + "); check that the node runs, and that the context has its address and CA";
        return new BasculeException(Kind.UNREACHABLE, message, StatusDetails.of(Status.Code.UNAVAILABLE, ""));
    }

    static BasculeException timedOut(Object endpoint) {
        String message = endpoint + " did not respond before the deadline; the call may have taken effect";
        return new BasculeException(Kind.DEADLINE, message, StatusDetails.of(Status.Code.DEADLINE_EXCEEDED, ""));
    }

    static BasculeException closed() {
        var details = StatusDetails.of(Status.Code.UNAVAILABLE, "");
        return new BasculeException(Kind.UNREACHABLE, "the client is closed; create a new one", details);
    }

    /** For a call that ended without an answer from gRPC. */
    static BasculeException abandoned(String why, Throwable cause) {
        var details = StatusDetails.of(Status.Code.CANCELLED, "");
        var failure = new BasculeException(Kind.TRANSPORT, why + "; the call may have taken effect", details);
        failure.initCause(cause);
        return failure;
    }

    /** Stands for the failures of several events, of which this is the first. */
    BasculeException firstOf(long count, boolean anyUnknown) {
        String message = count + " of the publisher's events failed; the first: " + getMessage();
        var all = new BasculeException(kind, message, details);
        all.outcomeUnknown = anyUnknown;
        return all;
    }

    /** Marks the last failure of a call, if any of its attempts may have taken effect. */
    BasculeException after(boolean unknownAttempt) {
        if (!unknownAttempt || outcomeUnknown) {
            return this;
        }
        var marked = new BasculeException(kind, getMessage() + "; an earlier attempt may have taken effect", details);
        marked.outcomeUnknown = true;
        return marked;
    }

    BasculeException withAdvice(String advice) {
        var advised = new BasculeException(kind, getMessage() + "; " + advice, details);
        advised.outcomeUnknown = outcomeUnknown;
        return advised;
    }

    /** Returns what went wrong. */
    public Kind kind() {
        return kind;
    }

    /** Returns the server's reason, such as {@code ACCESS_DENIED}. It is empty unless the kind is {@code REFUSED}. */
    public String reason() {
        return details.reason();
    }

    /** Returns whether the call may have taken effect, in any of its attempts. */
    public boolean outcomeUnknown() {
        return outcomeUnknown;
    }

    /** Returns the variable parts of the server's message, such as a field and its limit. */
    public Map<String, String> metadata() {
        return details.metadata();
    }

    /** Returns the id of the call in the audit log, or an empty string. */
    public String requestId() {
        return details.requestId();
    }

    /** Returns how long the server asked to wait before a retry: {@code Long.MAX_VALUE} ms if it forbade one. */
    public Optional<Duration> retryAfter() {
        return Optional.ofNullable(details.retryAfterMs()).map(Duration::ofMillis);
    }

    Status.Code code() {
        return details.code();
    }
}
