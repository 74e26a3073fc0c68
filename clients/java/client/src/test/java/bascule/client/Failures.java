package bascule.client;

import io.grpc.Metadata;
import io.grpc.Status;
import java.util.Map;

/** Builds the failure that a word in a table stands for. */
final class Failures {
    private Failures() { }

    /** The word is {@code unreachable}, {@code timeout}, {@code grpc:CODE} or a reason. */
    static BasculeException of(String word) {
        if (word.startsWith("grpc:")) {
            Status status = Status.Code.valueOf(word.substring("grpc:".length())).toStatus();
            return StatusDetails.failure(status, new Metadata(), "a", true);
        }
        return switch (word) {
            case "unreachable" -> BasculeException.unreachable("a", "refused");
            case "timeout" -> BasculeException.timedOut("a");
            default -> withHint(word, null);
        };
    }

    static BasculeException withHint(String reason, Long retryAfterMs) {
        var details = new StatusDetails(Status.Code.UNAVAILABLE, reason, Map.of(), "", retryAfterMs);
        return BasculeException.refused("no", details);
    }
}
