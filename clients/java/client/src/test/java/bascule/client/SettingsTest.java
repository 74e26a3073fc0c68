package bascule.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.nio.file.Path;
import java.util.List;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

/** Tests the parsing of context files. In the tables, {@code ;} ends a line and FILES stands for three valid paths. */
class SettingsTest {
    private static Settings parse(String text) {
        String files = "ca = 'pki/ca.pem';certificate = '/etc/me.pem';key = '~/me.key'";
        String lines = text.replace("FILES", files).replace(";", "\r\n");
        return Settings.parse(Path.of("/app/context.toml"), lines, Path.of("/home/me"));
    }

    @Test
    void pathsAreRelativeToTheFileOrToTheHomeFolder() {
        Settings settings = parse("endpoint = 'https://a:1';FILES");
        assertEquals(
                List.of(Path.of("/app/pki/ca.pem"), Path.of("/etc/me.pem"), Path.of("/home/me/me.key")),
                List.of(settings.ca(), settings.certificate(), settings.key()));
    }

    @ParameterizedTest
    @CsvSource(delimiter = '|', textBlock = """
            endpoint = 'https://a:1/'                      | [https://a:1]
            endpoint = 'https://a:1, https://[::1]:2'      | [https://a:1, https://[::1]:2]
            endpoints = ['https://a:1', 'https://b:65535'] | [https://a:1, https://b:65535]
            """)
    void endpointsAreAnArrayOrACommaSeparatedString(String line, String endpoints) {
        assertEquals(endpoints, parse(line + ";FILES").endpoints().toString());
    }

    @ParameterizedTest
    @CsvSource(delimiter = '|', textBlock = """
            FILES                                                | `endpoint` is missing
            endpoints = [];FILES                                 | `endpoints` is missing
            endpoint = 'http://SECRET:1';FILES                   | address 1 of `endpoint`
            endpoint = 'https://a:1,https://me:SECRET@b:1';FILES | address 2 of `endpoint`
            endpoint = 'https://a:65536';FILES                   | address 1 of `endpoint`
            endpoint = 'https://[:]:1';FILES                     | address 1 of `endpoint`
            endpoint = 7;FILES                                   | address 1 of `endpoint`
            endpoint = 'https://a:1';endpoints = [];FILES        | both `endpoint` and `endpoints`
            endpoint = 'https://a:1';FILES;role = 'SECRET'       | `role`
            endpoint = 'https://a:1';FILES;cert = 'SECRET'       | `cert` is unknown
            endpoint = 'https://a:1'                             | `ca` is missing
            endpoint = 'https://a:1';ca = 1                      | `ca` is not a path
            endpoint = 'https://a:1';ca = '-----BEGIN SECRET'    | `ca` is not a path
            endpoint = 'https://a:1';SECRET SECRET               | line 2 is not valid TOML
            """)
    void anErrorNamesTheFileAndTheKeyButNoValue(String text, String problem) {
        String message = assertThrows(BasculeException.class, () -> parse(text)).getMessage();
        assertTrue(message.contains("/app/context.toml") && message.contains(problem), message);
        assertFalse(message.contains("SECRET"), message);
    }
}
