import bascule.client.Backoff;
import bascule.client.BasculeException;
import bascule.client.Client;
import bascule.client.ConsumeOptions;
import bascule.client.Context;
import bascule.client.Deadlines;
import bascule.client.GiveUpException;
import bascule.client.Message;
import bascule.client.Repeat;
import bascule.client.RetryAfterException;
import bascule.client.SubscribeOptions;
import bascule.client.Subscription;
import bascule.v1.EventsOuterClass.PutEventsRequest;
import bascule.v1.QueuesGrpc;
import bascule.v1.QueuesOuterClass.DescribeQueueRequest;
import bascule.v1.QueuesOuterClass.QueueMessage;
import com.google.gson.Gson;
import com.google.gson.GsonBuilder;
import com.google.gson.JsonElement;
import com.google.gson.JsonNull;
import com.google.gson.JsonObject;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.nio.file.Path;
import java.time.Duration;
import java.time.Instant;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.OptionalInt;
import java.util.concurrent.CopyOnWriteArrayList;

/** Lets the conformance suite use the installed package, through lines of JSON. See clients/conformance/README.md. */
final class Driver {
    // Gson is a dependency of gRPC.
    private static final Gson JSON = new GsonBuilder().serializeNulls().create();

    private final Client client;
    private final List<Object> handled = new CopyOnWriteArrayList<>();
    private final Map<String, Message> received = new HashMap<>();
    private Subscription subscription;
    private Thread worker;
    private Object consumed;

    private Driver(Client client) {
        this.client = client;
    }

    public static void main(String[] args) throws IOException, InterruptedException {
        var input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        var output = new PrintStream(System.out, true, StandardCharsets.UTF_8);
        var attempt = Duration.ofMillis(Long.parseLong(args[1]));
        var call = Duration.ofMillis(Long.parseLong(args[2]));
        try (var client = new Client(Context.load(Path.of(args[0])), new Deadlines(attempt, call))) {
            var driver = new Driver(client);
            output.println("{}");
            for (String line = input.readLine(); line != null; line = input.readLine()) {
                output.println(JSON.toJson(driver.answer(JSON.fromJson(line, JsonObject.class))));
            }
        } catch (BasculeException error) {
            output.println(JSON.toJson(failure(error)));
            System.exit(1);
        }
    }

    private Object answer(JsonObject request) throws InterruptedException {
        String op = request.get("op").getAsString();
        try {
            return switch (op) {
                case "put" -> put(request);
                case "describe_queue" -> describeQueue(request);
                case "subscribe" -> subscribe(request);
                case "receive" -> receive(request);
                case "ack", "nack", "extend", "retry_after", "give_up" -> settle(op, request);
                case "close" -> close();
                case "consume" -> startWorker(request);
                case "handled" -> Map.of("messages", handled);
                case "stop", "join" -> joinWorker("stop".equals(op));
                case "remind" -> remind(request);
                case "cancel_reminder" ->
                    Map.of("existed", client.cancelReminder(text(request, "queue"), text(request, "name")));
                default -> throw new IllegalArgumentException("the driver has no operation " + op);
            };
        } catch (BasculeException error) {
            return failure(error);
        }
    }

    private static String text(JsonObject request, String field) {
        return request.get(field).getAsString();
    }

    private static Duration duration(JsonObject request, String field) {
        return Duration.ofMillis(request.get(field).getAsLong());
    }

    private Object remind(JsonObject request) throws InterruptedException {
        String queue = text(request, "queue");
        String name = text(request, "name");
        if (request.get("at_ms").isJsonNull()) {
            client.remind(queue, name, duration(request, "delay_ms"), text(request, "body"));
        } else {
            client.remind(queue, name, Instant.ofEpochMilli(request.get("at_ms").getAsLong()), text(request, "body"));
        }
        return Map.of();
    }

    private Object put(JsonObject request) throws InterruptedException {
        var put = PutEventsRequest.newBuilder();
        for (JsonElement element : request.getAsJsonArray("entries")) {
            JsonObject entry = element.getAsJsonObject();
            put.addEntriesBuilder()
                    .setSource(entry.get("source").getAsString())
                    .setDetailType(entry.get("detail_type").getAsString())
                    .setDetail(entry.get("detail").getAsString())
                    .setEventBusName(entry.get("event_bus_name").getAsString());
        }
        var response = client.putEvents(put.build());
        var entries = response.getEntriesList().stream().map(it -> Map.of(
                "event_id", it.getEventId(), "error_code", it.getErrorCode(), "error_message", it.getErrorMessage()));
        return Map.of("failed_entry_count", response.getFailedEntryCount(), "entries", entries.toList());
    }

