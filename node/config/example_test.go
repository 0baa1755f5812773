package config

import (
	"os"
	"path/filepath"
	"reflect"
	"runtime"
	"strings"
	"testing"

	"sluice/node/secret"
)

func TestClusterExample_WorksAndPinsNoDefault(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile("../../cluster.example.toml")
	if err != nil {
		t.Fatal(err)
	}
	path := write(t, string(text))
	for _, name := range []string{"cluster.secret", "key.secret"} {
		if err := os.WriteFile(filepath.Join(filepath.Dir(path), name), []byte(secret.New()), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	cfg, err := Load(path, nil)
	if err != nil {
		t.Fatal(err)
	}
	if runtime.GOOS != "linux" { // there, restrict_local_operators has no effect, and a note says so
		cfg.Admin.LocalRole = "none"
	}
	if lines := strings.Count(string(text), "\n"); lines > 40 || cfg.Auth.Registration != "closed" || len(cfg.Notes()) > 0 {
		t.Errorf("the example has %d lines, %s registration, and the notes %q", lines, cfg.Auth.Registration, cfg.Notes())
	}
	values := func(text string) Config {
		cfg, _, err := readConfig(write(t, text), nil)
		if err != nil {
			t.Fatal(err)
		}
		cfg.origins = nil
		return cfg
	}
	whole := values(string(text))
	for line := range strings.Lines(string(text)) {
		setting := !strings.HasPrefix(line, "#") && strings.Contains(line, " = ")
		if setting && reflect.DeepEqual(values(strings.Replace(string(text), line, "", 1)), whole) {
			t.Errorf("this line only repeats a default: %s", line)
		}
	}
}
