package bascule.client;

import bascule.v1.QueuesOuterClass.ReceiveMessageRequest;
import com.google.protobuf.MessageOrBuilder;
import io.grpc.CallOptions;
import io.grpc.Channel;
import io.grpc.ClientCall;
import io.grpc.Deadline;
import io.grpc.Metadata;
import io.grpc.MethodDescriptor;
import io.grpc.Status;
import java.time.Duration;
import java.util.concurrent.TimeUnit;

/** The channel of the stubs in {@link Services}. It sends each call with the retry rule that is safe for it. */
final class Operations extends Channel {
    private static final Duration LONG_POLL_MAX = Duration.ofSeconds(20);

    private final Pool pool;
    private final Deadlines deadlines;

    Operations(Pool pool, Deadlines deadlines) {
        this.pool = pool;
        this.deadlines = deadlines;
    }

    @Override
    public String authority() {
        return "bascule";
    }

    @Override
    public <Q, A> ClientCall<Q, A> newCall(MethodDescriptor<Q, A> method, CallOptions options) {
        if (method.getType() != MethodDescriptor.MethodType.UNARY) {
            throw new IllegalArgumentException(method.getFullMethodName()
                    + " is a stream; use subscribe, or a stub of your own with the credentials of the context");
        }
        return new Call<>(method, options);
    }

    private <Q, A> A send(MethodDescriptor<Q, A> method, Q request, Deadline deadline) {
        Duration poll = request instanceof ReceiveMessageRequest ? LONG_POLL_MAX : Duration.ZERO;
        Duration call = deadline == null
                ? Duration.ofMillis(TimeUnit.MILLISECONDS.convert(deadlines.call())).plus(poll)
                : Duration.ofMillis(Math.max(1, deadline.timeRemaining(TimeUnit.MILLISECONDS)));
        var limits = new Deadlines(deadlines.attempt().plus(poll), call);
        RetryPolicy policy = SafeRepeat.policy(method.getBareMethodName(), (MessageOrBuilder) request);
        try {
            return pool.runWithin(limits, policy, attempt -> attempt.unary(method, request));
        } catch (InterruptedException interrupted) {
            // A stub's methods do not declare it.
            Thread.currentThread().interrupt();
            throw BasculeException.abandoned("the thread was interrupted", interrupted);
        }
    }

    /** Runs in the thread of a blocking stub, which passes on what it throws, and would wrap a failed status. */
    private final class Call<Q, A> extends ClientCall<Q, A> {
        private final MethodDescriptor<Q, A> method;
        private final CallOptions options;
        private Listener<A> listener;
        private Q request;

        Call(MethodDescriptor<Q, A> method, CallOptions options) {
            this.method = method;
            this.options = options;
        }

        @Override
        public void start(Listener<A> responses, Metadata headers) {
            // Ignoring a session token would run the call with other rights than intended.
            if (options.getCredentials() != null || !headers.keys().isEmpty()) {
                throw new IllegalArgumentException("the client's stubs cannot send metadata or call credentials;"
                        + " use a stub of your own with the credentials of the context");
            }
            listener = responses;
        }

        @Override
        public void sendMessage(Q message) {
            request = message;
        }

        @Override
        public void halfClose() {
            listener.onMessage(send(method, request, options.getDeadline()));
            listener.onClose(Status.OK, new Metadata());
        }

        @Override
        public void request(int count) { }

        @Override
        public void cancel(String message, Throwable cause) { }
    }
}
