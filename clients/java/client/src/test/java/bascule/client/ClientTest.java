package bascule.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import bascule.v1.EventsGrpc;
import bascule.v1.EventsOuterClass.PutEventsRequest;
import bascule.v1.EventsOuterClass.PutEventsResponse;
import bascule.v1.QueuesGrpc;
import bascule.v1.QueuesOuterClass.ChangeMessageVisibilityRequest;
import bascule.v1.QueuesOuterClass.ChangeMessageVisibilityResponse;
import bascule.v1.QueuesOuterClass.CreateQueueRequest;
import bascule.v1.QueuesOuterClass.CreateQueueResponse;
import bascule.v1.QueuesOuterClass.ListQueuesRequest;
import bascule.v1.QueuesOuterClass.ListQueuesResponse;
import bascule.v1.QueuesOuterClass.QueueMessage;
import io.grpc.InsecureChannelCredentials;
import io.grpc.Metadata;
import io.grpc.Server;
import io.grpc.Status;
import io.grpc.netty.shaded.io.grpc.netty.NettyServerBuilder;
import io.grpc.stub.MetadataUtils;
import io.grpc.stub.StreamObserver;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.net.URI;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.stream.IntStream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

/** Tests whole calls against a scripted server on loopback. */
class ClientTest {
    private static final Deadlines PATIENT = new Deadlines(Duration.ofMinutes(1), Duration.ofHours(1));

    private final List<Object> requests = new CopyOnWriteArrayList<>();
    private Server server;
    private URI address;
    private Client client;

    /** Accepts each entry with its source as the id, unless its detail type is an error code. */
    static PutEventsResponse answer(PutEventsRequest request) {
        var response = PutEventsResponse.newBuilder();
        for (var entry : request.getEntriesList()) {
            if ("ok".equals(entry.getDetailType())) {
                response.addEntriesBuilder().setEventId(entry.getSource());
            } else {
                response.addEntriesBuilder().setErrorCode(entry.getDetailType());
            }
        }
        return response.build();
    }

    private <A> void reply(Object request, StreamObserver<A> responses, A response) {
        requests.add(request);
        responses.onNext(response);
        responses.onCompleted();
    }

    /** Answers puts. */
    private final class Events extends EventsGrpc.EventsImplBase {
        @Override
        public void putEvents(PutEventsRequest request, StreamObserver<PutEventsResponse> responses) {
            reply(request, responses, answer(request));
        }
    }

    /** Loses the reply to CreateQueue. */
    private final class Queues extends QueuesGrpc.QueuesImplBase {
        @Override
        public void listQueues(ListQueuesRequest request, StreamObserver<ListQueuesResponse> responses) {
            reply(request, responses, ListQueuesResponse.getDefaultInstance());
        }

        @Override
        public void changeMessageVisibility(
                ChangeMessageVisibilityRequest request, StreamObserver<ChangeMessageVisibilityResponse> responses) {
            reply(request, responses, ChangeMessageVisibilityResponse.getDefaultInstance());
        }

        @Override
        public void createQueue(CreateQueueRequest request, StreamObserver<CreateQueueResponse> responses) {
            requests.add(request);
            responses.onError(Status.UNAVAILABLE.asException());
        }
    }

    @BeforeEach
    void connect() throws IOException {
        var loopback = NettyServerBuilder.forAddress(new InetSocketAddress("127.0.0.1", 0));
        server = loopback.addService(new Events()).addService(new Queues()).build().start();
        address = URI.create("https://127.0.0.1:" + server.getPort());
        client = new Client(new Context(List.of(address), InsecureChannelCredentials.create()), PATIENT);
        // On a busy machine, the first connection can outlast the second that connecting gets.
        while (requests.isEmpty()) {
            try {
                client.queues().listQueues(ListQueuesRequest.getDefaultInstance());
            } catch (BasculeException slow) {
                assertEquals(BasculeException.Kind.UNREACHABLE, slow.kind());
            }
        }
        requests.clear();
    }

    @AfterEach
    void stop() {
        client.close();
        server.shutdownNow();
    }

    @Test
    void putSendsItsOptions() throws InterruptedException {
        var options = PutOptions.DEFAULT.withBus("b").withTime(Instant.ofEpochSecond(7)).withResources("r");
        assertEquals("s", client.put("s", "ok", Map.of("a", 1), options.withOrderingKey("k").withClientToken("c")));
        var entry = ((PutEventsRequest) requests.get(0)).getEntries(0);
        assertEquals(List.of("{\"a\":1}", "b", 7L, "r", "k", "c"), List.of(
                entry.getDetail(), entry.getEventBusName(), entry.getTime().getSeconds(), entry.getResources(0),
                entry.getOrderingKey(), entry.getClientToken()));
    }

    @ParameterizedTest
    @CsvSource({"ENTRY_INVALID, false", "OUTCOME_UNKNOWN, true"})
    void aRefusedEntryIsAnException(String code, boolean unknown) {
        var failure = assertThrows(BasculeException.class, () -> client.put("s", code, "{}"));
        assertEquals(List.of(code, unknown), List.of(failure.reason(), failure.outcomeUnknown()));
    }

    @ParameterizedTest
    @CsvSource({"'', false", "id, true"})
    void aNamedOperationFollowsItsRule(String id, boolean repeated) {
        var request = CreateQueueRequest.newBuilder().setRequestId(id).build();
        assertTrue(assertThrows(BasculeException.class, () -> client.queues().createQueue(request)).outcomeUnknown());
        assertEquals(repeated, requests.size() > 1);
    }

    @Test
    void metadataIsRefusedAndNotIgnored() {
        var headers = new Metadata();
        headers.put(Metadata.Key.of("authorization", Metadata.ASCII_STRING_MARSHALLER), "Bearer x");
        var queues = client.queues().withInterceptors(MetadataUtils.newAttachHeadersInterceptor(headers));
        assertThrows(IllegalArgumentException.class, () -> queues.listQueues(ListQueuesRequest.getDefaultInstance()));
    }

    @Test
    void aMessageUsesItsHandleAndRoundsUp() throws InterruptedException {
        var pool = new Pool(List.of(new Endpoint(address, InsecureChannelCredentials.create())), PATIENT, () -> { });
        var receipts = new Receipts(pool, "q", new AtomicBoolean());
        var message = new Message(QueueMessage.newBuilder().setReceiptHandle("h").build(), receipts);
        message.extend(Duration.ofMillis(1001));
        message.nack();
        pool.close();
        var change = ChangeMessageVisibilityRequest.newBuilder().setQueueName("q").setReceiptHandle("h");
        assertEquals(List.of(change.clone().setVisibilityTimeout(2).build(), change.build()), requests);
        assertThrows(IllegalArgumentException.class, () -> message.nack(Duration.ofSeconds(-1)));
    }

    @Test
    void closingTheClientSendsAllEventsInOrder() throws InterruptedException {
        var publisher = client.newPublisher(PublisherOptions.DEFAULT.withDelay(Duration.ofHours(1)));
        List<String> names = IntStream.range(0, 25).mapToObj(String::valueOf).toList();
        List<CompletableFuture<String>> results = new ArrayList<>();
        for (String name : names) {
            results.add(publisher.put(name, "ok", "{}", PutOptions.DEFAULT.withOrderingKey("k")));
        }
        client.close();
        assertEquals(names, results.stream().map(result -> result.getNow("none")).toList());
        var entries = requests.stream().flatMap(request -> ((PutEventsRequest) request).getEntriesList().stream());
        assertEquals(names, entries.map(entry -> entry.getSource()).toList());
        assertEquals(3, requests.size());
    }
}
