package bascule.client;

import java.io.IOException;
import java.io.InputStream;
import java.nio.ByteBuffer;
import java.nio.charset.CharacterCodingException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.NoSuchFileException;
import java.nio.file.Path;

/** A context file or a PEM file, read up to a limit. {@code name} is what errors call it. */
record TextFile(String name, String text) {
    private static final char BYTE_ORDER_MARK = 0xfeff;

    static TextFile read(Path path, String name, int maxBytes) {
        try (InputStream input = Files.newInputStream(path)) {
            byte[] bytes = input.readNBytes(maxBytes + 1);
            if (bytes.length > maxBytes) {
                throw BasculeException.context(name, "it is larger than " + maxBytes + " bytes; check the path");
            }
            String text = StandardCharsets.UTF_8.newDecoder().decode(ByteBuffer.wrap(bytes)).toString();
            return new TextFile(name, text.indexOf(BYTE_ORDER_MARK) == 0 ? text.substring(1) : text);
        } catch (CharacterCodingException notText) {
            throw BasculeException.context(name, "it is not text in UTF-8; save it in that encoding");
        } catch (NoSuchFileException missing) {
            throw BasculeException.context(name, "it does not exist; check the path");
        } catch (IOException error) {
            throw BasculeException.context(
                    name, "it cannot be read (" + error + "); check the path and its permissions");
        }
    }

    /** Omits the text, which can be a private key. */
    @Override
    public String toString() {
        return name;
    }
}
