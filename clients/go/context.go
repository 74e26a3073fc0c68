// This file reads a context file and the credentials that it names. Errors never quote content, which could be a
// private key.

package bascule

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/BurntSushi/toml"
)

const (
	contextMaxBytes = 64 * 1024
	pemMaxBytes     = 1024 * 1024
)

var (
	fileKeys     = []string{"ca", "certificate", "key"}
	endpointForm = regexp.MustCompile(`^https://([A-Za-z0-9._-]+|\[[0-9A-Fa-f:.]+\])(?::([0-9]{1,5}))?/?$`)
	keyName      = regexp.MustCompile(`^[\w-]{1,32}$`)
	keyMaterial  = regexp.MustCompile(`-----BEGIN|[\x00-\x1f]|^[A-Za-z0-9+=][A-Za-z0-9+/=]{63,}$`)
)

// Context is a cluster's endpoints and the client's credentials. It is not related to context.Context.
type Context struct {
	// Endpoints have the form https://host:port.
	Endpoints []string
	// TLS has the cluster's CA and the client's certificate.
	TLS *tls.Config
}

// LoadContext reads a context file, such as `basculed issue` writes. It fails with an [*Error] of [KindContext].
func LoadContext(file string) (Context, error) {
	file = expandHome(file)
	text, err := readText("the context file "+file, file, contextMaxBytes)
	if err != nil {
		return Context{}, err
	}
	endpoints, paths, err := parseContext(file, string(text))
	if err != nil {
		return Context{}, err
	}
	name := func(key string) string { return fmt.Sprintf("the file %s (`%s` in %s)", paths[key], key, file) }
	pem := map[string][]byte{}
	for _, key := range fileKeys {
		if pem[key], err = readText(name(key), paths[key], pemMaxBytes); err != nil {
			return Context{}, err
		}
		if key != "key" && !x509.NewCertPool().AppendCertsFromPEM(pem[key]) {
			return Context{}, unusable(name(key), "has no valid certificate; check that it is the right file")
		}
	}
	identity, err := tls.X509KeyPair(pem["certificate"], pem["key"])
	if err != nil {
		problem := "is not the unencrypted private key of " + paths["certificate"] + "; use the key issued with it"
		return Context{}, unusable(name("key"), problem)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(pem["ca"])
	return Context{endpoints, &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{identity}}}, nil
}

// address returns the host:port of an endpoint, or "" if it is malformed.
func address(endpoint string) string {
	found := endpointForm.FindStringSubmatch(endpoint)
	if found == nil {
		return ""
	}
	if found[2] == "" {
		return found[1] + ":443"
	}
	if port, err := strconv.ParseUint(found[2], 10, 16); err != nil || port == 0 {
		return ""
	}
	return found[1] + ":" + found[2]
}

// parseContext returns the endpoints in the text of a context file, and the path for each of fileKeys.
func parseContext(file, text string) ([]string, map[string]string, error) {
	name := "the context file " + file
	var table map[string]any
	if _, err := toml.Decode(text, &table); err != nil {
		where := ""
		if syntax, ok := errors.AsType[toml.ParseError](err); ok {
			where = fmt.Sprintf(" at line %d", syntax.Position.Line)
		}
		return nil, nil, unusable(name, "is not valid TOML"+where+"; each line must be like `ca = \"authority.pem\"`")
	}
	if role, ok := table["role"]; ok && role != "" {
		return nil, nil, unusable(name, "has `role`, which only the CLI supports; remove it, and pass a session token instead")
	}
	for _, key := range slices.Sorted(maps.Keys(table)) {
		if key == "endpoint" || key == "endpoints" || key == "role" || slices.Contains(fileKeys, key) {
			continue
		}
		shown := "an unknown key"
		if keyName.MatchString(key) {
			shown = "the unknown key `" + key + "`"
		}
		return nil, nil, unusable(name, "has "+shown+"; the keys are `endpoint`, `ca`, `certificate` and `key`")
	}
	endpoints, err := parseEndpoints(name, table)
	if err != nil {
		return nil, nil, err
	}
	paths := map[string]string{}
	for _, key := range fileKeys {
		value, _ := table[key].(string)
		if value == "" || keyMaterial.MatchString(value) {
			return nil, nil, unusable(name, "needs `"+key+"` to be the path of a PEM file")
		}
		if paths[key] = expandHome(value); !filepath.IsAbs(paths[key]) {
			// Join would remove "..", which is wrong after a symbolic link.
			paths[key] = filepath.Dir(file) + string(filepath.Separator) + value
		}
	}
	return endpoints, paths, nil
}

func parseEndpoints(name string, table map[string]any) ([]string, error) {
	value, singular := table["endpoint"]
	if plural, ok := table["endpoints"]; ok {
		if singular {
			return nil, unusable(name, "has both `endpoint` and `endpoints`; keep one of them")
		}
		value = plural
	}
	var endpoints []string
	switch value := value.(type) {
	case string:
		endpoints = strings.Split(value, ",")
	case []any:
		for _, item := range value {
			text, _ := item.(string)
			endpoints = append(endpoints, text)
		}
	}
	for at := range endpoints {
		endpoints[at] = strings.TrimSpace(endpoints[at])
	}
	if !validEndpoints(endpoints) {
		return nil, unusable(name, "needs `endpoint` to be one or more addresses of the form https://host:port")
	}
	return endpoints, nil
}

func validEndpoints(endpoints []string) bool {
	return len(endpoints) > 0 && !slices.ContainsFunc(endpoints, func(it string) bool { return address(it) == "" })
}

func expandHome(path string) string {
	if rest, ok := strings.CutPrefix(path, "~/"); ok {
		if home, err := os.UserHomeDir(); err == nil {
			return filepath.Join(home, rest)
		}
	}
	return path
}

func readText(name, path string, maxBytes int64) ([]byte, error) {
	var content []byte
	file, err := os.Open(path)
	if err == nil {
		defer file.Close()
		content, err = io.ReadAll(io.LimitReader(file, maxBytes+1))
	}
	if withPath, ok := errors.AsType[*fs.PathError](err); ok {
		err = withPath.Err
	}
	switch {
	case err != nil:
		return nil, &Error{Kind: KindContext, Message: fmt.Sprintf("%s cannot be read: %v", name, err), cause: err}
	case int64(len(content)) > maxBytes:
		return nil, unusable(name, fmt.Sprintf("is larger than %d bytes; check that it is the right file", maxBytes))
	case !utf8.Valid(content):
		return nil, unusable(name, "is not UTF-8 text; save it as UTF-8")
	}
	return bytes.TrimPrefix(content, []byte("\ufeff")), nil
}

func unusable(name, problem string) error {
	return &Error{Kind: KindContext, Message: name + " " + problem}
}
