package bascule.client;

import com.google.protobuf.Any;
import com.google.protobuf.InvalidProtocolBufferException;
import com.google.rpc.ErrorInfo;
import com.google.rpc.RequestInfo;
import com.google.rpc.RetryInfo;
import io.grpc.Metadata;
import io.grpc.Status;
import java.io.Serializable;
import java.util.Map;

/** What a gRPC status and its {@code google.rpc} details say. {@code retryAfterMs} is null without a hint. */
record StatusDetails(Status.Code code, String reason, Map<String, String> metadata, String requestId, Long retryAfterMs)
        implements Serializable {
    static final Metadata.Key<byte[]> DETAILS =
            Metadata.Key.of("grpc-status-details-bin", Metadata.BINARY_BYTE_MARSHALLER);
    static final Metadata.Key<String> PUSHBACK =
            Metadata.Key.of("grpc-retry-pushback-ms", Metadata.ASCII_STRING_MARSHALLER);
    static final long NEVER = Long.MAX_VALUE;
    private static final String DOMAIN = "bascule";

    static StatusDetails of(Status.Code code, String reason) {
        return new StatusDetails(code, reason, Map.of(), "", null);
    }

    /** Turns a status into an exception. {@code sent} says whether the call got as far as a connection. */
    static BasculeException failure(Status status, Metadata trailers, Object endpoint, boolean sent) {
        // A status with a cause was made in this process, so UNKNOWN stands for an error of the connection.
        boolean broken = status.getCode() == Status.Code.UNKNOWN && status.getCause() != null;
        StatusDetails details = read(broken ? Status.Code.UNAVAILABLE : status.getCode(), trailers);
        String message = describe(status);
        boolean late = details.code == Status.Code.DEADLINE_EXCEEDED;
        if (!details.reason.isEmpty()) {
            return BasculeException.refused(message, details);
        }
        if (!sent && (late || details.code == Status.Code.UNAVAILABLE)) {
            return BasculeException.unreachable(endpoint, message);
        }
        if (late) {
            return BasculeException.timedOut(endpoint);
        }
        String text = "the call to %s failed with %s, and may have taken effect: %s";
        return new BasculeException(
                BasculeException.Kind.TRANSPORT, text.formatted(endpoint, status.getCode(), message), details);
    }

    private static String describe(Status status) {
        String text = status.getDescription() == null ? "" : status.getDescription().lines().findFirst().orElse("");
        return status.getCause() == null ? text : text + ": " + status.getCause();
    }

    private static StatusDetails read(Status.Code code, Metadata trailers) {
        Long pushback = pushback(trailers.get(PUSHBACK));
        byte[] encoded = trailers.get(DETAILS);
        var info = ErrorInfo.getDefaultInstance();
        String requestId = "";
        Long retryAfter = pushback;
        try {
            var status = com.google.rpc.Status.parseFrom(encoded == null ? new byte[0] : encoded);
            for (Any detail : status.getDetailsList()) {
                if (detail.is(ErrorInfo.class) && DOMAIN.equals(detail.unpack(ErrorInfo.class).getDomain())) {
                    info = detail.unpack(ErrorInfo.class);
                } else if (detail.is(RequestInfo.class)) {
                    requestId = detail.unpack(RequestInfo.class).getRequestId();
                } else if (detail.is(RetryInfo.class) && (pushback == null || pushback != NEVER)) {
                    RetryInfo hint = detail.unpack(RetryInfo.class);
                    retryAfter = hint.hasRetryDelay() ? Long.valueOf(milliseconds(hint.getRetryDelay())) : pushback;
                }
            }
        } catch (InvalidProtocolBufferException undecodable) {
            // Details that cannot be decoded prove nothing, so the status counts as one without a reason.
            return new StatusDetails(code, "", Map.of(), "", pushback);
        }
        return new StatusDetails(code, info.getReason(), Map.copyOf(info.getMetadataMap()), requestId, retryAfter);
    }

    /** Under gRFC A6, a negative or non-numeric value forbids a retry. */
    private static Long pushback(String text) {
        if (text == null) {
            return null;
        }
        return text.matches("[0-9]{1,18}") ? Long.parseLong(text) : NEVER;
    }

    /** Rounds up, because a retry that is slightly early would be refused again. */
    private static long milliseconds(com.google.protobuf.Duration delay) {
        return Math.max(0, (long) (delay.getSeconds() * 1e3 + Math.ceil(delay.getNanos() / 1e6)));
    }
}
