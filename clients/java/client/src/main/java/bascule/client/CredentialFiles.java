package bascule.client;

import io.grpc.ChannelCredentials;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.stream.Stream;

/** The PEM files that a context file names. */
record CredentialFiles(Path context, Path ca, Path certificate, Path key) {
    private static final int PEM_MAX_BYTES = 1024 * 1024;

    Contents read() {
        return new Contents(pem(ca, "ca"), pem(certificate, "certificate"), pem(key, "key"));
    }

    /** Reading a pipe again would block. */
    boolean areRegular() {
        return Stream.of(ca, certificate, key).allMatch(Files::isRegularFile);
    }

    private TextFile pem(Path path, String setting) {
        return TextFile.read(path, path + " (`" + setting + "` in " + context + ")", PEM_MAX_BYTES);
    }

    /** What the files held at one time. */
    record Contents(TextFile ca, TextFile certificate, TextFile key) {
        ChannelCredentials credentials() {
            return Pem.credentials(ca, certificate, key);
        }

        boolean areComplete() {
            return Stream.of(ca, certificate, key).allMatch(Pem::isComplete);
        }
    }
}
