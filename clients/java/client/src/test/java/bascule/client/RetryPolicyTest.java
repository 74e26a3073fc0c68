package bascule.client;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.regex.Pattern;
import java.util.stream.Collectors;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

/** Tests which failures are retried, and after how long. */
class RetryPolicyTest {
    @Test
    void theReasonsToRetryAreThoseOfTheServer() throws IOException {
        String source = Files.readString(Path.of("../../../crates/api/src/reasons.rs"));
        var later = Pattern.compile("\"([A-Z_]+)\" \\w+ \"\\w+\" Later;").matcher(source).results();
        assertEquals(later.map(found -> found.group(1)).collect(Collectors.toSet()), RetryPolicy.LATER_REASONS);
    }

    @ParameterizedTest
    @CsvSource(textBlock = """
            unreachable,             true,  true,  true
            NO_LEADER,               true,  true,  true
            OUTCOME_UNKNOWN,         false, true,  true
            DEADLINE_EXCEEDED,       false, true,  true
            timeout,                 false, true,  true
            grpc:UNAVAILABLE,        false, true,  true
            grpc:INTERNAL,           false, false, true
            grpc:RESOURCE_EXHAUSTED, false, false, false
            ACCESS_DENIED,           false, false, false
            NEWER,                   false, false, false
            """)
    void anUnknownOutcomeIsRetriedOnlyWhereThatIsSafe(String word, boolean ifRefused, boolean freely, boolean stream) {
        assertEquals(ifRefused, RetryPolicy.IF_REFUSED.mayRepeat(Failures.of(word)));
        assertEquals(freely, RetryPolicy.FREELY.mayRepeat(Failures.of(word)));
        assertEquals(stream, RetryPolicy.STREAM.mayRepeat(Failures.of(word)));
    }

    @ParameterizedTest
    @CsvSource(textBlock = """
            NO_LEADER,          ,     0,     0
            THROTTLED,          ,   100,    50
            THROTTLED,         0,     0,    50
            OVERLOADED,    20000, 20000, 20050
            OVERLOADED,    20001,      ,
            ACCESS_DENIED,    10,      ,
            """)
    void theServerSetsTheWait(String reason, Long hint, Long atZero, Long atOne) {
        BasculeException failure = Failures.withHint(reason, hint);
        assertEquals(atZero == null ? RetryPolicy.NEVER : atZero, RetryPolicy.IF_REFUSED.waitMs(failure, 1, 0));
        assertEquals(atOne == null ? RetryPolicy.NEVER : atOne, RetryPolicy.IF_REFUSED.waitMs(failure, 1, 1));
    }

    @ParameterizedTest
    @CsvSource({"1, 100", "2, 200", "3, 400", "7, 5000", "1000000, 5000"})
    void thePauseDoublesUpToALimit(long round, long longest) {
        assertEquals(longest, RetryPolicy.pauseMs(round, 0));
        assertEquals(longest / 2, RetryPolicy.pauseMs(round, 1));
    }
}
