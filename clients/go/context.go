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
//
// A client picks up renewed credentials from the files that it names, unless you change TLS.RootCAs or TLS.Certificates.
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
	return loadCredentials(file, endpoints, paths)
}

// loadCredentials reads the files that the context in file names.
func loadCredentials(file string, endpoints []string, paths map[string]string) (_ Context, err error) {
	files := credentialFiles{paths: map[string]string{}, names: map[string]string{}}
	for key, path := range paths {
		files.paths[key], files.names[key] = absolute(path), fmt.Sprintf("the file %s (`%s` in %s)", path, key, file)
	}
	if files, err = files.read(); err != nil {
		return Context{}, err
	}
	config, err := files.config()
	if err != nil {
		return Context{}, err
	}
	rememberOrigin(config.Certificates[0].Leaf, files)
	return Context{endpoints, config}, nil
}

// credentialFiles has, for each of fileKeys, the path, what errors call it, and its content.
type credentialFiles struct {
	paths, names map[string]string
	pem          map[string][]byte
}

// read returns a copy with the present content.
func (f credentialFiles) read() (_ credentialFiles, err error) {
	f.pem = map[string][]byte{}
	for _, key := range fileKeys {
		if f.pem[key], err = readText(f.names[key], f.paths[key], pemMaxBytes); err != nil {
			return credentialFiles{}, err
		}
	}
	return f, nil
}

func (f credentialFiles) config() (*tls.Config, error) {
	for _, key := range []string{"ca", "certificate"} {
		if !x509.NewCertPool().AppendCertsFromPEM(f.pem[key]) {
			return nil, unusable(f.names[key], "has no valid certificate; check that it is the right file")
		}
	}
	identity, err := tls.X509KeyPair(f.pem["certificate"], f.pem["key"])
	if err == nil && identity.Leaf == nil {
		// GODEBUG can keep X509KeyPair from setting it.
		identity.Leaf, err = x509.ParseCertificate(identity.Certificate[0])
	}
	if err != nil {
		problem := "is not the unencrypted private key of " + f.paths["certificate"] + "; use the key issued with it"
		return nil, unusable(f.names["key"], problem)
	}
	return &tls.Config{RootCAs: f.roots(), Certificates: []tls.Certificate{identity}}, nil
}

func (f credentialFiles) roots() *x509.CertPool {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(f.pem["ca"])
	return roots
}

// absolute keeps a path valid if the program changes its working directory. Unlike filepath.Abs, it keeps "..".
func absolute(path string) string {
	folder, err := os.Getwd()
	// On Windows, a path that is not absolute can still start with a drive or a separator.
	if err != nil || filepath.VolumeName(path) != "" || os.IsPathSeparator(path[0]) {
		return path
	}
	return folder + string(filepath.Separator) + path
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
	table, err := parseTOML(name, text)
	if err != nil {
		return nil, nil, err
	}
	return parseSettings(name, file, table)
}

func parseTOML(name, text string) (map[string]any, error) {
	var table map[string]any
	if _, err := toml.Decode(text, &table); err != nil {
		where := ""
		if syntax, ok := errors.AsType[toml.ParseError](err); ok {
			where = fmt.Sprintf(" at line %d", syntax.Position.Line)
		}
		return nil, unusable(name, "is not valid TOML"+where+"; each line must be like `ca = \"authority.pem\"`")
	}
	return table, nil
}

// parseSettings is like parseContext, for a table in file that errors call name.
func parseSettings(name, file string, table map[string]any) ([]string, map[string]string, error) {
	if role, ok := table["role"]; ok && role != "" {
		return nil, nil, unusable(name, "has `role`, which only the CLI supports; remove it, and pass a session token instead")
	}
	if shown := unknownKey(table, "endpoint", "endpoints", "role", "ca", "certificate", "key"); shown != "" {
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
		paths[key] = relativeTo(file, value)
	}
	return endpoints, paths, nil
}

// unknownKey describes the first key that is not among known, or returns "".
func unknownKey(table map[string]any, known ...string) string {
	for _, key := range slices.Sorted(maps.Keys(table)) {
		switch {
		case slices.Contains(known, key):
		case keyName.MatchString(key):
			return "the unknown key `" + key + "`"
		default:
			return "an unknown key"
		}
	}
	return ""
}

func relativeTo(file, path string) string {
	if path = expandHome(path); filepath.IsAbs(path) {
		return path
	}
	// Join would remove "..", which is wrong after a symbolic link.
	return filepath.Dir(file) + string(filepath.Separator) + path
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
