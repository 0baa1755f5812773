package config

import (
	"strings"
	"testing"
)

func TestCalendarWindows(t *testing.T) {
	t.Parallel()
	const text = "[limits.api_key]\nwindow = \"month\"\ntime_zone = \"Asia/Tokyo\"\n[plans.pro]\nlimit = 9\nanchor_day = 31\n"
	cfg, err := Load(write(t, minimal+text), append(secretVariables(), "SLUICE_LIMITS__USER__WINDOW=week"))
	if err != nil {
		t.Fatal(err)
	}
	for want, r := range map[string]RuleConfig{"month from day 31 in Asia/Tokyo": cfg.Plans["pro"], "week": cfg.Limits.User} {
		rule, err := r.rule()
		if w, ok := rule.Calendar(); err != nil || !ok || w.String() != want || r.Algorithm != "fixed_window" {
			t.Errorf("got %+v, %v, want %s", r, err, want)
		}
	}
	next, err := cfg.WithSettings("new", "[limits.user]\nwindow = \"week\"\nanchor_day = 7")
	if err != nil || len(cfg.LiveChanges(&next.Config)) != 1 || len(Removed(&LiveSettings{Config: cfg}, &next).Keys) != 1 {
		t.Errorf("another anchor day is not shown as one change that removes the running periods: %v", err)
	}
	for lines, want := range map[string]string{
		`window = "monthly"`:                           `calendar windows are "day"`,
		`time_zone = "UTC"`:                            "if time_zone or anchor_day is set",
		"window = 'day'\nalgorithm = 'sliding_window'": "limits.user.algorithm",
		"window = 'day'\ntime_zone = 'Tokyo'":          "limits.user.time_zone",
		"window = 'year'\nanchor_day = 2":              "limits.user.anchor_day",
		"[auth]\ntoken_ttl = 'day'":                    "want a duration",
	} {
		if _, err := Load(write(t, minimal+"[limits.user]\n"+lines), secretVariables()); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %s", lines, err, want)
		}
	}
}
