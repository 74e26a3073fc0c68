// This file tests the parsing of context files.

package bascule

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
)

const (
	files = "ca = \"ca.pem\"\ncertificate = \"/pki/a.pem\"\nkey = \"~/a.key\"\n"
	one   = "endpoint = \"https://a:1\"\n"
)

func TestAddresses(t *testing.T) {
	for endpoint, want := range map[string]string{
		"https://node-1.example:6470":  "node-1.example:6470",
		"https://[::1]:6470/":          "[::1]:6470",
		"https://node":                 "node:443",
		"http://node:6470":             "",
		"node:6470":                    "",
		"https://node:0":               "",
		"https://node:65536":           "",
		"https://user:password@node:1": "",
		"https://node:1/path":          "",
	} {
		if got := address(endpoint); got != want {
			t.Errorf("%s: got %q, want %q", endpoint, got, want)
		}
	}
}

func TestEndpointsAndPaths(t *testing.T) {
	t.Setenv("HOME", "/home/app")
	want := map[string]string{"ca": "/etc/app/ca.pem", "certificate": "/pki/a.pem", "key": "/home/app/a.key"}
	for _, line := range []string{`endpoint = "https://a:1, https://b:2"`, `endpoints = ["https://a:1", "https://b:2"]`} {
		endpoints, paths, err := parseContext("/etc/app/context.toml", line+"\n"+files)
		if err != nil || !slices.Equal(endpoints, []string{"https://a:1", "https://b:2"}) || !maps.Equal(paths, want) {
			t.Errorf("%s: got %v, %v, %v", line, endpoints, paths, err)
		}
	}
}

func TestErrorsNameTheProblemAndQuoteNothing(t *testing.T) {
	for _, row := range [][2]string{
		{files, "`endpoint`"},
		{"endpoint = []\n" + files, "`endpoint`"},
		{"endpoint = [1]\n" + files, "`endpoint`"},
		{one + "endpoints = [\"https://b:2\"]\n" + files, "both"},
		{one + files + `role = "deploy"`, "`role`"},
		{one + files + `role = ["deploy"]`, "`role`"},
		{one + files + "colour = 1", "`colour`"},
		{one + files + strings.Repeat("SECRET", 10) + " = 1", "an unknown key"},
		{one + strings.Replace(files, "~/a.key", strings.Repeat("SECRET", 20), 1), "`key`"},
		{one + strings.Replace(files, "~/a.key", "-----BEGIN SECRET", 1), "`key`"},
		{one + "SECRET SECRET\n", "line 2"},
	} {
		_, _, err := parseContext("context.toml", row[0])
		if text := fmt.Sprint(err); !strings.Contains(text, row[1]) || strings.Contains(text, "SECRET") {
			t.Errorf("%q: got %s, want %s", row[0], text, row[1])
		}
	}
}
