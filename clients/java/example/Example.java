import bascule.client.Client;
import java.time.Duration;
import java.util.Map;

/** Puts an event, then receives a message from a queue and acknowledges it. */
final class Example {
    public static void main(String[] args) throws InterruptedException {
        try (var client = Client.connect(args[0])) {
            client.put("shop", "Order", Map.of("id", 1));
            var message = client.subscribe("orders").next(Duration.ofSeconds(30)).orElseThrow();
            System.out.println(message.body());
            message.ack();
        }
    }
}
