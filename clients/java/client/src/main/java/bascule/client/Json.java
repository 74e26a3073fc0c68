package bascule.client;

import java.math.BigDecimal;
import java.math.BigInteger;
import java.util.ArrayDeque;
import java.util.Collection;
import java.util.Deque;
import java.util.Map;
import java.util.Set;

/** Writes an event's detail or a reminder's body as JSON text, and names the part that has no JSON form. */
final class Json {
    /** The server's limit. It also ends a value that contains itself. */
    private static final int DEPTH_MAX_LEVELS = 1_000;
    private static final int PATH_MAX_CHARS = 200;
    /** Their {@code toString} is exact JSON. */
    private static final Set<Class<?>> LITERALS = Set.of(
            Boolean.class, Byte.class, Short.class, Integer.class, Long.class, BigInteger.class, BigDecimal.class);

    /** What errors call the whole value. */
    private final String root;
    private final StringBuilder text = new StringBuilder();
    /** The keys and indexes that lead to the value being written. */
    private final Deque<Object> path = new ArrayDeque<>();

    private Json(String root) {
        this.root = root;
    }

    static String write(Map<String, ?> detail) {
        if (detail == null) {
            throw new IllegalArgumentException("detail is null; pass an empty map");
        }
        return write("detail", detail);
    }

    static String write(String name, Object value) {
        var json = new Json(name);
        json.value(value);
        return json.text.toString();
    }

    /** Returns whether the text has no half of a surrogate pair, which protobuf would replace with a question mark. */
    static boolean isUnicode(String text) {
        return text.codePoints().noneMatch(point -> Character.getType(point) == Character.SURROGATE);
    }

    private void value(Object value) {
        if (value == null || LITERALS.contains(value.getClass())) {
            text.append(value);
        } else if (value instanceof Double || value instanceof Float) {
            if (!Double.isFinite(((Number) value).doubleValue())) {
                throw invalid("is " + value + ", which is not JSON; use a finite number, or a string");
            }
            text.append(value);
        } else if (value instanceof CharSequence string) {
            string(string.toString());
        } else if (path.size() >= DEPTH_MAX_LEVELS) {
            throw invalid("is more than " + DEPTH_MAX_LEVELS + " levels deep; check whether it contains itself");
        } else if (value instanceof Map<?, ?> map) {
            object(map);
        } else if (value instanceof Collection<?> items) {
            array(items);
        } else {
            throw invalid("is a " + value.getClass().getTypeName()
                    + ", which is not JSON; use a map, collection, string, number, boolean or null");
        }
    }

    private void object(Map<?, ?> map) {
        text.append('{');
        String separator = "";
        for (var member : map.entrySet()) {
            if (!(member.getKey() instanceof String key)) {
                throw invalid("has the key " + member.getKey() + ", which is not a string");
            }
            text.append(separator);
            separator = ",";
            string(key);
            text.append(':');
            part(key, member.getValue());
        }
        text.append('}');
    }

    private void array(Collection<?> items) {
        text.append('[');
        int at = 0;
        for (Object item : items) {
            text.append(at == 0 ? "" : ",");
            part(at++, item);
        }
        text.append(']');
    }

    private void part(Object step, Object value) {
        path.addLast(step);
        value(value);
        path.removeLast();
    }

    private void string(String string) {
        if (!isUnicode(string)) {
            throw invalid("has half of a surrogate pair; check where the text was cut");
        }
        text.append('"');
        for (char next : string.toCharArray()) {
            if (next < ' ') {
                text.append("\\u%04x".formatted((int) next));
            } else {
                text.append(next == '"' || next == '\\' ? "\\" : "").append(next);
            }
        }
        text.append('"');
    }

    private IllegalArgumentException invalid(String problem) {
        var name = new StringBuilder(root);
        path.forEach(step -> name.append(step instanceof String ? "." + step : "[" + step + "]"));
        String shown = name.length() > PATH_MAX_CHARS ? name.substring(0, PATH_MAX_CHARS) + "..." : name.toString();
        return new IllegalArgumentException(shown + " " + problem);
    }
}
