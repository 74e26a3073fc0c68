package bascule.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import bascule.v1.EventsOuterClass.PutEventsRequest;
import bascule.v1.EventsOuterClass.PutEventsRequestEntry;
import bascule.v1.EventsOuterClass.PutEventsResponse;
import bascule.v1.EventsOuterClass.PutEventsResultEntry;
import java.util.List;
import java.util.stream.Collectors;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

/** Tests how the results of a put's attempts are combined. {@code ok} stands for a stored entry. */
class PutResultsTest {
    private long nanos;
    private final PutResults results = new PutResults(request(), () -> nanos);

    private static PutEventsRequest request() {
        var request = PutEventsRequest.newBuilder().setMinControlIndex(7);
        List.of("a", "b", "c").forEach(source -> request.addEntriesBuilder().setSource(source));
        return request.build();
    }

    /** {@code -} is an empty result, and {@code ?} an unknown outcome. */
    private static PutEventsResponse answer(String codes) {
        var response = PutEventsResponse.newBuilder();
        for (String code : codes.split(" ")) {
            response.addEntriesBuilder()
                    .setEventId("ok".equals(code) ? "id" : "")
                    .setErrorCode(code.replaceAll("ok|-", "").replace("?", "OUTCOME_UNKNOWN"));
        }
        return response.build();
    }

    private List<String> codes() {
        return results.response().getEntriesList().stream().map(PutEventsResultEntry::getErrorCode).toList();
    }

    @ParameterizedTest
    @CsvSource({"ok ok ok, ''", "THROTTLED ok NO_LEADER, ac", "ok ACCESS_DENIED NEWER, ''", "DRAINING ok ok, a"})
    void onlyEntriesThatWereCertainlyNotStoredAreSentAgain(String first, String again) {
        assertEquals(again.isEmpty(), results.add(answer(first)).isEmpty());
        var sources = results.nextRequest().getEntriesList().stream().map(PutEventsRequestEntry::getSource);
        assertEquals(again, sources.collect(Collectors.joining()));
        assertEquals(7, results.nextRequest().getMinControlIndex());
    }

    @Test
    void resultsKeepTheOrderOfTheRequestAndAMissingOneIsUnknown() {
        results.add(answer("THROTTLED ENTRY_INVALID THROTTLED"));
        results.add(answer("ok"));
        assertEquals(List.of("", "ENTRY_INVALID", "OUTCOME_UNKNOWN"), codes());
        assertEquals(2, results.response().getFailedEntryCount());
    }

    @ParameterizedTest
    @CsvSource(textBlock = """
            ACCESS_DENIED,    ACCESS_DENIED
            unreachable,      NO_LEADER
            timeout,          DEADLINE_EXCEEDED
            grpc:UNAVAILABLE, OUTCOME_UNKNOWN
            """)
    void aFailedAttemptGivesItsReasonToItsOwnEntriesOrIsThrownIfItHadAll(String word, String code) {
        BasculeException failure = Failures.of(word);
        assertSame(failure, assertThrows(BasculeException.class, () -> results.fail(failure)));
        results.add(answer("ok THROTTLED ok"));
        results.fail(failure);
        assertEquals(List.of("", code, ""), codes());
    }

    @Test
    void entriesThatAreRefusedToTheEndKeepTheirOwnReasons() {
        results.fail(results.add(answer("THROTTLED NO_LEADER DRAINING")).orElseThrow());
        assertEquals(List.of("THROTTLED", "NO_LEADER", "DRAINING"), codes());
    }

    @ParameterizedTest
    @CsvSource(textBlock = """
            ? ? ?, ok ok ok, true, 0, '', ok ok ok
            ? ? ?, ok - -, true, 0, 'bc', ok NO_LEADER NO_LEADER
            ok ? THROTTLED, - - -, true, 0, 'bc', ok NO_LEADER THROTTLED
            ENTRY_INVALID ? THROTTLED, - ok -, true, 0, 'c', ENTRY_INVALID ok THROTTLED
            DRAINING ? THROTTLED, - - -, false, 0, 'a', DRAINING ? THROTTLED
            DRAINING ? THROTTLED, - - -, true, 91, 'a', DRAINING ? THROTTLED
            DRAINING ? THROTTLED, -, true, 0, 'a', DRAINING ? THROTTLED
            ? DRAINING THROTTLED, - - -, false, 0, '', ? DRAINING THROTTLED
            """)
    void resolvingDecidesWhatIsSentAgain(
            String first, String second, boolean resolved, long seconds, String again, String expected) {
        PutEventsRequest sent = results.nextRequest();
        assertTrue(results.add(answer(first)).isPresent());
        assertEquals(sent.toBuilder().setResolve(true).setValidateOnly(true).build(), results.nextRequest());
        nanos += seconds * 1_000_000_000;
        assertEquals(again.isEmpty(), results.add(answer(second).toBuilder().setResolved(resolved).build()).isEmpty());
        PutEventsRequest rest = results.nextRequest();
        var sources = rest.getEntriesList().stream().map(PutEventsRequestEntry::getSource);
        assertEquals(again, sources.collect(Collectors.joining()));
        assertFalse(rest.getResolve() || rest.getValidateOnly() || rest.getAttemptId().equals(sent.getAttemptId()));
        var outcomes = results.response().getEntriesList().stream().map(it -> it.toBuilder().clearErrorMessage());
        assertEquals(answer(expected).getEntriesList(), outcomes.map(PutEventsResultEntry.Builder::build).toList());
    }

    @Test
    void aFailureToResolveChangesNoResult() {
        results.add(answer("ok ? THROTTLED"));
        results.addFailure(Failures.of("timeout"));
        assertTrue(results.nextRequest().getResolve());
        results.fail(Failures.of("timeout"));
        assertEquals(List.of("", "OUTCOME_UNKNOWN", "THROTTLED"), codes());
    }

    @ParameterizedTest
    @CsvSource({"grpc:INTERNAL", "grpc:UNKNOWN"})
    void aResetIsResolved(String word) {
        BasculeException reset = Failures.of(word);
        assertTrue(RetryPolicy.STREAM.mayRepeat(reset));
        results.addFailure(reset);
        assertTrue(results.nextRequest().getResolve());
        results.fail(Failures.of("unreachable"));
        assertSame(reset, assertThrows(BasculeException.class, results::response));
    }
}
