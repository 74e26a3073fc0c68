package bascule.client;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.regex.Pattern;
import org.junit.jupiter.api.Test;

/** Tests how the client names itself. */
class EndpointTest {
    @Test
    void theUserAgentHasTheProjectsVersion() throws IOException {
        String manifest = Files.readString(Path.of("../../../Cargo.toml"));
        var version = Pattern.compile("(?m)^version = \"(.*)\"$").matcher(manifest).results().findFirst().orElseThrow();
        try (var server = new ScriptedServer("ok")) {
            assertEquals("bascule-java/" + version.group(1), server.userAgent().split(" ")[0]);
        }
    }
}
