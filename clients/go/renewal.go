// This file notices when the files of a client's certificate were replaced.

package bascule

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"maps"
	"os"
	"runtime"
	"sync"
	"time"
	"weak"
)

const checkInterval = time.Second

// origins maps each certificate from LoadContext, by a weak pointer, to its credentialFiles. So the files follow the
// certificate into a copy of a Context or its TLS settings, and do not apply to a certificate that replaces it.
var origins sync.Map

func rememberOrigin(leaf *x509.Certificate, files credentialFiles) {
	key := weak.Make(leaf)
	origins.Store(key, files)
	runtime.AddCleanup(leaf, origins.Delete, any(key))
}

// renewal has the files, and what they held when they were last usable.
type renewal struct {
	mutex   sync.Mutex
	files   credentialFiles
	checked time.Time
}

// newRenewal returns nil unless the CA and the certificate are those that LoadContext read.
func newRenewal(config *tls.Config) *renewal {
	if len(config.Certificates) != 1 {
		return nil
	}
	origin, _ := origins.Load(weak.Make(config.Certificates[0].Leaf))
	files, ok := origin.(credentialFiles)
	if !ok || !files.roots().Equal(config.RootCAs) {
		return nil
	}
	return &renewal{files: files}
}

// changed returns new credentials, or nil. Unusable files are ignored, since a renewal replaces them one by one.
// The caller holds the mutex.
func (r *renewal) changed(now time.Time) *tls.Config {
	if now.Sub(r.checked) < checkInterval {
		return nil
	}
	r.checked = now
	for _, path := range r.files.paths {
		// Reading a pipe again would block.
		if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() {
			return nil
		}
	}
	found, err := r.files.read()
	if err != nil || maps.EqualFunc(found.pem, r.files.pem, bytes.Equal) {
		return nil
	}
	for _, pem := range found.pem {
		// The parser would take the first certificates of a half-written file.
		if bytes.Count(pem, []byte("-----BEGIN ")) != bytes.Count(pem, []byte("-----END ")) {
			return nil
		}
	}
	config, err := found.config()
	if err != nil {
		return nil
	}
	r.files = found
	return config
}

// renew switches to new credentials, if the files have some.
func (c *Client) renew() {
	if c.renewal == nil {
		return
	}
	c.renewal.mutex.Lock()
	defer c.renewal.mutex.Unlock()
	renewed := c.renewal.changed(time.Now())
	if renewed == nil {
		return
	}
	c.mutex.Lock()
	defer c.mutex.Unlock()
	c.tls = c.tls.Clone()
	c.tls.RootCAs, c.tls.Certificates = renewed.RootCAs, renewed.Certificates
	// A resumed TLS session would keep the old certificate.
	c.tls.ClientSessionCache = nil
	c.disconnect()
}