    private Object describeQueue(JsonObject request) throws InterruptedException {
        var describe = DescribeQueueRequest.newBuilder().setQueueName(request.get("queue").getAsString()).build();
        var response = client.call(QueuesGrpc.getDescribeQueueMethod(), describe, Repeat.FREELY);
        return Map.of("arn", response.getQueue().getArn());
    }

    private Object subscribe(JsonObject request) throws InterruptedException {
        close();
        JsonElement seconds = request.get("visibility_timeout");
        var visibilityTimeout = seconds.isJsonNull() ? OptionalInt.empty() : OptionalInt.of(seconds.getAsInt());
        var options = new SubscribeOptions(request.get("credits").getAsInt(), visibilityTimeout);
        subscription = client.subscribe(request.get("queue").getAsString(), options);
        return Map.of();
    }

    private Object receive(JsonObject request) throws InterruptedException {
        var message = subscription.next(duration(request, "wait_ms"));
        message.ifPresent(it -> received.put(it.proto().getReceiptHandle(), it));
        return Map.of("message", message.map(it -> fields(it.proto())).orElse(JsonNull.INSTANCE));
    }

    private static Object fields(QueueMessage it) {
        return Map.of(
                "body", it.getBody(), "receipt_handle", it.getReceiptHandle(), "receive_count", it.getReceiveCount(),
                "event_id", it.getEventId(), "last_error", it.getLastError());
    }

    private Object startWorker(JsonObject request) {
        handled.clear();
        worker = new Thread(() -> consumed = consume(request));
        worker.start();
        return Map.of();
    }

    private Object joinWorker(boolean stop) throws InterruptedException {
        if (stop) {
            worker.interrupt();
        }
        worker.join();
        return consumed;
    }

    private Object consume(JsonObject request) {
        var extension = Duration.ofMillis(request.get("max_extension_ms").getAsLong());
        var drain = Duration.ofMillis(request.get("drain_ms").getAsLong());
        var options = new ConsumeOptions(request.get("concurrency").getAsInt(), OptionalInt.empty(), extension, drain);
        if (request.get("backoff") instanceof JsonObject backoff) {
            options = options.withBackoff(new Backoff(duration(backoff, "initial_ms"), duration(backoff, "max_ms")));
        }
        try {
            client.consume(request.get("queue").getAsString(), message -> {
                handled.add(fields(message));
                Thread.sleep(request.get("handler_ms").getAsLong());
                if (message.getReceiveCount() == 1) {
                    failIfAsked(message.getBody());
                }
            }, options);
            return Map.of();
        } catch (InterruptedException stopped) {
            return Map.of();
        } catch (BasculeException error) {
            return failure(error);
        }
    }

    private static void failIfAsked(String body) throws IOException {
        switch (body) {
            case "fail" -> throw new IOException("the message asked for a failure");
            case "fail long" -> throw new IOException("😀".repeat(2_000));
            case "give up" -> throw new GiveUpException("the message asked to give up");
            default -> {
                if (body.matches("retry [0-9]+")) {
                    var delay = Duration.ofMillis(Long.parseLong(body.substring("retry ".length())));
                    throw new RetryAfterException(delay, "the message asked for a retry");
                }
            }
        }
    }

    private Object settle(String op, JsonObject request) throws InterruptedException {
        String handle = request.get("receipt_handle").getAsString();
        try {
            switch (op) {
                case "nack" -> subscription.nack(handle, request.get("seconds").getAsInt());
                case "extend" -> subscription.extend(handle, request.get("seconds").getAsInt());
                case "retry_after" ->
                    received.get(handle).retryAfter(duration(request, "delay_ms"), text(request, "reason"));
                case "give_up" -> received.get(handle).giveUp(text(request, "reason"));
                default -> subscription.ack(handle);
            }
            return Map.of("error_code", "");
        } catch (BasculeException error) {
            return error.reason().startsWith("RECEIPT_HANDLE_") ? Map.of("error_code", error.reason()) : failure(error);
        }
    }

    private Object close() {
        if (subscription != null) {
            subscription.close();
        }
        return Map.of();
    }

    private static Object failure(BasculeException error) {
        return Map.of("error", Map.of(
                "kind", error.kind().name().toLowerCase(Locale.ROOT),
                "reason", error.reason(),
                "message", error.getMessage(),
                "outcome_unknown", error.outcomeUnknown()));
    }
}
