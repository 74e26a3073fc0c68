// Runs one Apache Kafka broker in the current folder, until standard input closes.
//
// The argument is the address that its SASL_PLAINTEXT listener advertises. If the file identity.pem holds a key and a
// certificate, it also listens with SSL and SASL_SSL, and demands certificate.pem from clients.
// It prints its ports, and then answers each command with one line of JSON: accept, throttle, refuse, arrivals, or a JSON
// object for `Application`. In a folder that it has used before, it starts with the same ports and data.

import com.fasterxml.jackson.databind.*;
import java.io.*;
import java.net.*;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import java.util.stream.IntStream;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.clients.producer.internals.BuiltInPartitioner;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.acl.*;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.resource.*;
import org.apache.kafka.common.serialization.*;

public class KafkaPeer {
    static final String TOPIC = "events", SIZE = "max.message.bytes", USUAL_SIZE = "100000";
    static final int PARTITIONS = 7;

    public static void main(String[] arguments) {
        try {
            run(arguments[0]);
        } catch (Throwable error) {
            error.printStackTrace();
        }
        Runtime.getRuntime().halt(0);
    }

    static void run(String front) throws Exception {
        var out = new PrintStream(new FileOutputStream(FileDescriptor.out), true, StandardCharsets.UTF_8);
        System.setOut(System.err);
        var json = new ObjectMapper();
        var portsFile = new File("ports.json");
        var isNew = !portsFile.exists();
        if (isNew) json.writeValue(portsFile, configure(front));
        var ports = json.readTree(portsFile);
        startBroker("server.properties");
        Map<String, Object> client = Map.of("bootstrap.servers", "127.0.0.1:" + ports.get("ADMIN"));
        var admin = Admin.create(client);
        var topic = new NewTopic(TOPIC, PARTITIONS, (short) 1).configs(Map.of(SIZE, USUAL_SIZE));
        if (isNew) admin.createTopics(List.of(topic)).all().get();
        var consumer = new KafkaConsumer<>(client, new StringDeserializer(), new StringDeserializer());
        // This returns once every partition has a leader.
        arrivals(consumer);
        var application = new Application(admin, client);
        out.println(json.writeValueAsString(ports));
        var in = new BufferedReader(new InputStreamReader(System.in));
        for (String command; (command = in.readLine()) != null; ) {
            var answer = command.startsWith("{") ? application.run(json.readTree(command))
                : command.equals("arrivals") ? arrivals(consumer) : behave(admin, command);
            out.println(json.writeValueAsString(answer));
        }
    }

    static Map<String, Integer> configure(String front) throws Exception {
        var settings = new Properties();
        settings.load(new StringReader("""
            process.roles=broker,controller
            node.id=1
            log.dirs=data
            controller.listener.names=CONTROLLER
            inter.broker.listener.name=ADMIN
            listener.security.protocol.map=CONTROLLER:PLAINTEXT,ADMIN:PLAINTEXT,FRONT:SASL_PLAINTEXT,SSL:SSL,SASL_SSL:SASL_SSL
            sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER
            authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
            allow.everyone.if.no.acl.found=true
            super.users=User:ANONYMOUS
            log.cleaner.dedupe.buffer.size=2097152
            log.index.size.max.bytes=65536
            num.network.threads=1
            num.io.threads=2
            offsets.topic.replication.factor=1
            offsets.topic.num.partitions=1
            transaction.state.log.replication.factor=1
            transaction.state.log.min.isr=1
            transaction.state.log.num.partitions=1
            group.initial.rebalance.delay.ms=0
            """));
        var listeners = new ArrayList<>(List.of("CONTROLLER", "ADMIN", "FRONT"));
        if (new File("identity.pem").exists()) {
            listeners.addAll(List.of("SSL", "SASL_SSL"));
            settings.putAll(Map.of(
                "ssl.keystore.type", "PEM", "ssl.keystore.location", "identity.pem",
                "ssl.truststore.type", "PEM", "ssl.truststore.location", "certificate.pem",
                "ssl.client.auth", "required", "listener.name.sasl_ssl.ssl.client.auth", "required"));
        }
        var modules = Map.of(
            "plain", "plain.PlainLoginModule required user_app=\"secret\";",
            "scram-sha-256", "scram.ScramLoginModule required;",
            "scram-sha-512", "scram.ScramLoginModule required;",
            "oauthbearer", "oauthbearer.OAuthBearerLoginModule required;");
        for (var listener : List.of("front", "sasl_ssl")) {
            modules.forEach((mechanism, module) -> settings.put(
                "listener.name." + listener + "." + mechanism + ".sasl.jaas.config",
                "org.apache.kafka.common.security." + module));
        }
        var ports = new TreeMap<String, Integer>();
        var reserved = new ArrayList<ServerSocket>();
        var bound = new StringJoiner(",");
        var advertised = new StringJoiner(",");
        for (var name : listeners) {
            var socket = new ServerSocket(0, 1, InetAddress.getByName("127.0.0.1"));
            reserved.add(socket);
            ports.put(name, socket.getLocalPort());
            var address = "127.0.0.1:" + socket.getLocalPort();
            bound.add(name + "://" + address);
            advertised.add(name + "://" + (name.equals("FRONT") ? front : address));
        }
        settings.putAll(Map.of(
            "listeners", bound.toString(), "advertised.listeners", advertised.toString(),
            "controller.quorum.voters", "1@127.0.0.1:" + ports.get("CONTROLLER")));
        format(settings, "server.properties");
        for (var socket : reserved) socket.close();
        return ports;
    }

