package bascule.client;

import bascule.v1.QueuesGrpc;
import bascule.v1.QueuesOuterClass.ChangeMessageVisibilityRequest;
import bascule.v1.QueuesOuterClass.DeleteMessageRequest;
import bascule.v1.QueuesOuterClass.DeleteMessageResponse;
import bascule.v1.QueuesOuterClass.DeleteMessageResult;
import bascule.v1.QueuesOuterClass.QueueMessage;
import java.time.Duration;
import java.util.Optional;
import java.util.concurrent.TimeUnit;
import java.util.function.Consumer;

/** The messages of one queue. Receive each, and acknowledge it when it is processed. Threads can share it. */
public final class Subscription implements AutoCloseable {
    private final Pool pool;
    private final String queueName;
    private final MessageFeed feed;
    private final Consumer<Subscription> onClose;

    Subscription(Pool pool, String queueName, MessageFeed feed, Consumer<Subscription> onClose) {
        this.pool = pool;
        this.queueName = queueName;
        this.feed = feed;
        this.onClose = onClose;
    }

    /**
     * Returns the next message, or nothing if none comes in time or the subscription is closed.
     *
     * @throws BasculeException on a final error, such as a deleted queue, once the unread messages are used up
     */
    public Optional<QueueMessage> receive(Duration timeout) throws InterruptedException {
        return feed.receive(TimeUnit.MILLISECONDS.convert(timeout));
    }

    /** Deletes a message. Fails with {@code RECEIPT_HANDLE_STALE} if it has been received again since. */
    public void ack(String receiptHandle) throws InterruptedException {
        var request = DeleteMessageRequest.newBuilder().setQueueName(queueName).addReceiptHandles(receiptHandle);
        settle(attempt -> {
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

    /** Returns a message to the queue, which delivers it again after the delay. */
    public void nack(String receiptHandle, int delaySeconds) throws InterruptedException {
        extend(receiptHandle, delaySeconds);
    }

    /** Keeps a message hidden for this many seconds from now. */
    public void extend(String receiptHandle, int seconds) throws InterruptedException {
        var request = ChangeMessageVisibilityRequest.newBuilder()
                .setQueueName(queueName)
                .setReceiptHandle(receiptHandle)
                .setVisibilityTimeout(seconds)
                .build();
        settle(attempt -> attempt.unary(QueuesGrpc.getChangeMessageVisibilityMethod(), request));
    }

    /** Ends the stream. Unread messages return after their visibility timeout; those read can still be acknowledged. */
    @Override
    public void close() {
        feed.close();
        onClose.accept(this);
    }

    /** A receipt handle makes a repeated request harmless, and is valid on every node. */
    private void settle(Attempt.Action<?> action) throws InterruptedException {
        pool.run(RetryPolicy.FREELY, Pool.Until.DEADLINE, action);
    }
}
