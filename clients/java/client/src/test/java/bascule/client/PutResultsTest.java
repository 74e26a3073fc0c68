package bascule.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;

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
    private final PutResults results = new PutResults(request());

    private static PutEventsRequest request() {
        var request = PutEventsRequest.newBuilder().setMinControlIndex(7);
        List.of("a", "b", "c").forEach(source -> request.addEntriesBuilder().setSource(source));
        return request.build();
    }

    private static PutEventsResponse answer(String codes) {
        var response = PutEventsResponse.newBuilder();
        for (String code : codes.split(" ")) {
            response.addEntriesBuilder().setErrorCode(code.replace("ok", ""));
        }
        return response.build();
    }

    private List<String> codes() {
        return results.response().getEntriesList().stream().map(PutEventsResultEntry::getErrorCode).toList();
    }

    @ParameterizedTest
    @CsvSource({"ok ok ok, ''", "THROTTLED ok NO_LEADER, ac", "OUTCOME_UNKNOWN ACCESS_DENIED NEWER, ''", "DRAINING, a"})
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
}
