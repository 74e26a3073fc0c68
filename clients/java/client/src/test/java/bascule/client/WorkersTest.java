package bascule.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import bascule.v1.QueuesOuterClass.ChangeMessageVisibilityRequest;
import bascule.v1.QueuesOuterClass.FailMessageRequest;
import java.io.IOException;
import java.time.Duration;
import java.util.List;
import java.util.OptionalInt;
import org.junit.jupiter.api.Test;

/** Tests the calls that follow a failure. */
class WorkersTest {
    private static final ConsumeOptions OPTIONS = new ConsumeOptions(
            1, OptionalInt.empty(), Duration.ofHours(1), Duration.ofHours(1)).withBackoff(Backoff.DEFAULT);

    private static FailMessageRequest.Builder failure(String error) {
        return FailMessageRequest.newBuilder().setQueueName("q").setReceiptHandle("h").setError(error);
    }

    /** Stops the consumer while its handler runs, so that it returns once it has dealt with the failure. */
    private static void check(String script, Exception thrown, Object... want) throws IOException {
        try (var server = new ScriptedServer(script)) {
            Thread consumer = Thread.currentThread();
            assertThrows(InterruptedException.class, () -> server.client().consume("q", _ -> {
                consumer.interrupt();
                // Many handlers restore the interrupt of a call that failed.
                Thread.currentThread().interrupt();
                throw thrown;
            }, OPTIONS));
            assertEquals(List.of(want), server.requests());
        }
    }

    @Test
    void aHandlersFailureIsReported() throws IOException {
        var ordinary = failure("java.io.IOException: busy").setRetryDelaySeconds(1).build();
        check("ok", new IOException("busy"), ordinary);
        check("lost", new IOException("busy"), ordinary, ordinary);
        check("ACCESS_DENIED", new IOException("busy"), ordinary);
        check("ok", new RetryAfterException(Duration.ZERO, "busy"), failure("busy").setRetryDelaySeconds(0).build());
        check("ok", new GiveUpException("bad"), failure("bad").setGiveUp(true).build());
    }

    @Test
    void anOldServerOnlyGetsTheDelay() throws IOException {
        var change = ChangeMessageVisibilityRequest.newBuilder().setQueueName("q").setReceiptHandle("h");
        check("OPERATION_UNKNOWN", new RetryAfterException(Duration.ofSeconds(5), "busy"),
                failure("busy").setRetryDelaySeconds(5).build(), change.setVisibilityTimeout(5).build());
        check("OPERATION_UNKNOWN", new GiveUpException("bad"), failure("bad").setGiveUp(true).build());
    }

    @Test
    void anErrorIsReportedAndStopsTheConsumer() throws IOException {
        try (var server = new ScriptedServer("ok")) {
            assertThrows(StackOverflowError.class, () -> server.client().consume("q", _ -> {
                throw new StackOverflowError();
            }));
            assertEquals(List.of(failure("java.lang.StackOverflowError").build()), server.requests());
        }
    }

    @Test
    void aMessageReportsItsOwnFailure() throws IOException, InterruptedException {
        try (var server = new ScriptedServer("ok RECEIPT_HANDLE_STALE")) {
            Message message = server.client().subscribe("q").next(Duration.ofHours(1)).orElseThrow();
            message.retryAfter(Duration.ofMillis(1), "busy");
            var stale = assertThrows(BasculeException.class, () -> message.giveUp("bad"));
            assertEquals("RECEIPT_HANDLE_STALE", stale.reason());
            var later = failure("busy").setRetryDelaySeconds(1).build();
            assertEquals(List.of(later, failure("bad").setGiveUp(true).build()), server.requests());
        }
    }
}
