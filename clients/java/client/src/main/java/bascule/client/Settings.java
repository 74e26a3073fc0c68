package bascule.client;

import java.net.URI;
import java.net.URISyntaxException;
import java.nio.file.InvalidPathException;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import org.tomlj.Toml;
import org.tomlj.TomlArray;
import org.tomlj.TomlParseResult;
import org.tomlj.TomlTable;

/** The values of a context file. No error quotes a value, because a misplaced private key could be one. */
record Settings(List<URI> endpoints, Path ca, Path certificate, Path key) {
    private static final List<String> KEYS = List.of("endpoint", "endpoints", "ca", "certificate", "key");
    private static final Pattern ENDPOINT = Pattern.compile("(?i)https://(\\[[\\da-f:.]+]|[\\w.-]+):(\\d{1,5})/?");
    private static final int PORT_MAX = 65_535;

    static Settings parse(Path file, String text, Path home) {
        return of(file, table(file, text), home);
    }

    static Settings of(Path file, TomlTable table, Path home) {
        for (String key : table.keySet()) {
            if ("role".equals(key)) {
                throw BasculeException.context(file, "this client cannot assume a `role`; use a context without one");
            }
            if (!KEYS.contains(key)) {
                String shown = key.matches("[\\w-]{1,32}") ? "the key `" + key + "`" : "a key";
                throw BasculeException.context(file, shown + " is unknown; the keys are " + String.join(", ", KEYS));
            }
        }
        return new Settings(
                endpoints(file, table),
                path(file, table, "ca", home),
                path(file, table, "certificate", home),
                path(file, table, "key", home));
    }

    static TomlTable table(Path file, String text) {
        TomlParseResult table = Toml.parse(text);
        if (table.hasErrors()) {
            int line = table.errors().getFirst().position().line();
            throw BasculeException.context(
                    file, "line " + line + " is not valid TOML; write each setting as name = \"value\"");
        }
        return table;
    }

    static Path path(Path file, TomlTable table, String key, Path home) {
        String what = "file".equals(key) ? "a context file" : "a PEM file";
        Object value = table.get(key);
        if (value == null || "".equals(value)) {
            throw BasculeException.context(file, "`" + key + "` is missing; set it to " + what);
        }
        String problem = "`" + key + "` is not a path; set it to the path of " + what + ", in quotes";
        if (!(value instanceof String text) || text.contains("\n") || text.contains("-----")) {
            throw BasculeException.context(file, problem);
        }
        try {
            return text.startsWith("~/") ? home.resolve(text.substring(2)) : file.resolveSibling(text);
        } catch (InvalidPathException invalid) {
            throw BasculeException.context(file, problem);
        }
    }

    private static List<URI> endpoints(Path file, TomlTable table) {
        if (table.contains("endpoint") && table.contains("endpoints")) {
            throw BasculeException.context(file, "both `endpoint` and `endpoints` are set; keep one of them");
        }
        String key = table.contains("endpoints") ? "endpoints" : "endpoint";
        Object value = table.get(key);
        if (value == null || value instanceof TomlArray array && array.isEmpty()) {
            throw BasculeException.context(file, "`" + key + "` is missing; set it to https://host:port");
        }
        List<URI> endpoints = new ArrayList<>();
        for (Object item : value instanceof TomlArray array ? array.toList() : List.of(value)) {
            for (String address : (item instanceof String text ? text : "").split(",", -1)) {
                URI endpoint = endpoint(address.strip());
                if (endpoint == null) {
                    String problem = "address %s of `%s` is invalid; write it as https://host:port";
                    throw BasculeException.context(file, problem.formatted(endpoints.size() + 1, key));
                }
                endpoints.add(endpoint);
            }
        }
        return List.copyOf(endpoints);
    }

    /** Returns null if the address is invalid. */
    private static URI endpoint(String address) {
        Matcher parts = ENDPOINT.matcher(address);
        int port = parts.matches() ? Integer.parseInt(parts.group(2)) : 0;
        try {
            return port < 1 || port > PORT_MAX ? null : new URI("https", null, parts.group(1), port, null, null, null);
        } catch (URISyntaxException invalidHost) {
            return null;
        }
    }
}
