// This file tests which context is found. Each names a CA file that is missing, so the error shows which it was.

package bascule

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestFindingAContext(t *testing.T) {
	settings := func(name string) string { return one + strings.Replace(files, "ca.pem", name+".pem", 1) }
	saved := "[context.inline]\n" + settings("inline") + "[context.linked]\nfile = '../../other.toml'\n" +
		"[context.role]\nrole = 'r'\n" + settings("role") + "[context.mixed]\nfile = 'x'\nrole = 'r'\n"
	for _, row := range []struct{ argument, variable, xdg, store, want string }{
		{"", "", "", saved, "default.pem"},
		{"", "", "relative", saved, "default.pem"},
		{"", "", "", "current = 'inline'\n" + saved, "/.config/bascule/inline.pem"},
		{"", "linked", "", "current = 'inline'\n" + saved, "other.pem"},
		{"inline", "linked", "", saved, "inline.pem"},
		{"", "./inline", "", saved, "local.pem"},
		{"", "inline", "", "", "local.pem"},
		{"", "", "", "current = 'inline'", "`inline` is not in"},
		{"", "nope", "", saved, "(saved: inline, linked, mixed, role)"},
		{"role", "", "", saved, "has `role`"},
		{"mixed", "", "", saved, "has `role`"},
		{"", "", "", "curent = 'a'", "`curent`"},
		{"", "", "", "current = 1", "`current`"},
		{"", "", "/absent", "", "/absent/bascule/context.toml does not exist; set BASCULE_CONTEXT"},
	} {
		home := t.TempDir()
		t.Chdir(home)
		t.Setenv("HOME", home)
		t.Setenv("XDG_CONFIG_HOME", strings.Replace(row.xdg, "/", home+"/", 1))
		t.Setenv("BASCULE_CONTEXT", row.variable)
		for path, text := range map[string]string{
			".config/bascule/contexts.toml": row.store,
			".config/bascule/context.toml":  settings("default"),
			"other.toml":                    settings("other"),
			"inline":                        settings("local"),
		} {
			if os.MkdirAll(filepath.Dir(path), 0o700) != nil || os.WriteFile(path, []byte(text), 0o600) != nil {
				t.Fatal("cannot write", path)
			}
		}
		if _, err := FindContext(row.argument); !strings.Contains(fmt.Sprint(err), row.want) || failureOf(err).Kind != KindContext {
			t.Errorf("got %v, want %s", err, row.want)
		}
	}
}

func TestContentIsRefusedAndNotShown(t *testing.T) {
	for _, word := range []string{"-----BEGIN SECRET", "-----BEGINSECRET", "a\nSECRET"} {
		t.Setenv("BASCULE_CONTEXT", word)
		for argument, origin := range map[string]string{"": "BASCULE_CONTEXT", word: "the context argument"} {
			_, err := FindContext(argument)
			text := fmt.Sprint(err)
			if !strings.Contains(text, origin+" must be") || strings.Contains(text, "SECRET") || failureOf(err).Kind != KindContext {
				t.Errorf("%q: got %v", word, err)
			}
		}
	}
}
