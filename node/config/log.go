package config

import (
	"cmp"
	"crypto/x509"
	"errors"
	"io/fs"
	"log/slog"
	"net/url"
	"os"
	"path/filepath"
	"time"

	"sluice/authapi/billing/usage"
	"sluice/authapi/traffic/meter"
	"sluice/node/base/logging"
	"sluice/node/base/tomlfile"
	"sluice/node/report/accesslog"
	"sluice/node/report/tracing"
	"sluice/node/report/webhook"
	"sluice/node/secret"
)

// LogConfig configures the log on standard error.
type LogConfig struct {
	Level  string `toml:"level"`  // debug, info, warn, error
	Format string `toml:"format"` // json, text
}

var defaultLog = LogConfig{Level: "info", Format: "json"}

func (v *validator) log() {
	v.oneOf("log.level", v.c.Log.Level, "debug", "info", "warn", "error")
	v.oneOf("log.format", v.c.Log.Format, "json", "text")
}

// accessLog finds mistakes in the path. A file that cannot be written for another reason must not keep the node from starting, so the
// status reports that.
func (v *validator) accessLog() {
	settings := v.c.AccessLog
	if settings.Only != "" && settings.Only != accesslog.OnlyFailed {
		v.fail("access_log.only", `want "failed", or "" for all requests, not %s`, logging.Quote(settings.Only))
	}
	if settings.Path == "" || settings.Path == accesslog.Stdout {
		return
	}
	if info, err := os.Stat(settings.Path); err == nil && info.IsDir() {
		v.fail("access_log.path", "is a directory: name a file in it, such as %s", logging.Quote(filepath.Join(settings.Path, "access.log")))
	}
	dir := filepath.Dir(settings.Path)
	if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) {
		v.fail("access_log.path", "the directory %s does not exist: create it, and let the node's user write to it", logging.Quote(dir))
	}
}

// SlogLevel returns the configured level, or info if it is unknown.
func (c LogConfig) SlogLevel() slog.Level {
	var level slog.Level
	if level.UnmarshalText([]byte(c.Level)) != nil {
		return slog.LevelInfo
	}
	return level
}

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

// UsageConfig says how much use over time the cluster keeps, and where its days begin. All nodes should have the same values.
type UsageConfig struct {
	Retention     tomlfile.Duration `toml:"retention"`
	MaxBytes      int64             `toml:"max_bytes"`
	MaxRowsPerDay int64             `toml:"max_rows_per_day"` // 0: the default
	TimeZone      string            `toml:"time_zone"`        // "": UTC
}

var defaultUsage = UsageConfig{
	Retention: tomlfile.Duration(usage.DefaultRetention), MaxBytes: usage.DefaultMaxBytes, MaxRowsPerDay: usage.DefaultMaxRows, TimeZone: "UTC",
}

func (v *validator) usage() {
	if u := v.c.Usage; u != (UsageConfig{}) { // programs that do not know the section get the defaults
		v.between("usage.retention", u.Retention, day, 36500*day)
		v.count("usage.max_bytes", u.MaxBytes, 1<<20, 1<<50)
		v.count("usage.max_rows_per_day", cmp.Or(u.MaxRowsPerDay, usage.DefaultMaxRows), 100, 1e9)
		if _, err := meter.NewZone(u.TimeZone); err != nil {
			v.fail("usage.time_zone", "%s", err.Problem)
		}
	}
}

func (c UsageConfig) api() usage.Settings {
	zone, _ := meter.NewZone(c.TimeZone) // it was validated
	return usage.Settings{Retention: c.Retention.D(), MaxBytes: c.MaxBytes, MaxRows: c.MaxRowsPerDay, Zone: zone}
}

func (v *validator) webhooks() {
	webhook.Check(v.c.Webhooks, v.fail)
	for i, e := range v.c.Webhooks {
		if !e.SelectsAll() {
			v.organizations(webhook.Key(i)+".organizations", e.Organizations)
		}
	}
}
