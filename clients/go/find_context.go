// This file finds the context that the CLI would use.

package bascule

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

var (
	contextName = regexp.MustCompile(`^[\w-]{1,64}$`)
	fileContent = regexp.MustCompile(`-----BEGIN|[\x00-\x1f]`)
)

// FindContext loads a context as the CLI does. It takes the first of: nameOrPath, the variable BASCULE_CONTEXT, the
// current saved context, and context.toml in $XDG_CONFIG_HOME/bascule or ~/.config/bascule. Empty values are skipped.
// A word without "." or "/" is tried as a saved name first, and then as a path.
func FindContext(nameOrPath string) (Context, error) {
	word := cmp.Or(nameOrPath, os.Getenv("BASCULE_CONTEXT"))
	// The word is not shown, since it could be a private key.
	if fileContent.MatchString(word) {
		origin := "the context argument"
		if nameOrPath == "" {
			origin = "BASCULE_CONTEXT"
		}
		return Context{}, unusable(origin, "must be the name or path of a context, but looks like content")
	}
	if word != "" && !contextName.MatchString(word) {
		return LoadContext(word)
	}
	folder := configFolder()
	saved, err := readSavedContexts(folder)
	if err != nil {
		return Context{}, err
	}
	if _, isSaved := saved.entries[word]; !isSaved && exists(word) {
		return LoadContext(word)
	}
	if name := cmp.Or(word, saved.current); name != "" {
		return saved.load(name)
	}
	looked := "neither XDG_CONFIG_HOME nor HOME names a configuration folder"
	if folder != "" {
		file := filepath.Join(folder, "context.toml")
		if exists(file) {
			return LoadContext(file)
		}
		looked = fmt.Sprintf("%s names no current context, and %s does not exist", saved.file, file)
	}
	const advice = "set BASCULE_CONTEXT to a context file, or choose a context with `bascule context add` or `bascule context use`"
	return Context{}, unusable("no context", "was found: BASCULE_CONTEXT is not set, "+looked+"; "+advice)
}

// configFolder differs from os.UserConfigDir, because the CLI uses these variables on every system.
func configFolder() string {
	if folder := os.Getenv("XDG_CONFIG_HOME"); filepath.IsAbs(folder) {
		return filepath.Join(folder, "bascule")
	}
	if home := os.Getenv("HOME"); home != "" {
		return filepath.Join(home, ".config", "bascule")
	}
	return ""
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// savedContexts is the file that `bascule context` maintains.
type savedContexts struct {
	file, current string
	entries       map[string]any
}

func readSavedContexts(folder string) (savedContexts, error) {
	if folder == "" {
		return savedContexts{file: "the saved contexts"}, nil
	}
	saved := savedContexts{file: filepath.Join(folder, "contexts.toml")}
	name := "the contexts file " + saved.file
	text, err := readText(name, saved.file, contextMaxBytes)
	if errors.Is(err, fs.ErrNotExist) {
		return saved, nil
	} else if err != nil {
		return saved, err
	}
	table, err := parseTOML(name, string(text))
	if err != nil {
		return saved, err
	}
	if shown := unknownKey(table, "current", "context"); shown != "" {
		return saved, unusable(name, "has "+shown+"; the keys are `current` and `context`")
	}
	var ok bool
	if saved.current, ok = table["current"].(string); table["current"] != nil && (!ok || !contextName.MatchString(saved.current)) {
		return saved, unusable(name, "needs `current` to be the name of a context; set it with `bascule context use`")
	}
	if saved.entries, ok = table["context"].(map[string]any); table["context"] != nil && !ok {
		return saved, unusable(name, "needs `context` to be tables such as [context.NAME]")
	}
	return saved, nil
}

func (s savedContexts) load(name string) (Context, error) {
	entry, ok := s.entries[name].(map[string]any)
	if !ok {
		known := cmp.Or(strings.Join(slices.Sorted(maps.Keys(s.entries)), ", "), "none")
		problem := fmt.Sprintf("is not in %s (saved: %s); add it with `bascule context add`, or give the path of a context file", s.file, known)
		return Context{}, unusable("the context `"+name+"`", problem)
	}
	shown := fmt.Sprintf("the context `%s` in %s", name, s.file)
	if value, isReference := entry["file"]; isReference {
		path, _ := value.(string)
		if _, hasRole := entry["role"]; hasRole {
			return Context{}, unusable(shown, "has `role`, which cannot be combined with `file`; remove it")
		} else if path == "" || keyMaterial.MatchString(path) {
			return Context{}, unusable(shown, "needs `file` to be the path of a context file")
		}
		return LoadContext(relativeTo(s.file, path))
	}
	endpoints, paths, err := parseSettings(shown, s.file, entry)
	if err != nil {
		return Context{}, err
	}
	return loadCredentials(s.file, endpoints, paths)
}
