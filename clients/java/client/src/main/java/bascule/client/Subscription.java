package bascule.client;

import bascule.v1.QueuesOuterClass.QueueMessage;
import java.time.Duration;
import java.util.Optional;
import java.util.concurrent.TimeUnit;

/** The messages of one queue. Receive each, and acknowledge it when it is processed. Threads can share it. */
public final class Subscription implements AutoCloseable {
    private final MessageFeed feed;

    Subscription(MessageFeed feed) {
        this.feed = feed;
    }

    /**
     * Returns the next message, or nothing if none comes in time or the subscription is closed.
     *
     * @throws BasculeException on a final error, such as a deleted queue, once the unread messages are used up
     */
    public Optional<QueueMessage> receive(Duration timeout) throws InterruptedException {
        return Optional.ofNullable(feed.take(TimeUnit.MILLISECONDS.convert(timeout))).map(Inbox.Lease::message);
    }

    /** Like {@link #receive}, but returns a message that can acknowledge itself. */
    public Optional<Message> next(Duration timeout) throws InterruptedException {
        return receive(timeout).map(message -> new Message(message, feed.receipts()));
    }

    /** Deletes a message. In a FIFO queue, fails with {@code RECEIPT_HANDLE_STALE} after the timeout. */
    public void ack(String receiptHandle) throws InterruptedException {
        feed.receipts().delete(receiptHandle);
    }

    /** Returns a message to the queue, which delivers it again after the delay. */
    public void nack(String receiptHandle, int delaySeconds) throws InterruptedException {
        extend(receiptHandle, delaySeconds);
    }

    /** Keeps a message hidden for this many seconds from now. */
    public void extend(String receiptHandle, int seconds) throws InterruptedException {
        feed.receipts().change(receiptHandle, seconds, false);
    }

    /** Returns the unread messages to the queue, within 5 seconds. Those read can still be acknowledged. */
    @Override
    public void close() {
        feed.close();
    }
}
