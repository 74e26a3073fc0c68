package bascule.client;

import bascule.v1.QueuesGrpc;
import bascule.v1.QueuesOuterClass.ChangeMessageVisibilityRequest;
import bascule.v1.QueuesOuterClass.DeleteMessageRequest;
import bascule.v1.QueuesOuterClass.DeleteMessageResponse;
import bascule.v1.QueuesOuterClass.DeleteMessageResult;
import bascule.v1.QueuesOuterClass.FailMessageRequest;
import bascule.v1.QueuesOuterClass.QueueMessage;
import io.grpc.Status;
import java.lang.System.Logger.Level;
import java.util.concurrent.atomic.AtomicBoolean;

/**
 * Deletes received messages, changes their visibility and reports their failures. A receipt handle is valid on every
 * node. All queues of a client share {@code warnedOfOldServer}.
 */
record Receipts(Pool pool, String queueName, AtomicBoolean warnedOfOldServer) {
    void delete(String receiptHandle) throws InterruptedException {
        var request = DeleteMessageRequest.newBuilder().setQueueName(queueName).addReceiptHandles(receiptHandle);
        pool.hurry(RetryPolicy.FREELY, Pool.Until.DEADLINE, attempt -> {
            DeleteMessageResponse response = attempt.unary(QueuesGrpc.getDeleteMessageMethod(), request.build());
            if (response.getResultsCount() == 0) {
                throw BasculeException.refused("OUTCOME_UNKNOWN", "the response has no result for the receipt handle");
            }
            DeleteMessageResult result = response.getResults(0);
            if (!result.getErrorCode().isEmpty()) {
                throw BasculeException.refused(result.getErrorCode(), result.getErrorMessage());
            }
            return result;
        });
    }

    void change(String receiptHandle, int seconds, boolean unread) throws InterruptedException {
        var request = ChangeMessageVisibilityRequest.newBuilder()
                .setQueueName(queueName)
                .setReceiptHandle(receiptHandle)
                .setVisibilityTimeout(seconds)
                .setUnread(unread)
                .build();
        Attempt.Action<?> send = attempt -> attempt.unary(QueuesGrpc.getChangeMessageVisibilityMethod(), request);
        if (unread) {
            // The next consumer of an unread message gets the same receipt, so a repeat could take the message from it.
            pool.run(RetryPolicy.IF_REFUSED, Pool.Until.DEADLINE, send);
        } else {
            pool.hurry(RetryPolicy.FREELY, Pool.Until.DEADLINE, send);
        }
    }

    /** A repeat is harmless, because the handle is stale once the message has moved or come again. */
    void fail(QueueMessage message, FailureReport report) throws InterruptedException {
        var request = FailMessageRequest.newBuilder()
                .setQueueName(queueName)
                .setReceiptHandle(message.getReceiptHandle())
                .setError(report.error())
                .setGiveUp(report.kind() == FailureReport.Kind.GIVE_UP);
        report.delaySeconds().ifPresent(request::setRetryDelaySeconds);
        try {
            var response = pool.hurry(RetryPolicy.FREELY, Pool.Until.DEADLINE,
                    attempt -> attempt.unary(QueuesGrpc.getFailMessageMethod(), request.build()));
            for (var warning : response.getWarningsList()) {
                Background.LOG.log(Level.WARNING, nameOf(message) + ": " + warning.getWarningMessage());
            }
        } catch (BasculeException failure) {
            if (failure.code() != Status.Code.UNIMPLEMENTED) {
                throw failure;
            }
            // The next failure is offered again, since the server may be upgraded while this client runs.
            if (!warnedOfOldServer.getAndSet(true)) {
                Background.LOG.log(Level.WARNING, "the server has no FailMessage, so errors are not recorded and"
                        + " giving up is not possible; upgrade it to 0.5.0");
            }
            if (report.delaySeconds().isPresent()) {
                change(message.getReceiptHandle(), report.delaySeconds().getAsInt(), false);
            }
        }
    }

    /** What the log calls a message. */
    String nameOf(QueueMessage message) {
        return "message " + message.getMessageId() + " of " + queueName;
    }
}
