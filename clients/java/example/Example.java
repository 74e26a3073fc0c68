import bascule.client.Client;
import bascule.client.Context;
import bascule.v1.EventsOuterClass.PutEventsRequest;
import java.nio.file.Path;
import java.time.Duration;

/** Puts an event, then receives a message from a queue and acknowledges it. */
final class Example {
    public static void main(String[] args) throws InterruptedException {
        try (var client = new Client(Context.load(Path.of(args[0])))) {
            var request = PutEventsRequest.newBuilder();
            request.addEntriesBuilder().setSource("shop").setDetailType("Order").setDetail("{\"id\":1}");
            var result = client.putEvents(request.build()).getEntries(0);
            if (!result.getErrorCode().isEmpty()) {
                throw new IllegalStateException(result.getErrorMessage());
            }
            var orders = client.subscribe("orders");
            var message = orders.receive(Duration.ofSeconds(30)).orElseThrow();
            System.out.println(message.getBody());
            orders.ack(message.getReceiptHandle());
        }
    }
}
