package bascule.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;

import java.util.List;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

/** Tests the buffer and the credit of a subscription. */
class InboxTest {
    @ParameterizedTest
    @CsvSource({"1, 1", "4, 0202", "5, 00300"})
    void creditIsGrantedOnceHalfOfTheLimitIsRead(int limit, String expected) {
        var inbox = new Inbox<Integer>(limit);
        assertEquals(limit, inbox.startStream());
        inbox.add(IntStream.range(0, limit).boxed().toList());
        var grants = new StringBuilder();
        for (int at = 0; at < limit; at++) {
            assertEquals(at, inbox.take());
            grants.append(inbox.grant());
        }
        assertEquals(expected, grants.toString());
    }

    @Test
    void unreadMessagesNeverExceedTheLimitAlsoOnANewStream() {
        var inbox = new Inbox<String>(3);
        inbox.startStream();
        inbox.add(List.of("a", "b"));
        assertEquals(1, inbox.startStream());
        inbox.add(List.of("c", "d"));
        assertEquals(List.of("a", "b", "c"), List.of(inbox.take(), inbox.take(), inbox.take()));
        assertNull(inbox.take());
    }
}
