package bascule.client;

import static org.junit.jupiter.api.Assertions.assertEquals;

import com.google.protobuf.Any;
import com.google.protobuf.Message;
import com.google.rpc.ErrorInfo;
import com.google.rpc.RequestInfo;
import com.google.rpc.RetryInfo;
import io.grpc.Metadata;
import io.grpc.Status;
import java.time.Duration;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

/** Tests how gRPC statuses become exceptions. */
class StatusDetailsTest {
    private static ErrorInfo info(String domain) {
        return ErrorInfo.newBuilder().setReason("DRAINING").setDomain(domain).putMetadata("k", "v").build();
    }

    private static Metadata trailers(Message... details) {
        var status = com.google.rpc.Status.newBuilder().addAllDetails(Arrays.stream(details).map(Any::pack).toList());
        var trailers = new Metadata();
        trailers.put(StatusDetails.DETAILS, status.build().toByteArray());
        return trailers;
    }

    private static BasculeException read(Metadata trailers) {
        return StatusDetails.failure(Status.UNAVAILABLE.withDescription("no"), trailers, "a", true);
    }

    @Test
    void aRefusalHasTheServersDetails() {
        var failure = read(trailers(info("bascule"), RequestInfo.newBuilder().setRequestId("9f").build()));
        assertEquals(
                List.of("no (DRAINING)", "DRAINING", Map.of("k", "v"), "9f"),
                List.of(failure.getMessage(), failure.reason(), failure.metadata(), failure.requestId()));
    }

    @Test
    void damagedDetailsGiveNoReason() {
        var trailers = new Metadata();
        trailers.put(StatusDetails.DETAILS, new byte[] {-1});
        assertEquals(BasculeException.Kind.TRANSPORT, read(trailers).kind());
    }

    @ParameterizedTest
    @CsvSource(textBlock = """
            UNAVAILABLE,       true,  bascule,     REFUSED,     false
            UNAVAILABLE,       true,  example.com, TRANSPORT,   true
            UNAVAILABLE,       true,  ,            TRANSPORT,   true
            UNAVAILABLE,       false, ,            UNREACHABLE, false
            DEADLINE_EXCEEDED, true,  ,            DEADLINE,    true
            DEADLINE_EXCEEDED, false, ,            UNREACHABLE, false
            """)
    void onlyAReasonOrAnUnsentRequestMakesTheOutcomeKnown(
            Status.Code code, boolean sent, String domain, BasculeException.Kind kind, boolean outcomeUnknown) {
        Metadata trailers = domain == null ? new Metadata() : trailers(info(domain));
        var failure = StatusDetails.failure(code.toStatus(), trailers, "a", sent);
        assertEquals(List.of(kind, outcomeUnknown), List.of(failure.kind(), failure.outcomeUnknown()));
    }

    @ParameterizedTest
    @CsvSource(textBlock = """
            false,     ,
            true,      , 2001
            false,  700, 700
            true,   700, 2001
            true,    -1, 9223372036854775807
            false, soon, 9223372036854775807
            """)
    void retryInfoComesBeforeThePushbackUnlessThatForbidsARetry(boolean hasInfo, String pushback, Long expectedMs) {
        var hint = RetryInfo.newBuilder();
        hint.getRetryDelayBuilder().setSeconds(2).setNanos(1);
        Metadata trailers = hasInfo ? trailers(info("bascule"), hint.build()) : trailers(info("bascule"));
        if (pushback != null) {
            trailers.put(StatusDetails.PUSHBACK, pushback);
        }
        assertEquals(expectedMs, read(trailers).retryAfter().map(Duration::toMillis).orElse(null));
    }
}
