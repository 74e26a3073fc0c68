package bascule.client;

import bascule.v1.EventsOuterClass.PutEventsRequestEntry;
import bascule.v1.EventsOuterClass.PutEventsResultEntry;
import com.google.protobuf.Timestamp;
import java.nio.charset.StandardCharsets;
import java.time.Instant;
import java.util.Objects;

/** Turns plain values into the entry of a put, and its result into a failure. */
final class Entries {
    /** The server's limits: a put has at most this many entries, which together are smaller than the next limit. */
    static final int PUT_MAX_COUNT = 10;
    static final int PUT_LIMIT_BYTES = 1024 * 1024;
    static final int TIME_BYTES = 14;
    private static final Instant TIME_MIN = Instant.parse("0001-01-01T00:00:00Z");
    private static final Instant TIME_MAX = Instant.parse("9999-12-31T23:59:59.999999999Z");

    private Entries() { }

    static PutEventsRequestEntry create(String source, String detailType, String detail, PutOptions options) {
        long size = bytes("source", source) + bytes("detailType", detailType) + bytes("detail", detail)
                + options.resources().stream().mapToLong(resource -> bytes("a resource", resource)).sum()
                + (options.time().isPresent() ? TIME_BYTES : 0);
        // gRPC's own limit would look like an unknown outcome.
        if (size >= PUT_LIMIT_BYTES) {
            throw new IllegalArgumentException("the event has " + size + " bytes, but must have less than "
                    + PUT_LIMIT_BYTES + "; shorten its detail");
        }
        var entry = PutEventsRequestEntry.newBuilder()
                .setSource(source)
                .setDetailType(detailType)
                .setDetail(detail)
                .setEventBusName(options.bus())
                .addAllResources(options.resources())
                .setOrderingKey(options.orderingKey())
                .setClientToken(options.clientToken());
        options.time().map(Entries::timestamp).ifPresent(entry::setTime);
        return entry.build();
    }

    /** Returns null if the entry was accepted. */
    static BasculeException failure(PutEventsResultEntry result) {
        String code = result.getErrorCode();
        return code.isEmpty() ? null : BasculeException.refused(code, result.getErrorMessage());
    }

    private static long bytes(String name, String text) {
        if (!Json.isUnicode(Objects.requireNonNull(text, name + " is null"))) {
            throw new IllegalArgumentException(name + " has half of a surrogate pair; check where the text was cut");
        }
        return text.getBytes(StandardCharsets.UTF_8).length;
    }

    private static Timestamp timestamp(Instant time) {
        if (time.isBefore(TIME_MIN) || time.isAfter(TIME_MAX)) {
            throw new IllegalArgumentException("time must be in the years 1 to 9999, but is " + time);
        }
        return Timestamp.newBuilder().setSeconds(time.getEpochSecond()).setNanos(time.getNano()).build();
    }
}
