package bascule.client;

import bascule.v1.QueuesOuterClass.QueueMessage;

/** The work that {@link Client#consume} does for each message. */
@FunctionalInterface
public interface MessageHandler {
    /**
     * Returning deletes the message. After an exception, it comes again when its visibility timeout ends, or as the
     * {@link Backoff} says. To decide otherwise, throw a {@link RetryAfterException} or a {@link GiveUpException}.
     */
    void handle(QueueMessage message) throws Exception;
}
