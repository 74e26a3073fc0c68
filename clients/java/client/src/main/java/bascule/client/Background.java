package bascule.client;

import java.util.concurrent.Executor;
import java.util.concurrent.Executors;

/** The threads and the log for work that no caller waits for. */
final class Background {
    static final System.Logger LOG = System.getLogger("bascule");
    /** Each subscription limits how many tasks it runs. */
    static final Executor THREADS = Executors.newCachedThreadPool(task -> thread("bascule-background", task));

    private Background() { }

    /** Creates a thread that does not keep the JVM alive. */
    static Thread thread(String name, Runnable task) {
        return Thread.ofPlatform().name(name).daemon().unstarted(task);
    }
}