    static void format(Properties settings, String name) throws Exception {
        try (var file = new FileWriter(name)) {
            settings.store(file, null);
        }
        kafka.tools.StorageTool.execute(new String[] {
            "format", "--cluster-id", "AAAAAAAAQACAAAAAAAAAAQ", "--config", name,
            "--add-scram", "SCRAM-SHA-256=[name=app,password=secret]",
            "--add-scram", "SCRAM-SHA-512=[name=app,password=secret,iterations=8192]"}, System.err);
    }

    static Properties load(String name) throws Exception {
        var settings = new Properties();
        try (var file = new FileReader(name)) {
            settings.load(file);
        }
        return settings;
    }

    static void startBroker(String name) throws Exception {
        var settings = kafka.server.KafkaConfig.fromProps(load(name), false);
        new kafka.server.KafkaRaftServer(settings, org.apache.kafka.common.utils.Time.SYSTEM).startup();
    }

    // A quota would still store the records, so `throttle` denies writing, which producers also retry.
    static boolean behave(Admin admin, String command) throws Exception {
        var isDenied = command.equals("throttle");
        var topic = new ResourcePattern(ResourceType.TOPIC, TOPIC, PatternType.LITERAL);
        var allow = new AclBinding(topic, new AccessControlEntry("User:*", "*", AclOperation.ALL, AclPermissionType.ALLOW));
        var deny = new AclBinding(topic, new AccessControlEntry("User:app", "*", AclOperation.WRITE, AclPermissionType.DENY));
        if (isDenied) admin.createAcls(List.of(allow, deny)).all().get();
        else admin.deleteAcls(List.of(deny.toFilter())).all().get();
        await(() -> admin.describeAcls(deny.toFilter()).values().get().isEmpty() != isDenied);

        var size = command.equals("refuse") ? "1" : USUAL_SIZE;
        var resource = new ConfigResource(ConfigResource.Type.TOPIC, TOPIC);
        var change = new AlterConfigOp(new ConfigEntry(SIZE, size), AlterConfigOp.OpType.SET);
        admin.incrementalAlterConfigs(Map.of(resource, List.of(change))).all().get();
        await(() -> admin.describeConfigs(List.of(resource)).all().get().get(resource).get(SIZE).value().equals(size));
        return true;
    }

    static void await(Callable<Boolean> condition) throws Exception {
        while (!condition.call()) Thread.sleep(20);
    }

    static List<Map<String, Object>> arrivals(KafkaConsumer<String, String> consumer) {
        var partitions = new ArrayList<TopicPartition>();
        for (int index = 0; index < PARTITIONS; index++) partitions.add(new TopicPartition(TOPIC, index));
        consumer.assign(partitions);
        consumer.seekToBeginning(partitions);
        long count = consumer.endOffsets(partitions).values().stream().mapToLong(end -> end).sum();
        var found = new ArrayList<Map<String, Object>>();
        while (found.size() < count) {
            for (var record : consumer.poll(Duration.ofMillis(100))) {
                var key = record.key().getBytes(StandardCharsets.UTF_8);
                var id = record.headers().lastHeader("bascule-delivery-id").value();
                found.add(Map.of(
                    "key", record.key(), "body", record.value(), "id", new String(id, StandardCharsets.UTF_8),
                    "partition", record.partition(), "java_partition", BuiltInPartitioner.partitionForKey(key, PARTITIONS)));
            }
        }
        return found;
    }

