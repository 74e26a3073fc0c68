package bascule.client;

import io.grpc.ChannelCredentials;
import io.grpc.TlsChannelCredentials;
import java.io.ByteArrayInputStream;
import java.io.IOException;
import java.io.InputStream;
import java.io.UncheckedIOException;
import java.nio.charset.StandardCharsets;
import java.security.GeneralSecurityException;
import java.security.KeyFactory;
import java.security.PublicKey;
import java.security.Signature;
import java.security.cert.CertificateException;
import java.security.cert.CertificateFactory;
import java.security.spec.PKCS8EncodedKeySpec;
import java.util.Base64;
import java.util.regex.MatchResult;
import java.util.regex.Pattern;
import java.util.stream.Collectors;

/** Checks the PEM files of a context, so that a mistake is reported with its file and not as a failed handshake. */
final class Pem {
    private static final Pattern CERTIFICATE = block("CERTIFICATE");
    private static final Pattern KEY = block("PRIVATE KEY");

    private Pem() { }

    static ChannelCredentials credentials(TextFile ca, TextFile certificate, TextFile key) {
        firstPublicKey(ca);
        PublicKey publicKey = firstPublicKey(certificate);
        MatchResult block = KEY.matcher(key.text()).results().findFirst().orElseThrow(() -> BasculeException.context(
                key, "it contains no unencrypted PKCS #8 key in PEM; `openssl pkey` converts other keys"));
        if (!isPair(publicKey, block.group(1))) {
            throw BasculeException.context(
                    key, "it does not belong to " + certificate + "; use the key that was issued with it");
        }
        try {
            return TlsChannelCredentials.newBuilder()
                    .trustManager(certificates(ca))
                    .keyManager(certificates(certificate), stream(block.group()))
                    .build();
        } catch (IOException impossibleInMemory) {
            throw new UncheckedIOException(impossibleInMemory);
        }
    }

    /** Whether each block has an end. The first certificates of a half-written file would pass the other checks. */
    static boolean isComplete(TextFile file) {
        return file.text().split("-----BEGIN ", -1).length == file.text().split("-----END ", -1).length;
    }

    private static PublicKey firstPublicKey(TextFile file) {
        String problem = "it contains no certificate in PEM, or a damaged one; name a file with valid certificates";
        try {
            return CertificateFactory.getInstance("X.509").generateCertificates(certificates(file)).stream()
                    .findFirst()
                    .orElseThrow(() -> BasculeException.context(file, problem))
                    .getPublicKey();
        } catch (CertificateException damaged) {
            throw BasculeException.context(file, problem);
        }
    }

    /** Java cannot derive a public key from a private one, so this makes a signature and verifies it. */
    private static boolean isPair(PublicKey publicKey, String privateKeyBase64) {
        String type = publicKey.getAlgorithm();
        try {
            var encoded = new PKCS8EncodedKeySpec(Base64.getMimeDecoder().decode(privateKeyBase64));
            Signature signature = Signature.getInstance(switch (type) {
                case "EC" -> "SHA256withECDSA";
                case "RSA" -> "SHA256withRSA";
                default -> type;
            });
            signature.initSign(KeyFactory.getInstance(type).generatePrivate(encoded));
            signature.update((byte) 1);
            byte[] signed = signature.sign();
            signature.initVerify(publicKey);
            signature.update((byte) 1);
            return signature.verify(signed);
        } catch (GeneralSecurityException | IllegalArgumentException otherTypeOrDamaged) {
            return false;
        }
    }

    /** Leaves out everything else, such as a key in the same file. */
    private static InputStream certificates(TextFile file) {
        var blocks = CERTIFICATE.matcher(file.text()).results();
        return stream(blocks.map(MatchResult::group).collect(Collectors.joining("\n")));
    }

    private static InputStream stream(String text) {
        return new ByteArrayInputStream(text.getBytes(StandardCharsets.US_ASCII));
    }

    private static Pattern block(String label) {
        return Pattern.compile("-----BEGIN " + label + "-----([^-]*)-----END " + label + "-----");
    }
}
