package bascule.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import bascule.v1.EventsOuterClass.GetEventRequest;
import bascule.v1.MetricsOuterClass.GetMetricTotalsRequest;
import bascule.v1.QueuesOuterClass.DescribeQueueStatusRequest;
import bascule.v1.QueuesOuterClass.ListQueuesRequest;
import bascule.v1.QueuesOuterClass.PeekMessagesRequest;
import bascule.v1.QueuesOuterClass.ReceiveMessageRequest;
import bascule.v1.WebhookSourcesOuterClass.CreateWebhookSourceRequest;
import com.google.protobuf.MessageOrBuilder;
import java.io.IOException;
import java.lang.reflect.Method;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.regex.MatchResult;
import java.util.regex.Pattern;
import org.junit.jupiter.api.Test;

/** Compares the named operations and their retry rules with the API's definition. */
class ServicesTest {
    /** A unary operation, with the text of its file. */
    private record Operation(String service, String name, String source) {
        Method method() throws NoSuchMethodException {
            Class<?> stub = Client.class.getMethod(lower(service)).getReturnType();
            return Arrays.stream(stub.getMethods()).filter(it -> it.getName().equals(lower(name))).findAny().get();
        }
    }

    private static String lower(String name) {
        return Character.toLowerCase(name.charAt(0)) + name.substring(1);
    }

    private static List<MatchResult> find(String pattern, String text) {
        return Pattern.compile(pattern).matcher(text).results().toList();
    }

    /** Leaves out Receiver, which targets implement. */
    private static List<Operation> operations() throws IOException {
        List<Operation> all = new ArrayList<>();
        for (String folder : List.of("v1", "admin/v1", "iam/v1")) {
            try (var files = Files.list(Path.of("../../../proto/bascule", folder))) {
                for (Path file : files.toList()) {
                    String source = Files.readString(file);
                    for (var service : find("(?sm)^service (?!Receiver )(\\w+) \\{(.*?)^}", source)) {
                        find("rpc (\\w+)\\(\\w+\\)\\s+returns \\(\\w+\\)", service.group(2))
                                .forEach(rpc -> all.add(new Operation(service.group(1), rpc.group(1), source)));
                    }
                }
            }
        }
        assertTrue(all.size() > 300, "found only " + all.size());
        return all;
    }

    @Test
    void everyOperationHasAnAccessor() throws Exception {
        for (Operation operation : operations()) {
            assertEquals(1, operation.method().getParameterCount());
        }
    }

    @Test
    void aRequestIdProtectsOnlyWhereTheApiSaysSo() throws Exception {
        for (Operation operation : operations()) {
            Class<?> type = operation.method().getParameterTypes()[0];
            var request = (com.google.protobuf.Message.Builder) type.getMethod("newBuilder").invoke(null);
            var id = request.getDescriptorForType().findFieldByName("request_id");
            if (id == null) {
                continue;
            }
            String field = "\nmessage " + type.getSimpleName() + " \\{(?s:.*?)((?:  //.*\n)*)  string request_id";
            String comment = find(field, operation.source()).get(0).group(1);
            // Only an id with the prefix "once-" protects StartMessageMoveTask.
            boolean want = comment.matches("(?is)  // (optional )?(idempotency key|makes the call idempotent).*")
                    && !SafeRepeat.RETURN_SECRET_ONCE.contains(operation.name())
                    && !"StartMessageMoveTask".equals(operation.name());
            assertEquals(false, isFree(operation.name(), request), operation.name());
            assertEquals(want, isFree(operation.name(), request.setField(id, "id")), operation.name() + comment);
        }
    }

    @Test
    void aSecretThatIsReturnedOnceIsNotAskedForAgain() {
        assertEquals(false, isFree("CreateWebhookSource", CreateWebhookSourceRequest.newBuilder().setRequestId("id")));
    }

    @Test
    void onlyReadsAreRepeatedWithoutAnId() {
        assertEquals(List.of(true, true, true, true, true, false), List.of(
                isFree("GetEvent", GetEventRequest.getDefaultInstance()),
                isFree("AllowsStale", ListQueuesRequest.getDefaultInstance()),
                isFree("PeekMessages", PeekMessagesRequest.getDefaultInstance()),
                isFree("DescribeQueueStatus", DescribeQueueStatusRequest.getDefaultInstance()),
                isFree("GetMetricTotals", GetMetricTotalsRequest.getDefaultInstance()),
                isFree("ReceiveMessage", ReceiveMessageRequest.getDefaultInstance())));
    }

    private static boolean isFree(String operation, MessageOrBuilder request) {
        return SafeRepeat.policy(operation, request) == RetryPolicy.FREELY;
    }
}
