package bascule.client;

import bascule.v1.EventsOuterClass.PutEventsRequest;
import bascule.v1.EventsOuterClass.PutEventsResponse;
import bascule.v1.EventsOuterClass.PutEventsResultEntry;
import java.time.Duration;
import java.util.Arrays;
import java.util.List;
import java.util.Optional;
import java.util.UUID;
import java.util.function.LongSupplier;
import java.util.stream.IntStream;

/**
 * Collects the result of each entry over the attempts of a put, without I/O. Each attempt has a random id. If its
 * outcome is unknown, the next request asks the cluster what it has stored.
 */
final class PutResults {
    /** For how long after its start the cluster knows what an attempt has stored. */
    private static final Duration RESOLVE_MAX = Duration.ofSeconds(90);

    private final PutEventsRequest request;
    private final LongSupplier nanoTime;
    private final PutEventsResultEntry[] results;
    /** The positions of the entries that were certainly not stored, and can be sent again. */
    private List<Integer> open;
    private long controlIndex;
    private BasculeException entryRefusal;
    /** The last attempt that could store events. */
    private String attemptId = "";
    private long beganNanos;
    /** Whether the next request only asks what that attempt has stored. */
    private boolean inDoubt;
    private boolean wasInDoubt;
    /** The failure of the last attempt whose outcome was unknown. */
    private BasculeException lost;

    PutResults(PutEventsRequest request, LongSupplier nanoTime) {
        this.nanoTime = nanoTime;
        this.request = request;
        this.results = new PutEventsResultEntry[request.getEntriesCount()];
        this.open = IntStream.range(0, results.length).boxed().toList();
    }

    PutEventsRequest nextRequest() {
        var entries = open.stream().map(request::getEntries).toList();
        boolean validateOnly = request.getValidateOnly() || inDoubt;
        if (!validateOnly) {
            attemptId = UUID.randomUUID().toString();
            beganNanos = nanoTime.getAsLong();
        }
        var next = request.toBuilder().clearEntries().addAllEntries(entries);
        return next.setValidateOnly(validateOnly).setAttemptId(attemptId).setResolve(inDoubt).build();
    }

    boolean wasInDoubt() {
        return wasInDoubt;
    }

    /** Records the response to {@link #nextRequest}. If entries remain, returns the first refusal, to retry on. */
    Optional<BasculeException> add(PutEventsResponse response) {
        controlIndex = response.getControlIndex();
        boolean resolved = response.getResolved()
                && response.getEntriesCount() == open.size()
                && nanoTime.getAsLong() - beganNanos < RESOLVE_MAX.toNanos();
        for (int nth = 0; nth < open.size(); nth++) {
            PutEventsResultEntry result = nth < response.getEntriesCount()
                    ? response.getEntries(nth)
                    : failed("OUTCOME_UNKNOWN", "the response has too few entries");
            int at = open.get(nth);
            if (!inDoubt) {
                results[at] = result;
            } else if (resolved && isUnknown(results[at])) {
                boolean stored = !result.getEventId().isEmpty();
                results[at] = stored ? result : failed("NO_LEADER", "not stored: the attempt was interrupted");
            }
        }
        setDoubt(!inDoubt && open.stream().anyMatch(at -> isUnknown(results[at])));
        if (inDoubt) {
            return Optional.of(BasculeException.refused("OUTCOME_UNKNOWN", "the outcome of an entry is unknown"));
        }
        // An entry that stays unknown may yet be stored, so later ones, which may share its key, must not overtake it.
        open = open.stream()
                .takeWhile(at -> !isUnknown(results[at]))
                .filter(at -> RetryPolicy.LATER_REASONS.contains(results[at].getErrorCode()))
                .toList();
        entryRefusal = open.stream()
                .findFirst()
                .map(at -> BasculeException.refused(results[at].getErrorCode(), results[at].getErrorMessage()))
                .orElse(null);
        return Optional.ofNullable(entryRefusal);
    }

    /** Records the failure of {@link #nextRequest}. */
    void addFailure(BasculeException failure) {
        entryRefusal = null;
        if (failure.outcomeUnknown() && !inDoubt) {
            failOpen(failure);
            lost = failure;
            setDoubt(true);
        }
    }

    private void setDoubt(boolean doubt) {
        inDoubt = doubt && !request.getValidateOnly();
        wasInDoubt |= inDoubt;
    }

    /** Records the failure that ended the attempts. Throws it if it applies to all entries. */
    void fail(BasculeException failure) {
        if (inDoubt || (entryRefusal != null && entryRefusal.reason().equals(failure.reason()))) {
            // Each entry already has its own reason.
            return;
        }
        if (open.size() == results.length) {
            throw failure;
        }
        failOpen(failure);
    }

    private void failOpen(BasculeException failure) {
        String reason = switch (failure.kind()) {
            case REFUSED -> failure.reason();
            case UNREACHABLE -> "NO_LEADER";
            case DEADLINE -> "DEADLINE_EXCEEDED";
            case CONTEXT, TRANSPORT -> "OUTCOME_UNKNOWN";
        };
        open.forEach(at -> results[at] = failed(reason, failure.getMessage()));
    }

    /** Throws the failure of an attempt if the outcome of all entries has stayed unknown. */
    PutEventsResponse response() {
        if (lost != null && Arrays.stream(results).allMatch(PutResults::isUnknown)) {
            throw lost;
        }
        long failed = Arrays.stream(results).filter(result -> !result.getErrorCode().isEmpty()).count();
        return PutEventsResponse.newBuilder()
                .addAllEntries(Arrays.asList(results))
                .setFailedEntryCount((int) failed)
                .setControlIndex(controlIndex)
                .build();
    }

    private static boolean isUnknown(PutEventsResultEntry result) {
        return BasculeException.UNKNOWN_OUTCOME_REASONS.contains(result.getErrorCode());
    }

    private static PutEventsResultEntry failed(String reason, String message) {
        return PutEventsResultEntry.newBuilder().setErrorCode(reason).setErrorMessage(message).build();
    }
}
