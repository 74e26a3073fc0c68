package bascule.client;

import bascule.v1.QueuesOuterClass.QueueMessage;
import java.time.Duration;

/** A message from {@link Subscription#next}. Its methods also work after the subscription is closed. */
public final class Message {
    private final QueueMessage message;
    private final Receipts receipts;

    Message(QueueMessage message, Receipts receipts) {
        this.message = message;
        this.receipts = receipts;
    }

    /** Returns the id, which is the same on every receive. */
    public String id() {
        return message.getMessageId();
    }

    /** Returns the event as JSON text, or the output of the target's input transformer. */
    public String body() {
        return message.getBody();
    }

    /** Returns how often the message was received, this time included. */
    public int receiveCount() {
        return message.getReceiveCount();
    }

    /** Returns the id of its event, which ExplainEvent takes. It is empty if the message was sent directly. */
    public String eventId() {
        return message.getEventId();
    }

    /** Returns the error that a consumer reported last, or an empty string. */
    public String lastError() {
        return message.getLastError();
    }

    /** Returns all fields, such as the attributes and the receipt handle. */
    public QueueMessage proto() {
        return message;
    }

    /** Deletes the message. In a FIFO queue, fails with {@code RECEIPT_HANDLE_STALE} after the timeout. */
    public void ack() throws InterruptedException {
        receipts.delete(message.getReceiptHandle());
    }

    /** Returns the message to the queue, to come again at once. */
    public void nack() throws InterruptedException {
        nack(Duration.ZERO);
    }

    /** Returns the message to the queue, to come again after the delay, which is rounded up to seconds. */
    public void nack(Duration delay) throws InterruptedException {
        hide("delay", delay);
    }

    /** Keeps the message hidden for this long from now, rounded up to seconds. */
    public void extend(Duration timeout) throws InterruptedException {
        hide("timeout", timeout);
    }

    /**
     * Reports a failure, and makes the message come again after the delay, as a {@link RetryAfterException} does. A
     * server up to 0.4.0 only applies the delay.
     */
    public void retryAfter(Duration delay, String reason) throws InterruptedException {
        receipts.fail(message, FailureReport.retryAfter(delay, reason));
    }

    /**
     * Reports a failure, and moves the message to the queue's dead-letter queue now. If the queue has none, or the
     * server is 0.4.0 or older, a warning is logged, and the message comes again after its visibility timeout.
     */
    public void giveUp(String reason) throws InterruptedException {
        receipts.fail(message, FailureReport.giveUp(reason));
    }

    @Override
    public String toString() {
        return "Message " + id();
    }

    private void hide(String name, Duration duration) throws InterruptedException {
        if (duration.isNegative() || duration.compareTo(FailureReport.DELAY_MAX) > 0) {
            throw new IllegalArgumentException(name + " must be 0 to 12 hours, but is " + duration);
        }
        receipts.change(message.getReceiptHandle(), FailureReport.seconds(duration), false);
    }
}