    /** What the producers and the operator of a pipe's topic do. `Command` in the harness describes each command. */
    static class Application {
        final Admin admin;
        final Map<String, Object> client;
        final Map<String, KafkaProducer<String, String>> producers = new HashMap<>();
        KafkaConsumer<String, String> member;

        Application(Admin admin, Map<String, Object> client) {
            this.admin = admin;
            this.client = client;
        }

        Object run(JsonNode command) throws Exception {
            String topic = command.path("topic").asText(), group = command.path("group").asText();
            var partition = new TopicPartition(topic, command.path("partition").asInt());
            var offset = command.path("offset").asLong();
            switch (command.get("do").asText()) {
                case "create" -> {
                    var leaders = new HashMap<Integer, List<Integer>>();
                    for (var leader : command.get("leaders")) leaders.put(leaders.size(), List.of(leader.asInt()));
                    admin.createTopics(List.of(new NewTopic(topic, leaders).configs(Map.of(SIZE, "40000000")))).all().get();
                    awaitLeaders(topic, leaders.size());
                }
                case "grow" -> {
                    var count = command.get("partitions").asInt();
                    admin.createPartitions(Map.of(topic, NewPartitions.increaseTo(count))).all().get();
                    awaitLeaders(topic, count);
                }
                case "move" -> {
                    var replicas = new NewPartitionReassignment(List.of(command.get("leader").asInt()));
                    admin.alterPartitionReassignments(Map.of(partition, Optional.of(replicas))).all().get();
                    await(() -> admin.listPartitionReassignments().reassignments().get().isEmpty());
                }
                case "send" -> send(topic, command);
                case "end" -> {
                    try (var producer = producers.remove(command.get("transaction").asText())) {
                        if (command.get("commits").asBoolean()) producer.commitTransaction();
                        else producer.abortTransaction();
                    }
                    // A broker that is killed before it has written the markers can leave the transaction open forever.
                    var id = command.get("transaction").asText();
                    var ended = Set.of(TransactionState.COMPLETE_COMMIT, TransactionState.COMPLETE_ABORT);
                    await(() -> ended.contains(admin.describeTransactions(List.of(id)).description(id).get().state()));
                }
                case "delete_before" -> admin.deleteRecords(Map.of(partition, RecordsToDelete.beforeOffset(offset))).all().get();
                case "reset" -> admin.alterConsumerGroupOffsets(group, Map.of(partition, new OffsetAndMetadata(offset))).all().get();
                case "join" -> join(topic, group);
                case "allow" -> allow(topic, group);
                case "add_broker" -> {
                    return addBroker(command.get("front").asText());
                }
                case "lag" -> {
                    return lag(topic, group);
                }
                case "count" -> {
                    return count(topic);
                }
                default -> throw new IllegalArgumentException(command.toString());
            }
            return 0;
        }

        Map<TopicPartition, ListOffsetsResult.ListOffsetsResultInfo> ends(String topic, int count) throws Exception {
            var wanted = new HashMap<TopicPartition, OffsetSpec>();
            IntStream.range(0, count).forEach(index -> wanted.put(new TopicPartition(topic, index), OffsetSpec.latest()));
            return admin.listOffsets(wanted).all().get();
        }

        void awaitLeaders(String topic, int count) throws Exception {
            await(() -> {
                try {
                    return ends(topic, count).size() == count;
                } catch (ExecutionException unknown) {
                    return false;
                }
            });
        }

        // A partition without a committed offset counts as 1.
        long lag(String topic, String group) throws Exception {
            var count = admin.describeTopics(List.of(topic)).allTopicNames().get().get(topic).partitions().size();
            var committed = admin.listConsumerGroupOffsets(group).partitionsToOffsetAndMetadata().get();
            return ends(topic, count).entrySet().stream().mapToLong(end -> {
                var position = committed.get(end.getKey());
                return position == null ? 1 : Math.abs(end.getValue().offset() - position.offset());
            }).sum();
        }

