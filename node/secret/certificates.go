package secret

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"sluice/authapi/base/tick"
)

// certificateEvery is how often certificate files are polled.
const certificateEvery = 2 * time.Second

// Certificates holds a listener's certificate and, optionally, the authorities for client certificates. If a reload finds
// unusable files, the previous contents stay in use. It is safe for concurrent use.
type Certificates struct {
	certFile, keyFile string
	clientCA          string // name of the client_ca setting, for errors
	clientCAFile      string // "" if clients need no certificate
	log               *slog.Logger

	current atomic.Pointer[tls.Certificate]
	clients atomic.Pointer[x509.CertPool] // nil if clients need no certificate
	failing atomic.Bool                   // the files hold something that could not be used

	mu   sync.Mutex           // one reload at a time
	seen [3][sha256.Size]byte // hashes of the files at the last load; zero for an unreadable file
}

// OpenCertificates reads the files for the first time. table names the listener's settings in errors. If clientCA is "",
// clients need no certificate.
func OpenCertificates(table, certFile, keyFile, clientCA string, log *slog.Logger) (*Certificates, error) {
	c := &Certificates{certFile: certFile, keyFile: keyFile, clientCA: table + ".client_ca", clientCAFile: clientCA, log: log}
	cert, clients, held, err := c.load()
	if err != nil {
		return nil, fmt.Errorf("%s.tls_cert: %w", table, err)
	}
	c.seen = held
	c.current.Store(cert)
	c.clients.Store(clients)
	c.warnIfEnded()
	return c, nil
}

// load reads all files. held has the hashes of their contents.
func (c *Certificates) load() (cert *tls.Certificate, clients *x509.CertPool, held [3][sha256.Size]byte, err error) {
	cert, pair, err := LoadCertificate(c.certFile, c.keyFile)
	held[0], held[1] = pair[0], pair[1]
	if c.clientCAFile == "" {
		return cert, nil, held, err
	}
	text, caErr := os.ReadFile(c.clientCAFile)
	if caErr == nil {
		held[2] = sha256.Sum256(text)
		clients, caErr = parsePool(c.clientCAFile, text)
	}
	if caErr != nil {
		err = errors.Join(err, fmt.Errorf("%s: %w", c.clientCA, caErr))
	}
	return cert, clients, held, err
}

// LoadCertificate reads a certificate with its chain and its key. held has the hashes of the files that could be read, even
// after an error. Errors name the file. Symbolic links are followed.
func LoadCertificate(certFile, keyFile string) (cert *tls.Certificate, held [2][sha256.Size]byte, err error) {
	var texts [2][]byte
	var problems []error
	for i, path := range []string{certFile, keyFile} {
		var err error
		if texts[i], err = os.ReadFile(path); err != nil {
			problems = append(problems, err)
			continue
		}
		held[i] = sha256.Sum256(texts[i])
	}
	if err := errors.Join(problems...); err != nil {
		return nil, held, err
	}
	pair, err := ParseKeyPair(texts[0], texts[1])
	if err != nil {
		return nil, held, fmt.Errorf("%s and %s: %w", certFile, keyFile, err)
	}
	return &pair, held, nil
}

// Reload reads the files, and uses them if they have changed or force is set. On an error the previous certificate stays in
// use. Reload compares contents, because two writes within milliseconds can have the same size and modification time.
func (c *Certificates) Reload(force bool) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	cert, clients, held, err := c.load()
	if held == c.seen && !force {
		return nil
	}
	c.seen = held
	c.failing.Store(err != nil)
	if err != nil {
		c.log.Error("certificate not reloaded; the one in use stays", "error", err, "until", c.current.Load().Leaf.NotAfter)
		return err
	}
	c.current.Store(cert)
	c.clients.Store(clients)
	c.log.Info("certificate reloaded", "serial", cert.Leaf.SerialNumber.String(), "until", cert.Leaf.NotAfter)
	c.warnIfEnded()
	return nil
}

// warnIfEnded logs an expired certificate. It is still served: some clients may accept it, and the node's clock may be wrong.
func (c *Certificates) warnIfEnded() {
	if leaf := c.current.Load().Leaf; time.Now().After(leaf.NotAfter) {
		c.log.Warn("the certificate has ended", "at", leaf.NotAfter)
	}
}

// Expiry returns when the certificate in use expires, in Unix seconds. It returns 0 if c is nil.
func (c *Certificates) Expiry() float64 {
	if c == nil {
		return 0
	}
	return float64(c.current.Load().Leaf.NotAfter.Unix())
}

// Watch calls reload every two seconds, without force, until ctx ends. reload logs its own errors.
func Watch(ctx context.Context, reload func(force bool) error) {
	for tick.Pause(ctx, certificateEvery) {
		_ = reload(false) // it has logged its error
	}
}

// ListenerTLS returns a listener's configuration: TLS 1.2 or later, Go's default ciphers, and HTTP/1.1.
func ListenerTLS(choose func(*tls.ClientHelloInfo) *tls.Certificate) *tls.Config {
	return &tls.Config{
		MinVersion:     tls.VersionTLS12,
		NextProtos:     []string{"http/1.1"},
		GetCertificate: func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) { return choose(hello), nil },
	}
}

// Current returns the certificate in use, or nil if c is nil.
func (c *Certificates) Current() *tls.Certificate {
	if c == nil {
		return nil
	}
	return c.current.Load()
}

// PublicTLS returns the public listener's configuration, or nil if c is nil.
func (c *Certificates) PublicTLS() *tls.Config {
	if c == nil {
		return nil
	}
	return ListenerTLS(func(*tls.ClientHelloInfo) *tls.Certificate { return c.Current() })
}

// GRPCTLS returns the gRPC listener's configuration: HTTP/2, with client certificates if they are configured.
func (c *Certificates) GRPCTLS() *tls.Config {
	config := c.PublicTLS()
	config.NextProtos = []string{"h2"}
	c.askClients(config)
	return config
}

// askClients requires a client certificate from the current authorities, if any are configured. It disables session resumption,
// which would skip the verification.
func (c *Certificates) askClients(config *tls.Config) {
	if c.clientCAFile == "" {
		return
	}
	config.ClientAuth, config.ClientCAs, config.SessionTicketsDisabled = tls.RequireAndVerifyClientCert, c.clients.Load(), true
	config.GetConfigForClient = func(*tls.ClientHelloInfo) (*tls.Config, error) {
		now := config.Clone()
		now.GetConfigForClient, now.ClientCAs = nil, c.clients.Load()
		return now, nil
	}
}

// LoadPool reads the certificates of authorities.
func LoadPool(path string) (*x509.CertPool, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	return parsePool(path, text)
}

// AdminTLS returns the admin listener's configuration, with client certificates if they are configured. It requires TLS 1.3,
// because the callers are this program's own commands.
func (c *Certificates) AdminTLS() *tls.Config {
	config := c.PublicTLS()
	config.MinVersion = tls.VersionTLS13
	c.askClients(config)
	return config
}

// Failing reports whether the files hold something that could not be used. It is false for nil.
func (c *Certificates) Failing() bool { return c != nil && c.failing.Load() }
