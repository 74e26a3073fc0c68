package bascule.client;

import com.google.protobuf.MessageOrBuilder;
import java.util.Set;
import java.util.regex.Pattern;

/** Chooses an operation's retry rule from its name and its request. */
final class SafeRepeat {
    /** A repeat of these could succeed without the secret that the first response had. */
    static final Set<String> RETURN_SECRET_ONCE = Set.of(
            "CreateAccessKey", "CreateJoinToken", "CreateWebhookSource", "IssueRegionLinkToken");
    /** A request id does not make these safe to repeat. A test compares them with the comments in proto/. */
    private static final Set<String> UNPROTECTED = Set.of(
            "AddQueuePermission", "CancelMessageMoveTask", "ChangeMessageVisibility", "DeleteMessage", "FailMessage",
            "ImportFindings", "PurgeDeadLetters", "PurgeQueue", "PutEvents", "PutLogEvents", "PutPartnerEvents",
            "RedriveDeadLetterQueue", "RedriveDeadLetters", "RemoveQueuePermission", "ResendEvent", "SendMessage",
            "StartMessageMoveTask", "TestTarget", "UnblockKey");
    private static final Pattern READ =
            Pattern.compile("(Describe|Explain|Filter|Get|List|Lookup|Peek|Read|Search)[A-Z].*");

    private SafeRepeat() { }

    /** Repeats an unknown outcome only for reads, and for changes of configuration that have a request id. */
    static RetryPolicy policy(String operation, MessageOrBuilder request) {
        var type = request.getDescriptorForType();
        var id = type.findFieldByName("request_id");
        boolean freely = id == null
                ? type.findFieldByName("allow_stale") != null || READ.matcher(operation).matches()
                : request.hasField(id) && !UNPROTECTED.contains(operation) && !RETURN_SECRET_ONCE.contains(operation);
        return freely ? RetryPolicy.FREELY : RetryPolicy.IF_REFUSED;
    }
}
