package config

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestOnFailure(t *testing.T) {
	t.Parallel()
	const (
		serve     = "on_failure = 'serve'\n"
		stale     = "auth.on_stale = 'serve'\n"
		available = "limits.on_isolation = 'available'\n"
	)
	for name, tt := range map[string]struct {
		text, variable, problem string
		serves, inDoubt, note   bool
	}{
		"default":              {},
		"serve":                {text: serve, serves: true, inDoubt: true},
		"the example":          {text: exampleText(t, false), variable: "SLUICE_ON_FAILURE=serve", serves: true, inDoubt: true},
		"all three":            {text: serve + stale + available, serves: true, inDoubt: true},
		"the older two":        {text: stale + available, serves: true},
		"on_stale alone":       {text: stale, note: true},
		"on_isolation alone":   {text: available, note: true},
		"conflict in the file": {text: serve + "auth.on_stale = 'refuse'", problem: `auth.on_stale: "refuse" conflicts with on_failure`},
		"conflicting variable": {text: serve, variable: "SLUICE_LIMITS__ON_ISOLATION=strict", problem: "remove limits.on_isolation"},
		"refuse, but serve":    {text: "on_failure = 'refuse'\n" + stale, problem: `auth.on_stale: "serve" conflicts with on_failure`},
		"unknown":              {text: "on_failure = 'open'", problem: `on_failure: want "refuse" or "serve"`},
	} {
		t.Run(name, func(t *testing.T) {
			environ := append(secretVariables(), "SLUICE_JOIN=127.0.0.1:1", "SLUICE_PEER__ADVERTISE=127.0.0.1:2", tt.variable)
			cfg, err := Load(write(t, tt.text), environ)
			if tt.problem != "" {
				if err == nil || !strings.Contains(err.Error(), tt.problem) {
					t.Fatalf("got %v, want %s", err, tt.problem)
				}
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			live, err := cfg.WithSettings("live", "limits.user.limit = 5")
			if err != nil {
				t.Fatal(err)
			}
			var shown strings.Builder
			if err := cfg.Show(&shown); err != nil {
				t.Fatal(err)
			}
			again, err := Load(write(t, shown.String()), environ)
			if err != nil {
				t.Fatalf("what is shown cannot be read: %v", err)
			}
			for _, c := range []Config{cfg, live.Config, again} {
				note := strings.Contains(strings.Join(c.Notes(), "\n"), "alone does not keep the API up")
				if c.ServesWithoutLeader() != tt.serves || c.Limiter().ServeInDoubt != tt.inDoubt || note != tt.note {
					t.Errorf("serves %v, in doubt %v, note %v", c.ServesWithoutLeader(), c.Limiter().ServeInDoubt, note)
				}
			}
		})
	}
}

func TestRestoreSharesAfter(t *testing.T) {
	t.Parallel()
	const hourly = "limits.api_key = { limit = 5000, window = '1h' }\n"
	for text, tt := range map[string]struct {
		delay         time.Duration
		note, problem string
	}{
		"":                             {note: "limits.api_key refuses all requests for about 1m."},
		hourly:                         {note: "limits.api_key refuses all requests for about 1h."},
		"limits.user.window = '10m'":   {note: "limits.user refuses all requests for about 10m."},
		"limits.api_key.window = '1d'": {note: "limits.anonymous refuses all requests for about 1m."}, // a quota loses no share
		"restore_shares_after = '1m'":  {delay: time.Minute},
		"restore_shares_after = '32d'": {problem: "restore_shares_after: want 0s to 31d"},
		"on_failure = 'serve'":         {},

		"on_failure = 'serve'\nrestore_shares_after = '1m'": {},
	} {
		cfg, err := Load(write(t, text), append(secretVariables(), "SLUICE_JOIN=127.0.0.1:1", "SLUICE_PEER__ADVERTISE=127.0.0.1:2"))
		if err != nil || tt.problem != "" {
			if tt.problem == "" || !strings.Contains(fmt.Sprint(err), tt.problem) {
				t.Errorf("%q: the error is %v, want %q", text, err, tt.problem)
			}
			continue
		}
		if got := cfg.RestoreDelay(); got != tt.delay {
			t.Errorf("%q: the delay is %v, want %v", text, got, tt.delay)
		}
		if got := strings.Join(cfg.PowerCutNotes(), ""); !strings.Contains(got, tt.note) || (got == "") != (tt.note == "") {
			t.Errorf("%q: the note is %q, want %q", text, got, tt.note)
		}
	}
}
