package bascule.client;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.util.List;
import java.util.Map;
import java.util.stream.IntStream;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

/** Tests the order in which endpoints are tried. */
class HealthTest {
    private final Map<String, Health> health = Map.of("a", new Health(), "b", new Health(), "c", new Health());

    private String order(int turn, long now) {
        return String.join("", Health.inOrder(List.of("a", "b", "c"), health::get, turn, now));
    }

    @ParameterizedTest
    @CsvSource(textBlock = """
            0,   ,  ,   0, abc
            4,   ,  ,   0, bca
            -1,  ,  ,   0, cab
            0,  a,  , 249, bca
            0,  a,  , 250, abc
            0,  a, b,   0, cba
            """)
    void endpointsTakeTurnsWithTheBusyAndThenTheFailedLast(int turn, String failed, String busy, long now, String all) {
        if (failed != null) {
            health.get(failed).failed(0);
        }
        if (busy != null) {
            health.get(busy).addCalls(1);
        }
        assertEquals(all, order(turn, now));
    }

    @ParameterizedTest
    @CsvSource({"1, 250", "2, 500", "5, 4000", "99, 4000"})
    void anEndpointIsAvoidedForLongerAfterEachFailureUntilItSucceeds(int failures, long avoidMs) {
        IntStream.range(0, failures).forEach(nth -> health.get("a").failed(0));
        assertEquals(List.of("bca", "abc"), List.of(order(0, avoidMs - 1), order(0, avoidMs)));
        health.get("a").succeeded();
        health.get("a").failed(0);
        assertEquals("abc", order(0, 250));
    }
}
