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
        String text = TextFile.read(file, file.toString(), CONTEXT_MAX_BYTES).text();
        Settings settings = Settings.parse(file, text, home());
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
