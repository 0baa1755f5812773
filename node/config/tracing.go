package config

import (
	"crypto/x509"
	"errors"
	"net/url"
	"time"

	"sluice/node/base/tomlfile"
	"sluice/node/report/tracing"
	"sluice/node/secret"
)

// TracingConfig says where traces go, and how many.
type TracingConfig struct {
	Endpoint    string            `toml:"endpoint"`      // URL of a collector that takes OTLP over HTTP; "": nothing is traced
	HeadersFile string            `toml:"headers_file"`  // lines "Name: value", sent with every batch
	CA          string            `toml:"ca"`            // PEM; authorities of the collector's certificate; "": the system's
	SampleOneIn int64             `toml:"sample_one_in"` // of the traces that begin here
	Timeout     tomlfile.Duration `toml:"timeout"`       // of one batch
	Queue       int               `toml:"queue"`         // spans
}

var defaultTracing = TracingConfig{SampleOneIn: 100, Timeout: tomlfile.Duration(5 * time.Second), Queue: 4096}

// Load translates the section for package tracing. It reads the files. The caller adds the node's identity and the logger.
func (c TracingConfig) Load() (tracing.Config, error) {
	headers, err := c.ReadHeaders()
	if err != nil {
		return tracing.Config{}, err
	}
	roots, err := c.ReadRoots()
	if err != nil {
		return tracing.Config{}, err
	}
	return tracing.Config{
		Endpoint: c.Endpoint, Headers: headers, RootCAs: roots, SampleOneIn: c.SampleOneIn, Timeout: c.Timeout.D(), Queue: c.Queue,
	}, nil
}

// ReadHeaders reads HeadersFile. The error names a line and never what is in it.
func (c TracingConfig) ReadHeaders() (map[string]string, error) {
	return secret.ReadHeaders(c.HeadersFile)
}

// ReadRoots returns the certificates in CA, or nil for the system's.
func (c TracingConfig) ReadRoots() (*x509.CertPool, error) {
	if c.CA == "" {
		return nil, nil
	}
	return secret.LoadPool(c.CA)
}

func (c TracingConfig) checkEndpoint() error {
	u, err := url.Parse(c.Endpoint)
	switch {
	case err != nil:
		return errors.New("is not a URL") // what url.Parse says repeats it, and it may hold a password
	case u.Scheme != "http" && u.Scheme != "https" || u.Host == "":
		return errors.New("want the URL of a collector, as in \"http://127.0.0.1:4318\"")
	case u.User != nil:
		return errors.New("must not contain credentials; put them in tracing.headers_file")
	case u.RawQuery != "" || u.Fragment != "":
		return errors.New("has a query or a fragment")
	}
	return nil
}

func (v *validator) tracing() {
	t := v.c.Tracing
	v.count("tracing.sample_one_in", t.SampleOneIn, 0, 1_000_000_000)
	v.between("tracing.timeout", t.Timeout, tomlfile.Duration(100*time.Millisecond), tomlfile.Duration(time.Minute))
	v.count("tracing.queue", int64(t.Queue), 1, 1<<20)
	if t.Endpoint != "" {
		if err := t.checkEndpoint(); err != nil {
			v.fail("tracing.endpoint", "%v", err)
		}
	}
	if _, err := t.ReadHeaders(); err != nil {
		v.fail("tracing.headers_file", "%v", err)
	}
	if _, err := t.ReadRoots(); err != nil {
		v.fail("tracing.ca", "%v", err)
	}
}
