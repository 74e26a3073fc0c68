package bascule.client;

import java.util.List;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.BooleanSupplier;

/** Runs the attempts of a call in rounds over all endpoints. */
final class Pool {
    private static final int ROUNDS_MAX_COUNT = 4;
    /** The pauses of these rounds outlast an election. */
    private static final int EXTENDED_ROUNDS_MAX_COUNT = 7;
    private static final long HURRIED_ATTEMPT_MS = 2_000;

    /** What ends the retries, besides a final error. */
    enum Until {
        LAST_ROUND_OR_DEADLINE,
        DEADLINE,
        INTERRUPTED
    }

    private final List<Endpoint> endpoints;
    private final Deadlines deadlines;
    private final Runnable renew;
    private final AtomicInteger turn = new AtomicInteger();
    private volatile boolean closed;

    Pool(List<Endpoint> endpoints, Deadlines deadlines, Runnable renew) {
        this.endpoints = endpoints;
        this.deadlines = deadlines;
        this.renew = renew;
    }

    /** Returns the first answer of the action, or throws its last failure. */
    <T> T run(RetryPolicy policy, Until until, Attempt.Action<T> action) throws InterruptedException {
        return run(policy, until, deadlines, Long.MAX_VALUE, () -> false, action);
    }

    /** Runs a call that has deadlines of its own. */
    <T> T runWithin(Deadlines limits, RetryPolicy policy, Attempt.Action<T> action) throws InterruptedException {
        return run(policy, Until.LAST_ROUND_OR_DEADLINE, limits, Long.MAX_VALUE, () -> false, action);
    }

    /** Like {@code run}, but the first round leaves a silent node early if another is left to try. */
    <T> T hurry(RetryPolicy policy, Until until, Attempt.Action<T> action) throws InterruptedException {
        return run(policy, until, deadlines, HURRIED_ATTEMPT_MS, () -> false, action);
    }

    /** Runs an action that is safe to repeat, also after a reset, with more rounds if it asks for them. */
    <T> T repeat(BooleanSupplier extended, Attempt.Action<T> action) throws InterruptedException {
        return run(RetryPolicy.STREAM, Until.LAST_ROUND_OR_DEADLINE, deadlines, Long.MAX_VALUE, extended, action);
    }

    private <T> T run(
            RetryPolicy policy, Until until, Deadlines limits, long firstAttemptsMs, BooleanSupplier extended,
            Attempt.Action<T> action) throws InterruptedException {
        long start = Endpoint.now();
        long timeoutMs = TimeUnit.MILLISECONDS.convert(limits.call());
        long callMs = until == Until.INTERRUPTED ? Long.MAX_VALUE : timeoutMs;
        boolean outcomeUnknown = false;
        var rounds = new Rounds();
        while (true) {
            long round = rounds.number();
            List<Endpoint> order = Health.inOrder(endpoints, Endpoint::health, turn.getAndIncrement(), Endpoint.now());
            for (Endpoint endpoint : order) {
                if (closed) {
                    throw BasculeException.closed().after(outcomeUnknown);
                }
                renew.run();
                boolean endsRound = endpoint == order.getLast();
                try {
                    long leftMs = callMs - (Endpoint.now() - start);
                    long limitMs = round == 1 && !endsRound ? Math.min(firstAttemptsMs, leftMs) : leftMs;
                    return endpoint.attempt(Math.min(limits.attempt().toMillis(), limitMs), action);
                } catch (BasculeException failure) {
                    outcomeUnknown |= failure.outcomeUnknown();
                    rounds.note(failure);
                    long waitMs = policy.waitMs(failure, round, random(), timeoutMs);
                    if (endsRound) {
                        rounds.advance();
                        int maxCount = extended.getAsBoolean() ? EXTENDED_ROUNDS_MAX_COUNT : ROUNDS_MAX_COUNT;
                        boolean last = until == Until.LAST_ROUND_OR_DEADLINE && rounds.counted() >= maxCount;
                        waitMs = Math.max(waitMs, last ? RetryPolicy.NEVER : RetryPolicy.pauseMs(round, random()));
                    }
                    // Waiting into the deadline would only replace this failure with one that says less.
                    if (waitMs >= callMs - (Endpoint.now() - start) - rounds.reserveMs(timeoutMs)) {
                        throw rounds.cause(failure).after(outcomeUnknown);
                    }
                    Thread.sleep(waitMs);
                }
            }
        }
    }

    void close() {
        closed = true;
        endpoints.forEach(Endpoint::close);
    }

    static double random() {
        return ThreadLocalRandom.current().nextDouble();
    }
}
