package bascule.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.util.concurrent.CountDownLatch;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

/** Tests the publisher's waiting and reporting, with a scripted sender. */
class PublisherTest {
    private static final PublisherOptions NO_TIMER = PublisherOptions.DEFAULT.withDelay(Duration.ofHours(1));

    @ParameterizedTest
    @CsvSource({"1, 1000", "1000, 1"})
    void putWaitsWhileThePublisherIsFull(int events, long bytes) throws InterruptedException {
        var gate = new CountDownLatch(1);
        Publisher.Sender sender = request -> {
            gate.await();
            return ClientTest.answer(request);
        };
        var publisher = new Publisher(sender, PublisherOptions.DEFAULT.withMaxPending(events, bytes), it -> { });
        publisher.put("1", "ok", "{}");
        Thread.currentThread().interrupt();
        assertThrows(InterruptedException.class, () -> publisher.put("2", "ok", "{}"));
        gate.countDown();
        // Nothing but the delay sends this one.
        assertEquals("3", publisher.put("3", "ok", "{}").join());
    }

    @Test
    void flushReportsEachFailureOnce() throws InterruptedException {
        try (var publisher = new Publisher(ClientTest::answer, NO_TIMER, it -> { })) {
            var accepted = publisher.put("1", "ok", "{}");
            publisher.put("2", "ENTRY_INVALID", "{}");
            publisher.put("3", "OUTCOME_UNKNOWN", "{}");
            var failure = assertThrows(BasculeException.class, publisher::flush);
            assertEquals("ENTRY_INVALID", failure.reason());
            assertTrue(failure.getMessage().startsWith("2 of") && failure.outcomeUnknown() && accepted.isDone());
        }
    }

    @Test
    void aCallbackCanCloseThePublisher() throws InterruptedException {
        var publisher = new Publisher(ClientTest::answer, NO_TIMER, it -> { });
        var closed = publisher.put("first", "ok", "{}").thenRun(publisher::close);
        for (int nth = 1; nth < Entries.PUT_MAX_COUNT; nth++) {
            publisher.put("later", "ok", "{}");
        }
        closed.join();
        assertThrows(IllegalStateException.class, () -> publisher.put("late", "ok", "{}"));
    }
}
