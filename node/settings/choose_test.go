package settings

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"sluice/authapi/policy"
	"sluice/node/adminapi"
	"sluice/node/config"
	"sluice/raftfsm/state"
)

func TestNext_OnlyTheNewestRuns(t *testing.T) {
	t.Parallel()
	base := liveBase(t, liveFile)
	version := func(n uint64, text string) state.Settings { return state.Settings{Version: n, Text: text} }
	good := func(limit int) string { return fmt.Sprintf("[limits.user]\nlimit = %d\n", limit) }
	running := runningSettings{}.next(base, version(2, good(2)), nil)
	for _, test := range []struct {
		name   string
		newest state.Settings
		use    error
		limit  int64 // 0: the node refuses
	}{
		{"a newer one", version(3, good(3)), nil, 3},
		{"one that conflicts with the file's route", version(3, "[scopes]\nresources = [\"things\"]\n"), nil, 0},
		{"one that cannot be built", version(3, "[[routes]]\npath = \"/\u00a0\"\nrules = [{ methods = [\"GET\"] }]"), nil, 0},
		{"one that the API refuses", version(3, good(3)), errors.New("refused"), 0},
		{"another history", version(1, good(1)), nil, 1},
		{"another history of the same length", version(2, good(1)), nil, 1},
		{"a history without any", state.Settings{}, nil, 70},
	} {
		got := running.next(base, test.newest, func(*config.Config, uint64) error { return test.use })
		limit := got.live.Config.Limits.User.Limit
		if got.problem != nil {
			limit = 0
		}
		if limit != test.limit || got.newest != test.newest || (got.version == test.newest.Version) != (test.limit > 0) {
			t.Errorf("%s: version %d, limit %d, problem %v", test.name, got.version, limit, got.problem)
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
		next := runningSettings{}.next(base, state.Settings{Version: 1, Text: text, Templates: templates}, nil)
		if next.version != 1 || next.problem != nil {
			t.Fatalf("version %d is in force: %v", next.version, next.problem)
		}
		live, err := next.live.Config.APILive()
		if err != nil || policy.CheckPolicies(live.Limit, live.Routes) != nil {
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
