import java.net.URI;
import java.time.Instant;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import software.amazon.awssdk.protocols.jsoncore.JsonNode;
import software.amazon.awssdk.services.eventbridge.EventBridgeClient;
import software.amazon.awssdk.services.eventbridge.model.PutEventsRequestEntry;
import software.amazon.awssdk.services.eventbridge.model.ResourceNotFoundException;
import software.amazon.awssdk.services.eventbridge.model.Target;
import software.amazon.awssdk.services.sqs.SqsClient;
import software.amazon.awssdk.services.sqs.model.QueueAttributeName;
import software.amazon.awssdk.services.sqs.model.QueueDoesNotExistException;

/** Puts an event, receives it from a queue and deletes it, with the AWS SDK for Java. */
final class RoundTrip {
    private static final String NAME = "sdk-java";
    private static final String CITY = "Z\u00fcrich";
    private static final String TIME = "2026-01-02T03:04:05Z";
    private static final String POLICY = """
            {"Version": "2012-10-17", "Statement": {
              "Effect": "Allow", "Principal": {"Service": "events.amazonaws.com"}, "Action": "sqs:SendMessage",
              "Resource": "%s", "Condition": {"ArnEquals": {"aws:SourceArn": "%s"}}}}""";

    public static void main(String[] args) {
        // The clients take their region and keys from the environment. Without an endpoint they would call AWS.
        String url = Objects.requireNonNull(System.getenv("AWS_ENDPOINT_URL"), "AWS_ENDPOINT_URL is not set");
        var endpoint = URI.create(url);
        try (var events = EventBridgeClient.builder().endpointOverride(endpoint).build();
                var sqs = SqsClient.builder().endpointOverride(endpoint).build()) {
            String queue = sqs.createQueue(it -> it.queueName(NAME)).queueUrl();
            expect(endpoint.getAuthority(), URI.create(queue).getAuthority());
            route(events, sqs, queue);
            putAndReceive(events, sqs, queue);

            events.removeTargets(it -> it.rule(NAME).ids("queue"));
            events.deleteRule(it -> it.name(NAME));
            sqs.deleteQueue(it -> it.queueUrl(queue));
            expectFailure(ResourceNotFoundException.class, () -> events.describeRule(it -> it.name(NAME)));
            expectFailure(QueueDoesNotExistException.class, () -> sqs.getQueueUrl(it -> it.queueName(NAME)));
        }
        System.out.println("Java SDK: put, receive and delete passed");
    }

    private static void route(EventBridgeClient events, SqsClient sqs, String queue) {
        var attributes = sqs.getQueueAttributes(it -> it.queueUrl(queue).attributeNames(QueueAttributeName.QUEUE_ARN));
        String queueArn = attributes.attributes().get(QueueAttributeName.QUEUE_ARN);
        String ruleArn = events.putRule(it -> it.name(NAME).eventPattern("{\"source\": [\"" + NAME + "\"]}")).ruleArn();
        var policy = Map.of(QueueAttributeName.POLICY, POLICY.formatted(queueArn, ruleArn));
        sqs.setQueueAttributes(it -> it.queueUrl(queue).attributes(policy));
        var target = Target.builder().id("queue").arn(queueArn).build();
        expect(0, events.putTargets(it -> it.rule(NAME).targets(target)).failedEntryCount());
    }

    private static void putAndReceive(EventBridgeClient events, SqsClient sqs, String queue) {
        String detail = "{\"city\": \"" + CITY + "\"}";
        var entry = PutEventsRequestEntry.builder().source(NAME).detailType("Order").detail(detail);
        var put = events.putEvents(it -> it.entries(entry.time(Instant.parse(TIME)).build()));
        expect(0, put.failedEntryCount());

        Map<String, JsonNode> event = JsonNode.parser().parse(receiveAndDelete(sqs, queue)).asObject();
        expect(put.entries().get(0).eventId(), event.get("id").asString());
        expect(TIME, event.get("time").asString());
        expect(CITY, event.get("detail").asObject().get("city").asString());
        sqs.sendMessage(it -> it.queueUrl(queue).messageBody(CITY));
        expect(CITY, receiveAndDelete(sqs, queue));
        expect(List.of(), sqs.receiveMessage(it -> it.queueUrl(queue).waitTimeSeconds(2)).messages());
    }

    /** The client verifies the MD5 digest of each message that it sends or receives. */
    private static String receiveAndDelete(SqsClient sqs, String queue) {
        var messages = sqs.receiveMessage(it -> it.queueUrl(queue).waitTimeSeconds(20).visibilityTimeout(1)).messages();
        expect(1, messages.size());
        sqs.deleteMessage(it -> it.queueUrl(queue).receiptHandle(messages.get(0).receiptHandle()));
        return messages.get(0).body();
    }

    private static void expect(Object expected, Object found) {
        if (!expected.equals(found)) {
            throw new AssertionError("expected " + expected + ", but found " + found);
        }
    }

    private static void expectFailure(Class<? extends RuntimeException> expected, Runnable call) {
        try {
            call.run();
        } catch (RuntimeException failure) {
            expect(expected, failure.getClass());
            return;
        }
        throw new AssertionError("expected " + expected + ", but the call succeeded");
    }
}
