package config

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"sluice/authapi/policy"
	"sluice/limiter"
	"sluice/node/base/tomlfile"
)

// manyPolicies are policies that all count the same requests, five lines each.
func manyPolicies(n int) string {
	var b strings.Builder
	for i := range n {
		fmt.Fprintf(&b, "[[limits.policies]]\nname = \"p%d\"\nby = [\"key\"]\nlimit = 1\nwindow = \"1s\"\n", i)
	}
	return b.String()
}

func TestLoadConfig_Policies(t *testing.T) {
	t.Parallel()
	text := minimal + manyPolicies(7) + `
[[limits.policies]]
name = "pro-day"
by = ["organization", "route"]
plans = ["pro", "none"]
routes = ["a"]
layers = ["user"]
limit = 5000
window = "24h"
algorithm = "fixed_window"
shadow = true
[plans.pro]
limit = 1
[[routes]]
path = "/a"
rules = [{ methods = ["*"] }]
`
	cfg, err := Load(write(t, text), append(secretVariables(),
		"SLUICE_LIMITS__POLICIES__0__LIMIT=7", "SLUICE_LIMITS__POLICIES__1__BY=key,route", "SLUICE_LIMITS__POLICIES__1__SHADOW=true",
		"SLUICE_LIMITS__ON_ISOLATION=available", `SLUICE_INITIAL_MEMBERS=127.0.0.1:7100,a:1,b:1,c:1,d:1`))
	if err != nil {
		t.Fatal(err)
	}
	rule := RuleConfig{Limit: 7, Window: tomlfile.Duration(time.Second), Algorithm: "sliding_window"}
	want := PolicyConfig{Name: "p0", By: []string{"key"}, Layers: []string{}, Routes: []string{}, Plans: []string{}, RuleConfig: rule}
	if got := cfg.Limits.Policies[0]; !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
	if got := cfg.Limits.Policies[1]; len(got.By) != 2 || !got.Shadow {
		t.Errorf("changed by the environment: %+v", got)
	}
	limits, err := cfg.apiLimits()
	if err != nil {
		t.Fatal(err)
	}
	day := policy.Policy{
		Name: "pro-day", By: []policy.Dimension{policy.ByOrganization, policy.ByRoute}, Layers: []string{"user"}, Routes: []string{"a"},
		Plans: []string{"pro", policy.PlanNone}, Rule: limiter.Rule{Limit: 5000, Window: 86_400, Algorithm: limiter.FixedWindow}, Shadow: true,
	}
	if got := limits.Policies[7]; !reflect.DeepEqual(got, day) {
		t.Errorf("got %+v, want %+v", got, day)
	}
	notes := strings.Join(cfg.Notes(), "\n")
	for _, line := range []string{
		"limits.anonymous may be exceeded by up to 2 a window for each node that is cut off (5 nodes share 10; by up to 5 with 2 cut off one after the other)",
		"limits.policies[0] (p0) may be exceeded by up to 2 a window for each node that is cut off (5 nodes share 7; by up to 4 with 2",
	} {
		if !strings.Contains(notes, line) {
			t.Errorf("no %q in\n%s", line, notes)
		}
	}
	if strings.Contains(notes, "p1") || strings.Contains(notes, "pro-day") {
		t.Errorf("shadow policies exceed nothing:\n%s", notes)
	}
	// The whole list by environment.
	cfg, err = Load(write(t, text), append(secretVariables(), `SLUICE_LIMITS__POLICIES=[{ name = "x", by = ["address"], limit = 3, window = "1h" }]`))
	if err != nil || len(cfg.Limits.Policies) != 1 || cfg.Limits.Policies[0].Limit != 3 || cfg.Limits.Policies[0].Window != tomlfile.Duration(time.Hour) {
		t.Errorf("the list by environment: %v %+v", err, cfg.Limits.Policies)
	}
	_, err = Load(write(t, text), append(secretVariables(), `SLUICE_LIMITS__POLICIES=[{ name = "x", by = ["keyy"], limit = 3, window = "1h" }]`))
	if err == nil || !strings.Contains(err.Error(), "SLUICE_LIMITS__POLICIES: limits.policies[0].by[0]: want one of address, key, owner, user, organization, route, host, header:NAME, path:NAME, query:NAME, json:PATH, check, descriptor, not \"keyy\": did you mean key?") {
		t.Errorf("a problem in the environment: %v", err)
	}
}

// A token bucket holds what burst says, or its limit; a plan takes the algorithm over, and not the burst.
func TestLoadConfig_TokenBuckets(t *testing.T) {
	t.Parallel()
	text := minimal + `[limits.anonymous]
algorithm = "token_bucket"
[limits.api_key]
window = "1s"
algorithm = "token_bucket"
burst = 500
[plans.pro]
limit = 1000
[[limits.policies]]
name = "second"
by = ["key"]
limit = 0
window = "1s"
algorithm = "token_bucket"
`
	cfg, err := Load(write(t, text), append(secretVariables(), "SLUICE_LIMITS__USER__ALGORITHM=token_bucket", "SLUICE_LIMITS__USER__BURST=7"))
	if err != nil {
		t.Fatal(err)
	}
	bucket := func(limit int64, window time.Duration, burst int64) RuleConfig {
		return RuleConfig{Limit: limit, Window: tomlfile.Duration(window), Algorithm: "token_bucket", Burst: burst}
	}
	for name, check := range map[string]struct{ got, want RuleConfig }{
		"anonymous": {cfg.Limits.Anonymous, bucket(10, time.Minute, 10)},
		"api_key":   {cfg.Limits.APIKey, bucket(100, time.Second, 500)},
		"user":      {cfg.Limits.User, bucket(100, time.Minute, 7)},
		"pro":       {cfg.Plans["pro"], bucket(1000, time.Second, 1000)},
		"second":    {cfg.Limits.Policies[0].RuleConfig, bucket(0, time.Second, 1)},
	} {
		if check.got != check.want {
			t.Errorf("%s: got %+v, want %+v", name, check.got, check.want)
		}
		if _, err := check.got.rule(); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestConfig_Rates(t *testing.T) {
	t.Parallel()
	day := RuleConfig{Limit: 10, Window: tomlfile.Day, Algorithm: "fixed_window"}
	month := RuleConfig{Limit: 10, Window: tomlfile.Month, Algorithm: "fixed_window"}
	var c Config
	c.Limits.Anonymous, c.Limits.APIKey, c.Limits.Documents = day, day, month
	c.Limits.User = RuleConfig{Limit: 10, Window: tomlfile.Duration(time.Hour), Algorithm: "sliding_window"}
	c.Plans = map[string]RuleConfig{"pro": day}
	c.Limits.Policies = []PolicyConfig{
		{Name: "owner", By: []string{"owner", "route"}, RuleConfig: day},
		{Name: "both", By: []string{"key", "address"}, RuleConfig: day},
		{Name: "check", By: []string{"check"}, RuleConfig: day},
		{Name: "month", By: []string{"address"}, RuleConfig: month},
	}
	want := []string{"limits.anonymous", "limits.policies[1] (both)", "limits.policies[2] (check)", "limits.user"}
	if got := slices.Sorted(maps.Keys(c.Rates())); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
