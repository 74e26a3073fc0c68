package bascule.client;

import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Map;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.junit.jupiter.params.provider.ValueSource;

/** Tests which context is found. Each names a CA file that is missing, so the error shows which it was. */
class ContextFinderTest {
    private static String settings(String name) {
        return "endpoint = 'https://a:1'\nca = '" + name + ".pem'\ncertificate = 'c'\nkey = 'k'\n";
    }

    @ParameterizedTest
    @CsvSource(delimiter = '|', textBlock = """
            ''     | ''           | ''       | ''                 | default.pem
            ''     | ''           | relative | ''                 | default.pem
            ''     | ''           | ''       | current = "inline" | /.config/bascule/inline.pem
            ''     | linked       | ''       | current = "inline" | other.pem
            inline | linked       | ''       | ''                 | inline.pem
            ''     | ~/other.toml | ''       | ''                 | other.pem
            ''     | ''           | ''       | current = "gone"   | `gone`: it is not in
            ''     | nope         | ''       | ''                 | (saved: inline, linked, role)
            role   | ''           | ''       | ''                 | cannot assume a `role`
            ''     | ''           | ''       | curent = "a"       | `curent` is invalid
            ''     | ''           | ''       | current = 1        | `current` is invalid
            ''     | ''           | /absent  | ''                 | /absent/bascule/context.toml does not exist; set
            """)
    void theFirstChoiceWins(String argument, String variable, String xdg, String line, String want, @TempDir Path home)
            throws IOException {
        Path folder = Files.createDirectories(home.resolve(".config/bascule"));
        Files.writeString(folder.resolve("context.toml"), settings("default"));
        Files.writeString(home.resolve("other.toml"), settings("other"));
        Files.writeString(folder.resolve("contexts.toml"), line + "\n[context.inline]\n" + settings("inline")
                + "[context.linked]\nfile = '../../other.toml'\n[context.role]\nfile = 'x'\nrole = 'r'\n");
        var environment = Map.of(
                "HOME", home.toString(), "BASCULE_CONTEXT", variable, "XDG_CONFIG_HOME", xdg.replace("/", home + "/"));
        var finder = new ContextFinder(environment, home);
        String message = assertThrows(BasculeException.class, () -> finder.find(argument)).getMessage();
        assertTrue(message.contains(want), message);
    }

    @ParameterizedTest
    @ValueSource(strings = {"-----BEGIN SECRET", "-----BEGINSECRET", "a\nSECRET"})
    void contentIsRefusedAndNotShown(String word, @TempDir Path home) {
        var finder = new ContextFinder(Map.of("BASCULE_CONTEXT", word), home);
        Map.of("", "BASCULE_CONTEXT", word, "the context argument").forEach((argument, origin) -> {
            String message = assertThrows(BasculeException.class, () -> finder.find(argument)).getMessage();
            assertTrue(message.contains(origin + ": it must be") && !message.contains("SECRET"), message);
        });
    }
}
