package bascule.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.math.BigDecimal;
import java.math.BigInteger;
import java.time.Instant;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;

/** Tests the writing of details, and the checks of an event. */
class JsonTest {
    private static void assertRefused(String start, Executable action) {
        String message = assertThrows(IllegalArgumentException.class, action).getMessage();
        assertTrue(message.startsWith(start), message);
    }

    @Test
    void plainValuesKeepAllTheirDigits() {
        var values = Arrays.asList(
                Long.MAX_VALUE, BigInteger.TWO.pow(70), new BigDecimal("0.10"), 1.5f, true, null, Map.of(), "\"\\\né");
        assertEquals(
                "{\"a\":[9223372036854775807,1180591620717411303424,0.10,1.5,true,null,{},\"\\\"\\\\\\u000aé\"]}",
                Json.write(Map.of("a", values)));
    }

    @Test
    void otherValuesAreRefusedByName() {
        Map<String, Object> cycle = new HashMap<>();
        cycle.put("self", cycle);
        assertRefused("detail.self.self", () -> Json.write(cycle));
        assertRefused("detail.a[1].b is NaN", () -> Json.write(Map.of("a", List.of(1, Map.of("b", Double.NaN)))));
        assertRefused("detail.at is a java.time.Instant", () -> Json.write(Map.of("at", Instant.EPOCH)));
        assertRefused("detail.a has the key 7", () -> Json.write(Map.of("a", Map.of(7, 1))));
        assertRefused("detail.a has half", () -> Json.write(Map.of("a", String.valueOf(Character.MIN_SURROGATE))));
    }

    @Test
    void anEventThatCannotBeSentIsRefused() {
        String large = "x".repeat(Entries.PUT_LIMIT_BYTES - 2);
        assertRefused("the event has 1048576 bytes", () -> Entries.create("s", "t", large, PutOptions.DEFAULT));
        assertRefused("time must be", () -> Entries.create("s", "t", "{}", PutOptions.DEFAULT.withTime(Instant.MAX)));
    }
}
