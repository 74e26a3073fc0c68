package bascule.client;

import bascule.v1.QueuesGrpc;
import bascule.v1.QueuesOuterClass.ChangeMessageVisibilityResponse;
import bascule.v1.QueuesOuterClass.FailMessageResponse;
import bascule.v1.QueuesOuterClass.GetQueueArnResponse;
import bascule.v1.QueuesOuterClass.ListQueuesRequest;
import bascule.v1.QueuesOuterClass.ListQueuesResponse;
import bascule.v1.QueuesOuterClass.SubscribeRequest;
import bascule.v1.QueuesOuterClass.SubscribeResponse;
import bascule.v1.SchedulesGrpc;
import bascule.v1.SchedulesOuterClass.CreateScheduleResponse;
import bascule.v1.SchedulesOuterClass.DeleteScheduleResponse;
import bascule.v1.SchedulesOuterClass.UpdateScheduleResponse;
import com.google.protobuf.Any;
import com.google.rpc.ErrorInfo;
import io.grpc.InsecureChannelCredentials;
import io.grpc.Metadata;
import io.grpc.MethodDescriptor;
import io.grpc.Server;
import io.grpc.ServerCall;
import io.grpc.ServerCallHandler;
import io.grpc.ServerInterceptor;
import io.grpc.ServerServiceDefinition;
import io.grpc.Status;
import io.grpc.netty.shaded.io.grpc.netty.NettyServerBuilder;
import io.grpc.protobuf.StatusProto;
import io.grpc.stub.ServerCalls;
import io.grpc.stub.StreamObserver;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.net.URI;
import java.time.Duration;
import java.util.List;
import java.util.Queue;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.function.Function;

/** A server on loopback that records calls, and answers each with the next step of a script, or else with success. */
final class ScriptedServer implements AutoCloseable {
    static final String ARN_PREFIX = "arn:p:sqs:r:123:";

    private final List<Object> requests = new CopyOnWriteArrayList<>();
    private final Queue<String> script = new ConcurrentLinkedQueue<>();
    private final Server server;
    private final Client client;
    private volatile String userAgent;

    /**
     * A step is {@code ok}, {@code lost} for a lost reply, or a reason, which may be followed by a colon and a field.
     * The queue {@code q} has one message.
     */
    ScriptedServer(String steps) throws IOException {
        var queues = ServerServiceDefinition.builder(QueuesGrpc.SERVICE_NAME);
        add(queues, QueuesGrpc.getListQueuesMethod(), _ -> ListQueuesResponse.getDefaultInstance());
        add(queues, QueuesGrpc.getFailMessageMethod(), _ -> FailMessageResponse.getDefaultInstance());
        add(queues, QueuesGrpc.getChangeMessageVisibilityMethod(),
                _ -> ChangeMessageVisibilityResponse.getDefaultInstance());
        add(queues, QueuesGrpc.getGetQueueArnMethod(), request -> GetQueueArnResponse.newBuilder()
                .setArn(ARN_PREFIX + request.getQueueName().replace(ARN_PREFIX, "")).build());
        queues.addMethod(QueuesGrpc.getSubscribeMethod(), ServerCalls.asyncBidiStreamingCall(OneMessage::new));
        var schedules = ServerServiceDefinition.builder(SchedulesGrpc.SERVICE_NAME);
        add(schedules, SchedulesGrpc.getCreateScheduleMethod(), _ -> CreateScheduleResponse.getDefaultInstance());
        add(schedules, SchedulesGrpc.getUpdateScheduleMethod(), _ -> UpdateScheduleResponse.getDefaultInstance());
        add(schedules, SchedulesGrpc.getDeleteScheduleMethod(), _ -> DeleteScheduleResponse.getDefaultInstance());
        var loopback = NettyServerBuilder.forAddress(new InetSocketAddress("127.0.0.1", 0)).intercept(new Agents());
        server = loopback.addService(queues.build()).addService(schedules.build()).build().start();
        var address = URI.create("https://127.0.0.1:" + server.getPort());
        var patient = new Deadlines(Duration.ofMinutes(1), Duration.ofHours(1));
        client = new Client(new Context(List.of(address), InsecureChannelCredentials.create()), patient);
        connect();
        script.addAll(List.of(steps.split(" ")));
    }

    Client client() {
        return client;
    }

    List<Object> requests() {
        return requests;
    }

    /** Returns the first letter of each request's type. */
    String initials() {
        return String.join("", requests.stream().map(it -> it.getClass().getSimpleName().substring(0, 1)).toList());
    }

    String userAgent() {
        return userAgent;
    }

    @Override
    public void close() {
        client.close();
        server.shutdownNow();
    }

    /** On a busy machine, the first connection can outlast the second that connecting gets. */
    private void connect() {
        while (requests.isEmpty()) {
            try {
                client.queues().listQueues(ListQueuesRequest.getDefaultInstance());
            } catch (BasculeException slow) {
                if (slow.kind() != BasculeException.Kind.UNREACHABLE) {
                    throw slow;
                }
            }
        }
        requests.clear();
    }

    private <Q, A> void add(ServerServiceDefinition.Builder service, MethodDescriptor<Q, A> method, Function<Q, A> to) {
        service.addMethod(method, ServerCalls.asyncUnaryCall((request, responses) -> {
            requests.add(request);
            String step = script.poll();
            if (step == null || "ok".equals(step)) {
                responses.onNext(to.apply(request));
                responses.onCompleted();
            } else {
                responses.onError("lost".equals(step) ? Status.UNAVAILABLE.asException() : refusal(step.split(":")));
            }
        }));
    }

    private static Exception refusal(String[] step) {
        var info = ErrorInfo.newBuilder().setDomain("bascule").setReason(step[0]);
        if (step.length > 1) {
            info.putMetadata("field", step[1]);
        }
        var code = "OPERATION_UNKNOWN".equals(step[0]) ? Status.Code.UNIMPLEMENTED : Status.Code.FAILED_PRECONDITION;
        var status = com.google.rpc.Status.newBuilder().setCode(code.value()).addDetails(Any.pack(info.build()));
        return StatusProto.toStatusException(status.build());
    }

    /** Notes the user agent of each call. */
    private final class Agents implements ServerInterceptor {
        @Override
        public <Q, A> ServerCall.Listener<Q> interceptCall(
                ServerCall<Q, A> call, Metadata headers, ServerCallHandler<Q, A> next) {
            userAgent = headers.get(Metadata.Key.of("user-agent", Metadata.ASCII_STRING_MARSHALLER));
            return next.startCall(call, headers);
        }
    }

    /** Sends one message with the receipt handle {@code h}. It needs no extension, since its timeout is an hour. */
    private record OneMessage(StreamObserver<SubscribeResponse> responses) implements StreamObserver<SubscribeRequest> {
        @Override
        public void onNext(SubscribeRequest request) {
            if (request.hasStart()) {
                var response = SubscribeResponse.newBuilder();
                response.getStateBuilder().setVisibilityTimeout(3_600);
                responses.onNext(response.build());
                response.clear().getMessagesBuilder().addMessagesBuilder().setReceiptHandle("h").setReceiveCount(1);
                responses.onNext(response.build());
            }
        }

        @Override
        public void onError(Throwable cancelled) { }

        @Override
        public void onCompleted() {
            responses.onCompleted();
        }
    }
}