        long count(String topic) {
            var settings = new HashMap<>(client);
            settings.put("isolation.level", "read_committed");
            try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
                var partitions = consumer.partitionsFor(topic).stream().map(it -> new TopicPartition(topic, it.partition())).toList();
                consumer.assign(partitions);
                consumer.seekToBeginning(partitions);
                var ends = consumer.endOffsets(partitions);
                long count = 0;
                while (partitions.stream().anyMatch(it -> consumer.position(it) < ends.get(it))) {
                    count += consumer.poll(Duration.ofMillis(100)).count();
                }
                return count;
            }
        }

        void send(String topic, JsonNode command) throws Exception {
            String codec = command.get("codec").asText(), transaction = command.get("transaction").asText();
            var producer = producers.computeIfAbsent(transaction.isEmpty() ? codec : transaction, _ -> {
                var settings = new HashMap<>(client);
                settings.putAll(Map.of(
                    "compression.type", codec, "linger.ms", 1000, "batch.size", 90_000, "metadata.max.age.ms", 500,
                    "max.request.size", 50_000_000, "buffer.memory", 60_000_000));
                if (!transaction.isEmpty()) settings.put("transactional.id", transaction);
                var created = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
                if (!transaction.isEmpty()) {
                    created.initTransactions();
                    created.beginTransaction();
                }
                return created;
            });
            var sent = new ArrayList<Future<RecordMetadata>>();
            for (var given : command.get("records")) {
                var value = given.get("value").textValue();
                var record = new ProducerRecord<>(
                    topic, given.get("partition").isNull() ? null : given.get("partition").asInt(), given.get("key").textValue(),
                    value == null ? null : value + " ".repeat(given.get("padding").asInt()));
                for (var header : given.get("headers")) {
                    record.headers().add(header.get(0).asText(), header.get(1).asText().getBytes(StandardCharsets.UTF_8));
                }
                sent.add(producer.send(record));
            }
            producer.flush();
            for (var each : sent) each.get();
        }

        void join(String topic, String group) throws Exception {
            var settings = new HashMap<>(client);
            settings.putAll(Map.of("group.id", group, "enable.auto.commit", false));
            member = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
            member.subscribe(List.of(topic));
            while (member.assignment().isEmpty()) member.poll(Duration.ofMillis(50));
        }

        // A resource that has any ACL is closed to all that no ACL allows.
        void allow(String topic, String group) throws Exception {
            for (var type : List.of(ResourceType.TOPIC, ResourceType.GROUP)) {
                var resource = new ResourcePattern(type, "*", PatternType.LITERAL);
                var name = type == ResourceType.TOPIC ? topic : group;
                var bindings = new ArrayList<>(List.of(
                    new AclBinding(resource, new AccessControlEntry("User:other", "*", AclOperation.READ, AclPermissionType.ALLOW))));
                if (!name.isEmpty()) {
                    bindings.add(new AclBinding(
                        new ResourcePattern(type, name, PatternType.LITERAL),
                        new AccessControlEntry("User:app", "*", AclOperation.READ, AclPermissionType.ALLOW)));
                }
                admin.createAcls(bindings).all().get();
                await(() -> admin.describeAcls(AclBindingFilter.ANY).values().get().containsAll(bindings));
            }
        }

        // The first broker stays the controller and the coordinator of all groups.
        int addBroker(String front) throws Exception {
            admin.listConsumerGroupOffsets("first").partitionsToOffsetAndMetadata().get();
            int adminPort, frontPort;
            var loopback = InetAddress.getByName("127.0.0.1");
            try (var one = new ServerSocket(0, 1, loopback); var other = new ServerSocket(0, 1, loopback)) {
                adminPort = one.getLocalPort();
                frontPort = other.getLocalPort();
            }
            var settings = load("server.properties");
            var listeners = "ADMIN://127.0.0.1:" + adminPort + ",FRONT://";
            settings.putAll(Map.of(
                "process.roles", "broker", "node.id", "2", "log.dirs", "data-2",
                "listeners", listeners + "127.0.0.1:" + frontPort, "advertised.listeners", listeners + front));
            format(settings, "second.properties");
            startBroker("second.properties");
            await(() -> admin.describeCluster().nodes().get().size() == 2);
            return frontPort;
        }
    }
}
