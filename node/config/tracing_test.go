package config

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestConfig_TracingMistakes(t *testing.T) {
	t.Parallel()
	file := func(text string) string {
		path := filepath.Join(t.TempDir(), "headers")
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	for _, test := range []struct {
		name, want string
		change     func(*TracingConfig)
	}{
		{"no URL", "tracing.endpoint: want the URL", func(c *TracingConfig) { c.Endpoint = "collector:4318" }},
		{"a password in it", "tracing.endpoint: must not contain credentials", func(c *TracingConfig) { c.Endpoint = "https://me:hunter2@collector" }},
		{"broken with a password", "tracing.endpoint: is not a URL", func(c *TracingConfig) { c.Endpoint = "https://me:hunter2@[collector" }},
		{"a query", "tracing.endpoint: has a query", func(c *TracingConfig) { c.Endpoint = "https://collector?key=hunter2" }},
		{"no header", "tracing.headers_file: line 2 of ", func(c *TracingConfig) { c.HeadersFile = file("A: b\nhunter2\n") }},
		{"a bad value", "tracing.headers_file: line 1 of ", func(c *TracingConfig) { c.HeadersFile = file("A: hunter2\x01\n") }},
		{"no authorities", "tracing.ca: ", func(c *TracingConfig) { c.CA = file("nothing") }},
		{"no queue", "tracing.queue: ", func(c *TracingConfig) { c.Queue = 0 }},
		{"sampling below nothing", "tracing.sample_one_in: ", func(c *TracingConfig) { c.SampleOneIn = -1 }},
	} {
		cfg := Default()
		test.change(&cfg.Tracing)
		err := cfg.Validate()
		if err == nil || !strings.Contains(err.Error(), test.want) {
			t.Errorf("%s: %v, want %q", test.name, err, test.want)
		}
		if err != nil && strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%s: the mistake tells a secret: %v", test.name, err)
		}
	}
}
