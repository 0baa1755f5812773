package config

import (
	"cmp"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"sluice/node/base/tomlfile"
)

// The tests in this file walk all live settings, and name the place that lacks a new one.

// eachLiveChange calls visit for each live setting, with two configurations that differ in it.
func eachLiveChange(t *testing.T, visit func(key string, before, after Config)) {
	path, special := write(t, fmt.Sprintf(oneOfEach, write(t, "secret"))), convertedSettings(t)
	load := func(environ []string) Config {
		c, err := LoadUnchecked(path, environ)
		if err != nil {
			t.Fatalf("%v: %v", environ, err)
		}
		return c
	}
	variable := func(key, text string) string { return tomlfile.EnvironmentName(key) + "=" + text }
	eachSetting(reflect.TypeFor[Config](), "", "", func(key, field string, typ reflect.Type) {
		if !inSections(key, liveKeys()) || refusedSetting(key) {
			return
		}
		// Some settings apply only together with another one.
		environ := []string{
			variable("routes.0.upstreams", "http://a"), variable("limits.policies.0.cost_header", "X-Cost"),
			variable("auth.issuers.0.introspection.url", "https://a.example"), variable("limits.sign_in.limit", "1"),
		}
		if strings.Contains(key, "websocket_") || strings.HasSuffix(key, "websockets") {
			environ = append(environ, variable("routes.0.websocket", "true"))
		}
		if rule, ok := strings.CutSuffix(key, ".burst"); ok {
			environ = append(environ, variable(rule+".algorithm", "token_bucket"))
		}
		changed := variable(key, cmp.Or(special[key].text, distinct(key, field, typ, 2000).text))
		visit(key, load(environ), load(append(environ, changed)))
	})
}

// Operators must see a change before they apply it.
func TestLiveChanges_ShowEveryField(t *testing.T) {
	t.Parallel()
	eachLiveChange(t, func(key string, before, after Config) {
		if len(before.LiveChanges(&after)) == 0 {
			t.Errorf("a change of %s is not shown: list it in liveValues", key)
		}
	})
}

// A section that is not reset would mix a node's own file with the document, and the nodes would differ.
func TestLiveSections_ResetTheirOwnSettings(t *testing.T) {
	t.Parallel()
	eachLiveChange(t, func(key string, before, after Config) {
		for _, section := range liveSections {
			if !inSections(key, []string{section.key}) {
				continue
			}
			section.reset(&after, &before)
			if !maps.Equal(tomlfile.Leaves(after, section.key), tomlfile.Leaves(before, section.key)) {
				t.Errorf("the row of %s in liveSections does not reset %s", section.key, key)
			}
		}
	})
}

// A setting could be stored and shown, and yet have no effect, or lose its effect when a node restarts.
func TestLiveSettings_EverySettingComesIntoForce(t *testing.T) {
	t.Parallel()
	fields := func(config any, err error) map[string]string {
		if err != nil {
			t.Fatal(err)
		}
		values := map[string]string{}
		flatten(reflect.ValueOf(config), "", values)
		// The text of a whole list of tables has addresses of pointers. Its entries are listed one by one too.
		maps.DeleteFunc(values, func(_, text string) bool { return strings.HasPrefix(text, "[{") })
		return values
	}
	eachLiveChange(t, func(key string, before, after Config) {
		live := fields(after.APILive())
		if maps.Equal(fields(before.APILive()), live) {
			t.Errorf("a running node ignores a change of %s: translate it in APILive, and apply it in authapi's SetLive", key)
		}
		started, err := before.API(&after)
		if !maps.Equal(fields(started, err), fields(after.API(&after))) {
			t.Errorf("a node that starts takes %s from its own file: Config.API must take it from the live settings", key)
		}
		if !maps.Equal(fields(started.Live(), nil), live) {
			t.Errorf("with %s, authapi's Config.Live differs from APILive: both must have every live setting", key)
		}
	})
}

// readSettings and Config.problems each have a list of checks.
func TestWithSettings_RefusesWhatAFileCannotHave(t *testing.T) {
	t.Parallel()
	base := liveBase(t, "")
	eachSetting(reflect.TypeFor[Config](), "", "", func(key, _ string, _ reflect.Type) {
		inEntry := slices.Contains(strings.Split(key, "."), "0") // both lists check an entry as a whole
		if inEntry || !inSections(key, liveKeys()) {
			return
		}
		for _, value := range []string{`"?"`, `""`, `["?"]`, `[""]`, `[-1]`, `-1`, `0`, `1000000000000000000`, `"0s"`, `"99999h"`, `true`, `false`} {
			live, err := base.WithSettings("settings", key+" = "+value)
			if err != nil {
				continue
			}
			if err := live.Config.Validate(); err != nil {
				t.Errorf("live settings accept %s = %s: call its check in readSettings. A file gets: %v", key, value, err)
			}
		}
	})
}
