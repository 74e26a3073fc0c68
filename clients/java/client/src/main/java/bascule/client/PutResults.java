package bascule.client;

import bascule.v1.EventsOuterClass.PutEventsRequest;
import bascule.v1.EventsOuterClass.PutEventsResponse;
import bascule.v1.EventsOuterClass.PutEventsResultEntry;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Optional;
import java.util.stream.IntStream;

/** Collects the result of each entry over the attempts of a put, without I/O. */
final class PutResults {
    private final PutEventsRequest request;
    private final PutEventsResultEntry[] results;
    /** The positions of the entries that were certainly not stored, and can be sent again. */
    private List<Integer> open;
    private long controlIndex;
    private BasculeException entryRefusal;

    PutResults(PutEventsRequest request) {
        this.request = request;
        this.results = new PutEventsResultEntry[request.getEntriesCount()];
        this.open = IntStream.range(0, results.length).boxed().toList();
    }

    PutEventsRequest nextRequest() {
        var entries = open.stream().map(request::getEntries).toList();
        return request.toBuilder().clearEntries().addAllEntries(entries).build();
    }

    /** Records the response to {@link #nextRequest}. If entries remain, returns the first refusal, to retry on. */
    Optional<BasculeException> add(PutEventsResponse response) {
        controlIndex = response.getControlIndex();
        List<Integer> again = new ArrayList<>();
        for (int nth = 0; nth < open.size(); nth++) {
            PutEventsResultEntry result = nth < response.getEntriesCount()
                    ? response.getEntries(nth)
                    : failed("OUTCOME_UNKNOWN", "the response has too few entries");
            results[open.get(nth)] = result;
            if (RetryPolicy.LATER_REASONS.contains(result.getErrorCode())) {
                again.add(open.get(nth));
            }
        }
        open = again;
        entryRefusal = open.stream()
                .findFirst()
                .map(at -> BasculeException.refused(results[at].getErrorCode(), results[at].getErrorMessage()))
                .orElse(null);
        return Optional.ofNullable(entryRefusal);
    }

    /** Records the failure that ended the attempts. Throws it if it applies to all entries. */
    void fail(BasculeException failure) {
        if (failure == entryRefusal) {
            // Each entry already has its own reason.
            return;
        }
        if (open.size() == results.length) {
            throw failure;
        }
        String reason = switch (failure.kind()) {
            case REFUSED -> failure.reason();
            case UNREACHABLE -> "NO_LEADER";
            case DEADLINE -> "DEADLINE_EXCEEDED";
            case CONTEXT, TRANSPORT -> "OUTCOME_UNKNOWN";
        };
        open.forEach(at -> results[at] = failed(reason, failure.getMessage()));
    }

    PutEventsResponse response() {
        long failed = Arrays.stream(results).filter(result -> !result.getErrorCode().isEmpty()).count();
        return PutEventsResponse.newBuilder()
                .addAllEntries(Arrays.asList(results))
                .setFailedEntryCount((int) failed)
                .setControlIndex(controlIndex)
                .build();
    }

    private static PutEventsResultEntry failed(String reason, String message) {
        return PutEventsResultEntry.newBuilder().setErrorCode(reason).setErrorMessage(message).build();
    }
}
