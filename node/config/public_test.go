package config

import (
	"strings"
	"testing"
)

func TestNotes_OpenDoor(t *testing.T) {
	t.Parallel()
	const exempt = "[limits.key_ceiling]\nexempt_environments = [\"test\"]"
	for _, tt := range []struct{ registration, more, want string }{
		{"open", "", ""},
		{"closed", exempt, ""},
		{"open", exempt, "a key with any limit"},
	} {
		variables := append(secretVariables(), "SLUICE_AUTH__REGISTRATION="+tt.registration)
		cfg, err := Load(write(t, minimal+"[[routes]]\npath = \"/orders\"\nrules = [{ methods = ['*'] }]\n"+tt.more), variables)
		if err != nil {
			t.Fatal(err)
		}
		if got := strings.Join(cfg.Notes(), "\n"); !strings.Contains(got, tt.want) || strings.Contains(got, "docs/operate/checklist.md") != (tt.want != "") {
			t.Errorf("%s %s: got %q, want %q", tt.registration, tt.more, got, tt.want)
		}
		if got := strings.Join(new(Config).DoorNotes(&cfg), "\n"); !strings.Contains(got, tt.want) || len(cfg.DoorNotes(&cfg)) > 0 {
			t.Errorf("%s %s: a change to it has the notes %q, want %q once", tt.registration, tt.more, got, tt.want)
		}
	}
}
