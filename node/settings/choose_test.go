package settings

import (
	"fmt"
	"strings"
	"testing"

	"sluice/authapi"
	"sluice/node/adminapi"
	"sluice/node/config"
	"sluice/raftfsm/state"
)

// The newest version that goes with the node's own configuration runs, and never one older than what runs.
func TestChooseSettings(t *testing.T) {
	t.Parallel()
	base := liveBase(t, liveFile)
	version := func(n uint64, text string) state.Settings { return state.Settings{Version: n, Text: text} }
	good := func(limit int) string { return fmt.Sprintf("[limits.user]\nlimit = %d\n", limit) }
	const bad = "[scopes]\nresources = [\"things\"]\n" // the file's route needs another
	for _, test := range []struct {
		name    string
		kept    []state.Settings
		running *runningSettings
		want    uint64 // version
		limit   int64
		problem bool
	}{
		{"none", nil, nil, 0, 70, false},
		{"the newest", []state.Settings{version(1, good(1)), version(2, good(2))}, nil, 2, 2, false},
		{"the newest that fits", []state.Settings{version(1, good(1)), version(2, bad)}, nil, 1, 1, true},
		{"the newest that can be built", []state.Settings{version(1, good(1)), version(2, "[[routes]]\npath = \"/\u00a0\"\nrules = [{ methods = [\"GET\"] }]")}, nil, 1, 1, true},
		{"none fits", []state.Settings{version(1, bad)}, nil, 0, 70, true},
		{"what runs stays", []state.Settings{version(1, good(1)), version(2, good(2)), version(3, bad)}, &runningSettings{version: 2, text: good(2)}, 2, 0, true},
		{"what runs is forgotten", []state.Settings{version(30, bad)}, &runningSettings{version: 2, text: good(2)}, 2, 0, true},
		{"another history", []state.Settings{version(1, good(1))}, &runningSettings{version: 2, text: good(2)}, 1, 1, false},
		{"another history of the same length", []state.Settings{version(2, good(1))}, &runningSettings{version: 2, text: good(2)}, 2, 1, false},
		{"a history without any", nil, &runningSettings{version: 2, text: good(2)}, 0, 70, false},
	} {
		got := chooseSettings(base, test.kept, test.running)
		if got.version != test.want || got.live.Config.Limits.User.Limit != test.limit || (got.problem != nil) != test.problem {
			t.Errorf("%s: version %d, limit %d, problem %v", test.name, got.version, got.live.Config.Limits.User.Limit, got.problem)
		}
	}
}

// TestSettings_KeptTemplatesStayInForce has a path that an earlier version took in settings that are in force.
func TestSettings_KeptTemplatesStayInForce(t *testing.T) {
	t.Parallel()
	const text = "[[routes]]\npath = \"/users/{id}\"\nrules = [{ methods = [\"GET\"] }]\n"
	base := config.Default()
	applied, err := base.WithSettings("s.toml", text)
	if err != nil || !applied.Templates() {
		t.Fatalf("new settings have no template: %v", err)
	}
	for _, templates := range []bool{false, true} {
		next := chooseSettings(base, []state.Settings{{Version: 1, Text: text, Templates: templates}}, nil)
		if next.version != 1 || next.problem != nil {
			t.Fatalf("version %d is in force: %v", next.version, next.problem)
		}
		live, err := next.live.Config.APILive()
		if err != nil || authapi.CheckPolicies(live.Limit, live.Routes) != nil {
			t.Fatalf("the API does not take them: %v", err)
		}
		changes := next.live.Config.LiveChanges(&applied.Config)
		if live.Routes[0].Template != templates || (len(changes) == 0) != templates {
			t.Errorf("stored with templates = %v: got %+v, and applying them again changes %v", templates, live.Routes[0], changes)
		}
	}
}

func TestChangesText_IsBounded(t *testing.T) {
	t.Parallel()
	long := make([]adminapi.SettingChange, 100)
	for i := range long {
		text := strings.Repeat("x", 50)
		long[i] = adminapi.SettingChange{Key: fmt.Sprint("key", i), To: &text}
	}
	if text := changesText(long); len(text) > maxChangesText+30 || !strings.HasSuffix(text, " more") {
		t.Errorf("%d bytes: %q", len(text), text)
	}
}
