package bascule.client;

import java.time.Instant;
import java.util.Arrays;
import java.util.List;
import java.util.Objects;
import java.util.Optional;

/**
 * The optional fields of an event. An empty string leaves a field unset.
 *
 * @param bus the name or ARN of the bus
 * @param time when the event happened
 * @param resources what the event is about, mostly ARNs
 * @param orderingKey ordered targets get the events with this key in order
 * @param clientToken the bus stores events with this token only once within its deduplication window
 */
public record PutOptions(
        String bus, Optional<Instant> time, List<String> resources, String orderingKey, String clientToken) {
    /** The default bus, and the time at which the server accepts the event. */
    public static final PutOptions DEFAULT = new PutOptions("", Optional.empty(), List.of(), "", "");

    /** Copies the resources, and refuses null. */
    public PutOptions {
        Objects.requireNonNull(bus, "bus is null");
        Objects.requireNonNull(time, "time is null");
        Objects.requireNonNull(orderingKey, "orderingKey is null");
        Objects.requireNonNull(clientToken, "clientToken is null");
        resources = resources.stream().map(it -> Objects.requireNonNull(it, "a resource is null")).toList();
    }

    /** Returns these options with another bus. */
    public PutOptions withBus(String nameOrArn) {
        return new PutOptions(nameOrArn, time, resources, orderingKey, clientToken);
    }

    /** Returns these options with another time. */
    public PutOptions withTime(Instant at) {
        Objects.requireNonNull(at, "time is null");
        return new PutOptions(bus, Optional.of(at), resources, orderingKey, clientToken);
    }

    /** Returns these options with other resources. */
    public PutOptions withResources(String... arns) {
        return new PutOptions(bus, time, Arrays.asList(arns), orderingKey, clientToken);
    }

    /** Returns these options with another ordering key. */
    public PutOptions withOrderingKey(String key) {
        return new PutOptions(bus, time, resources, key, clientToken);
    }

    /** Returns these options with another client token. */
    public PutOptions withClientToken(String token) {
        return new PutOptions(bus, time, resources, orderingKey, token);
    }
}
