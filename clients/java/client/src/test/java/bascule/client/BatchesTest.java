package bascule.client;

import static org.junit.jupiter.api.Assertions.assertEquals;

import bascule.v1.EventsOuterClass.PutEventsResponse;
import java.util.ArrayList;
import java.util.List;
import java.util.stream.Collectors;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** Tests how batches are formed. An entry's name is its ordering key and a digit, or only a digit. */
class BatchesTest {
    private final Batches batches = new Batches();
    private final List<PendingPut> all = new ArrayList<>();

    private void put(String names, int bytes) {
        for (String name : names.split(" ")) {
            var options = PutOptions.DEFAULT.withOrderingKey(name.substring(0, name.length() - 1));
            all.add(new PendingPut(Entries.create(name, "t", "x".repeat(bytes), options)));
            batches.add(all.get(all.size() - 1), 1);
        }
    }

    private List<PendingPut> expect(long now, String names) {
        List<PendingPut> batch = batches.next(now);
        assertEquals(names, batch.stream().map(put -> put.entry().getSource()).collect(Collectors.joining(" ")));
        return batch;
    }

    private String failures() {
        return all.stream()
                .filter(put -> put.failure() != null)
                .map(put -> put.entry().getSource() + ":" + put.failure().reason())
                .collect(Collectors.joining(" "));
    }

    @Test
    void aBatchLeavesWhenFullOrDue() {
        put("0 1 2 3 4 5 6 7 8 9 0", 1);
        expect(0, "0 1 2 3 4 5 6 7 8 9");
        expect(0, "");
        expect(1, "0");
        put("1 2", Entries.PUT_LIMIT_BYTES / 2);
        expect(0, "1");
        expect(0, "");
        batches.hurry();
        expect(0, "2");
    }

    @Test
    void aKeyWaitsForItsOpenCallAndStopsAfterAFailure() {
        put("a1 b1", 1);
        var first = expect(1, "a1 b1");
        put("a2 b2 c1 1", 1);
        expect(1, "c1 1");
        var response = PutEventsResponse.newBuilder();
        response.addEntriesBuilder().setErrorCode("ENTRY_INVALID");
        response.addEntriesBuilder().setEventId("id");
        assertEquals(3, batches.finish(first, response.build(), null).size());
        put("a3", 1);
        batches.resume("a");
        put("a4", 1);
        expect(1, "b2 a4");
        assertEquals("a1:ENTRY_INVALID a2:ENTRY_PREDECESSOR_FAILED a3:ENTRY_PREDECESSOR_FAILED", failures());
    }

    @Test
    void aFinalRefusalSplitsABatch() {
        put("a1 a2 1", 1);
        batches.finish(expect(1, "a1 a2 1"), null, Failures.of("VALIDATION_FAILED"));
        var first = expect(0, "a1");
        expect(0, "1");
        batches.finish(first, null, Failures.of("VALIDATION_FAILED"));
        assertEquals("a1:VALIDATION_FAILED a2:ENTRY_PREDECESSOR_FAILED", failures());
    }

    @ParameterizedTest
    @ValueSource(strings = {"OUTCOME_UNKNOWN", "THROTTLED"})
    void otherFailuresAreNotSentAgain(String reason) {
        put("1 2", 1);
        batches.finish(expect(1, "1 2"), null, Failures.of(reason));
        assertEquals("1:" + reason + " 2:" + reason, failures());
    }
}
