package bascule.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.io.IOException;
import java.time.Duration;
import java.time.temporal.ChronoUnit;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CompletionException;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

/** Tests what a handler's failure means for its message. */
class FailureReportTest {
    private static final Backoff MINUTE = new Backoff(Duration.ofMinutes(1), Duration.ofHours(1));

    private static void check(String want, Throwable failure, Backoff backoff) {
        var report = FailureReport.of(failure, Optional.ofNullable(backoff), 1, 1);
        String delay = report.delaySeconds().isEmpty() ? "" : ", after " + report.delaySeconds().getAsInt();
        assertEquals(want, report.kind() + " " + report.error() + delay);
    }

    @Test
    void anExceptionDecidesWhatIsReported() {
        check("ORDINARY java.io.IOException: busy", new IOException("busy"), null);
        check("ORDINARY java.io.IOException, after 60", new IOException(), MINUTE);
        check("RETRY_AFTER busy, after 2", new RetryAfterException(Duration.ofMillis(1_001), "busy"), MINUTE);
        check("RETRY_AFTER busy, after 0", new RetryAfterException(Duration.ofHours(-1), "busy"), MINUTE);
        check("RETRY_AFTER the handler asked for a retry, after 43200",
                new RetryAfterException(ChronoUnit.FOREVER.getDuration(), null), null);
        check("GIVE_UP the handler gave up", new GiveUpException(null), MINUTE);
        check("GIVE_UP bad", new CompletionException(new GiveUpException("bad")), null);
        check("GIVE_UP bad", new GiveUpException("bad", new RetryAfterException(Duration.ZERO, "busy")), null);
        check("GIVE_UP " + "😀".repeat(1_024), new GiveUpException("😀".repeat(1_025)), null);
    }

    @Test
    void causesThatFormACircleEnd() {
        var failure = new IOException("busy");
        failure.initCause(new IOException(failure));
        check("ORDINARY java.io.IOException: busy", failure, null);
    }

    @ParameterizedTest
    @CsvSource({
        "PT1S, PT15M, 0, 1, 1",
        "PT1S, PT15M, 1, 1, 1",
        "PT1S, PT15M, 4, 4, 8",
        "PT1S, PT15M, 11, 450, 900",
        "PT1S, PT15M, 2147483647, 450, 900",
        "PT0.000000001S, PT15M, 1, 1, 1",
        "PT1H, PT5S, 1, 3, 5",
        "PT1S, PT20H, 99, 36000, 43200",
        "PT1S, PT9223372036854775807S, 99, 43200, 43200",
    })
    void aBackoffDoublesUpToItsMaximum(Duration initial, Duration maximum, int receives, int shortest, int longest) {
        var backoff = new Backoff(initial, maximum);
        assertEquals(List.of(shortest, longest), List.of(
                FailureReport.seconds(backoff.delay(receives, 0)), FailureReport.seconds(backoff.delay(receives, 1))));
    }

    @Test
    void optionsKeepTheirBackoffAndRefuseAnEmptyOne() {
        assertEquals(Optional.empty(), ConsumeOptions.DEFAULT.backoff());
        assertEquals(Optional.of(MINUTE), ConsumeOptions.DEFAULT.withBackoff(MINUTE).withConcurrency(2).backoff());
        assertThrows(IllegalArgumentException.class, () -> new Backoff(Duration.ZERO, Duration.ofSeconds(1)));
    }
}
