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
    private static final int PEM_MAX_BYTES = 1024 * 1024;

    /** Copies the endpoints, and refuses an empty list. */
    public Context {
        endpoints = List.copyOf(endpoints);
        if (endpoints.isEmpty()) {
            throw new IllegalArgumentException("the context has no endpoints; give it at least one");
        }
    }

    /**
     * Loads a {@code context.toml}, as written by {@code basculed issue}.
     *
     * @throws BasculeException of the kind {@code CONTEXT}, if the file or one that it names is unusable
     */
    public static Context load(Path file) {
        String text = TextFile.read(file, file.toString(), CONTEXT_MAX_BYTES).text();
        Settings settings = Settings.parse(file, text, home());
        TextFile ca = pem(settings.ca(), "ca", file);
        TextFile certificate = pem(settings.certificate(), "certificate", file);
        TextFile key = pem(settings.key(), "key", file);
        return new Context(settings.endpoints(), Pem.credentials(ca, certificate, key));
    }

    @Override
    public String toString() {
        return "Context" + endpoints;
    }

    private static TextFile pem(Path path, String key, Path context) {
        return TextFile.read(path, path + " (`" + key + "` in " + context + ")", PEM_MAX_BYTES);
    }

    /** The CLI goes by HOME, which Java's own property ignores. */
    private static Path home() {
        String home = System.getenv("HOME");
        return Path.of(home == null || home.isEmpty() ? System.getProperty("user.home") : home);
    }
}
