package bascule.client;

import bascule.v1.QueuesOuterClass.QueueMessage;
import java.lang.System.Logger.Level;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;

/** Runs a handler for each message of a queue, and lets running handlers finish at shutdown. */
final class Workers {
    private final MessageFeed feed;
    private final MessageHandler handler;
    private final ConsumeOptions options;
    private final ExecutorService threads =
            Executors.newCachedThreadPool(task -> Background.thread("bascule-handler", task));
    private final CompletableFuture<Void> stopped = new CompletableFuture<>();
    private final CompletableFuture<Void> drained = new CompletableFuture<>();
    private final Thread shutdownHook = new Thread(() -> {
        stopped.complete(null);
        drained.join();
    }, "bascule-shutdown");
    private volatile boolean abandoned;

    Workers(MessageFeed feed, MessageHandler handler, ConsumeOptions options) {
        this.feed = feed;
        this.handler = handler;
        this.options = options;
    }

    void run() throws InterruptedException {
        try {
            Runtime.getRuntime().addShutdownHook(shutdownHook);
            for (int count = 0; count < options.concurrency(); count++) {
                threads.execute(this::work);
            }
            stopped.get();
        } catch (ExecutionException failed) {
            if (failed.getCause() instanceof Error error) {
                throw error;
            }
            throw (RuntimeException) failed.getCause();
        } finally {
            drain();
        }
    }

    private void drain() throws InterruptedException {
        long since = Endpoint.now();
        try {
            feed.close();
            threads.shutdown();
            long leftMs = TimeUnit.MILLISECONDS.convert(options.drainTimeout()) - (Endpoint.now() - since);
            if (!threads.awaitTermination(leftMs, TimeUnit.MILLISECONDS)) {
                String text = "handlers for {0} outlasted the drain timeout; their messages may come again";
                Background.LOG.log(Level.WARNING, text, feed.receipts().queueName());
            }
        } finally {
            feed.forgetRunning();
            abandoned = true;
            threads.shutdownNow();
            drained.complete(null);
            try {
                Runtime.getRuntime().removeShutdownHook(shutdownHook);
            } catch (IllegalStateException shuttingDown) {
                // The hook is running, and ends now.
            }
        }
    }

    private void work() {
        long holdMs = TimeUnit.MILLISECONDS.convert(options.maxExtension());
        try {
            for (var lease = feed.takeAndHold(holdMs); lease != null; lease = feed.takeAndHold(holdMs)) {
                try {
                    handle(lease);
                } finally {
                    feed.forget(lease);
                }
                // A handler that leaves its thread interrupted must not stop the others.
                Thread.interrupted();
            }
            stopped.complete(null);
        } catch (InterruptedException interrupted) {
            stopped.complete(null);
        } catch (RuntimeException | Error failure) {
            stopped.completeExceptionally(failure);
        }
    }

    private void handle(Inbox.Lease<QueueMessage> lease) {
        QueueMessage message = lease.message();
        try {
            handler.handle(message);
        } catch (Exception failure) {
            report(lease, failure);
            return;
        } catch (Error fatal) {
            // It stops the consumer, but the message should still say why.
            report(lease, fatal);
            throw fatal;
        }
        // A handler that returns because it was interrupted has not done its work.
        if (Thread.currentThread().isInterrupted() || abandoned) {
            return;
        }
        try {
            feed.receipts().delete(message.getReceiptHandle());
        } catch (BasculeException | InterruptedException failure) {
            String name = feed.receipts().nameOf(message);
            Background.LOG.log(Level.WARNING, "cannot acknowledge " + name + ", which may come again", failure);
        }
    }

    private void report(Inbox.Lease<QueueMessage> lease, Throwable failure) {
        QueueMessage message = lease.message();
        String name = feed.receipts().nameOf(message);
        var report = FailureReport.of(failure, options.backoff(), message.getReceiveCount(), Pool.random());
        String text = switch (report.kind()) {
            case ORDINARY -> "the handler failed for " + name + ", which will come again";
            case RETRY_AFTER -> "the handler asked for a retry of " + name;
            case GIVE_UP -> "the handler gave up on " + name;
        };
        Background.LOG.log(report.kind() == FailureReport.Kind.RETRY_AFTER ? Level.INFO : Level.WARNING, text, failure);
        // An interrupt that the handler has left behind would cancel the report.
        Thread.interrupted();
        // After the drain timeout, the handler most likely failed because it was interrupted.
        if (abandoned) {
            return;
        }
        try {
            feed.stopExtending(lease);
            feed.receipts().fail(message, report);
        } catch (BasculeException | InterruptedException unreported) {
            Background.LOG.log(Level.WARNING, "cannot report the failure of " + name
                    + ", which may come again after its visibility timeout", unreported);
        }
    }
}
