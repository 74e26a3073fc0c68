package bascule.client;

import io.grpc.ChannelCredentials;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.WeakHashMap;

/** Notices when the files of a client's certificate were replaced, and gives the endpoints the new credentials. */
final class Renewal {
    private static final long CHECK_INTERVAL_MS = 1_000;
    /** The files follow the credentials into any context, and do not apply to credentials that were built in code. */
    private static final Map<ChannelCredentials, Origin> ORIGINS = Collections.synchronizedMap(new WeakHashMap<>());

    private final CredentialFiles files;
    private final List<Endpoint> endpoints;
    /** What the files held when they were last usable. */
    private CredentialFiles.Contents current;
    private long nextCheck = Long.MIN_VALUE;

    /** Where credentials were loaded from. */
    private record Origin(CredentialFiles files, CredentialFiles.Contents contents) { }

    private Renewal(Origin origin, List<Endpoint> endpoints) {
        this.files = origin.files();
        this.current = origin.contents();
        this.endpoints = endpoints;
    }

    /** Reads credentials, and remembers their files. */
    static ChannelCredentials load(CredentialFiles files) {
        CredentialFiles.Contents contents = files.read();
        ChannelCredentials credentials = contents.credentials();
        ORIGINS.put(credentials, new Origin(files, contents));
        return credentials;
    }

    /** Returns what to run before each attempt. It does nothing unless the credentials are from {@link #load}. */
    static Runnable of(ChannelCredentials credentials, List<Endpoint> endpoints) {
        Origin origin = ORIGINS.get(credentials);
        return origin == null ? () -> { } : new Renewal(origin, endpoints)::check;
    }

    private synchronized void check() {
        long now = Endpoint.now();
        if (now < nextCheck) {
            return;
        }
        nextCheck = now + CHECK_INTERVAL_MS;
        try {
            CredentialFiles.Contents found = files.areRegular() ? files.read() : current;
            if (!found.equals(current) && found.areComplete()) {
                ChannelCredentials credentials = found.credentials();
                endpoints.forEach(endpoint -> endpoint.renew(credentials));
                current = found;
            }
        } catch (BasculeException unusable) {
            // A renewal replaces the files one by one.
            Background.LOG.log(System.Logger.Level.DEBUG, "keeping the old credentials", unusable);
        }
    }
}
