package bascule.client;

import io.grpc.ChannelCredentials;
import java.net.URI;
import java.nio.file.Path;
import java.util.List;

/**
 * A cluster's addresses and the caller's credentials.
 *
 * @param endpoints one or more addresses, each {@code https://host:port}
 * @param credentials the credentials for mutual TLS, which also serve for a channel of your own
 */
public record Context(List<URI> endpoints, ChannelCredentials credentials) {
    private static final int CONTEXT_MAX_BYTES = 64 * 1024;

    /** Copies the endpoints, and refuses an empty list. */
    public Context {
        endpoints = List.copyOf(endpoints);
        if (endpoints.isEmpty()) {
            throw new IllegalArgumentException("the context has no endpoints; give it at least one");
        }
    }

    /**
     * Loads a {@code context.toml}, as written by {@code basculed issue}. A client with these credentials picks up
     * renewed ones from the files that it names.
     *
     * @throws BasculeException of the kind {@code CONTEXT}, if the file or one that it names is unusable
     */
    public static Context load(Path file) {
        return of(file, Settings.parse(file, read(file), home()));
    }

    /**
     * Loads the CLI's current context. That is the first of: the variable {@code BASCULE_CONTEXT}, the current saved
     * context, and {@code context.toml} in {@code $XDG_CONFIG_HOME/bascule} or {@code ~/.config/bascule}.
     *
     * @throws BasculeException of the kind {@code CONTEXT}, if there is none, or it is unusable
     */
    public static Context current() {
        return find("");
    }

    /** Loads what the CLI's {@code --context} would: a saved context by name, or else a context file. */
    public static Context find(String nameOrPath) {
        return new ContextFinder(System.getenv(), home()).find(nameOrPath);
    }

    static String read(Path file) {
        return TextFile.read(file, file.toString(), CONTEXT_MAX_BYTES).text();
    }

    static Context of(Path file, Settings settings) {
        var files = new CredentialFiles(file, settings.ca(), settings.certificate(), settings.key());
        return new Context(settings.endpoints(), Renewal.load(files));
    }

    @Override
    public String toString() {
        return "Context" + endpoints;
    }

    /** The CLI goes by HOME, which Java's own property ignores. */
    private static Path home() {
        String home = System.getenv("HOME");
        return Path.of(home == null || home.isEmpty() ? System.getProperty("user.home") : home);
    }
}
