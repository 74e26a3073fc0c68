package bascule.client;

import java.nio.file.Files;
import java.nio.file.InvalidPathException;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import java.util.TreeSet;
import java.util.regex.Pattern;
import org.tomlj.Toml;
import org.tomlj.TomlTable;

/** Finds the context that the CLI would use. {@code home} is what {@code ~/} stands for. */
record ContextFinder(Map<String, String> environment, Path home) {
    private static final String NAME = "[\\w-]{1,64}";
    private static final Pattern CONTENT = Pattern.compile("-----BEGIN|[\\x00-\\x1f]");

    Context find(String nameOrPath) {
        String word = nameOrPath.isEmpty() ? variable("BASCULE_CONTEXT") : nameOrPath;
        // The word is not shown, since it could be a private key.
        if (CONTENT.matcher(word).find()) {
            throw BasculeException.context(nameOrPath.isEmpty() ? "BASCULE_CONTEXT" : "the context argument",
                    "it must be the name or path of a context, but looks like content");
        }
        if (!word.isEmpty() && !word.matches(NAME)) {
            return load(path(word));
        }
        Path folder = folder();
        Path store = folder == null ? null : folder.resolve("contexts.toml");
        TomlTable saved = readSaved(store);
        TomlTable entries = saved.getTableOrEmpty("context");
        if (!word.isEmpty() && !entries.contains(List.of(word)) && Files.exists(path(word))) {
            return load(path(word));
        }
        String name = word.isEmpty() ? saved.getString("current", () -> "") : word;
        if (!name.isEmpty()) {
            return loadSaved(store, entries, name);
        }
        String looked = "neither XDG_CONFIG_HOME nor HOME names a configuration folder";
        if (folder != null) {
            Path file = folder.resolve("context.toml");
            if (Files.exists(file)) {
                return load(file);
            }
            looked = store + " names no current context, and " + file + " does not exist";
        }
        throw BasculeException.context("the current context", "there is none: BASCULE_CONTEXT is not set, " + looked
                + "; set BASCULE_CONTEXT to a context file, or choose a context with `bascule context add` or"
                + " `bascule context use`");
    }

    /** Omits the environment, which can hold secrets. */
    @Override
    public String toString() {
        return "ContextFinder";
    }

    private String variable(String name) {
        return environment.getOrDefault(name, "");
    }

    /** Returns null if the environment names none. */
    private Path folder() {
        Path settings = Path.of(variable("XDG_CONFIG_HOME"));
        if (settings.isAbsolute()) {
            return settings.resolve("bascule");
        }
        return variable("HOME").isEmpty() ? null : Path.of(variable("HOME"), ".config", "bascule");
    }

    private Path path(String word) {
        try {
            return word.startsWith("~/") ? home.resolve(word.substring(2)) : Path.of(word);
        } catch (InvalidPathException invalid) {
            throw BasculeException.context("the context", "it is neither a name nor a path: " + invalid.getReason());
        }
    }

    private Context load(Path file) {
        return Context.of(file, Settings.parse(file, Context.read(file), home));
    }

    private static TomlTable readSaved(Path store) {
        if (store == null || Files.notExists(store)) {
            return Toml.parse("");
        }
        TomlTable saved = Settings.table(store, Context.read(store));
        for (String key : saved.keySet()) {
            Object value = saved.get(List.of(key));
            boolean valid = "current".equals(key) && value instanceof String name && name.matches(NAME)
                    || "context".equals(key) && value instanceof TomlTable;
            if (!valid) {
                String shown = key.matches("[\\w-]{1,32}") ? "`" + key + "`" : "a key";
                throw BasculeException.context(
                        store, shown + " is invalid; the file may have current = \"NAME\" and tables [context.NAME]");
            }
        }
        return saved;
    }

    private Context loadSaved(Path store, TomlTable entries, String name) {
        if (!(entries.get(List.of(name)) instanceof TomlTable entry)) {
            String known = entries.isEmpty() ? "none" : String.join(", ", new TreeSet<>(entries.keySet()));
            throw BasculeException.context("the context `" + name + "`", "it is not in "
                    + (store == null ? "the saved contexts" : store) + " (saved: " + known
                    + "); add it with `bascule context add`, or give the path of a context file");
        }
        if (entry.contains("role")) {
            throw BasculeException.context("the context `" + name + "` in " + store,
                    "this client cannot assume a `role`; use a context without one");
        }
        if (entry.contains("file")) {
            return load(Settings.path(store, entry, "file", home));
        }
        return Context.of(store, Settings.of(store, entry, home));
    }
}
