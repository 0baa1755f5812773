package config

import (
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"sluice/node/base/tomlfile"
)

func defaultNotes(c Config) []string {
	return slices.DeleteFunc(c.Notes(), func(note string) bool { return !strings.Contains(note, "means its default") })
}

// TestNotes_EveryZeroThatMeansADefault sets each number and duration to 0 in turn.
func TestNotes_EveryZeroThatMeansADefault(t *testing.T) {
	t.Parallel()
	path := write(t, fmt.Sprintf(oneOfEach, write(t, "secret")))
	var replaced []string
	eachSetting(reflect.TypeFor[Config](), "", "", func(key, _ string, typ reflect.Type) {
		if typ.Kind() == reflect.Pointer {
			typ = typ.Elem()
		}
		zero := reflect.Zero(typ)
		if !zero.CanInt() && !zero.CanUint() && !zero.CanFloat() {
			return
		}
		c, problems, err := readConfig(path, []string{tomlfile.EnvironmentName(key) + "=" + fmt.Sprint(zero)})
		if err != nil || len(problems) > 0 {
			t.Fatalf("%s: %v, %v", key, problems, err)
		}
		key = regexp.MustCompile(`\.0\b`).ReplaceAllString(key, "[0]")
		var want []string
		value, isLeaf := tomlfile.Leaves(c, "")[key] // an entry of plan_limits is not, and has no default
		if isLeaf && value != tomlfile.Text(zero.Interface()) {
			want = []string{key + " is 0, which means its default: " + value}
			replaced = append(replaced, key)
		}
		if got := defaultNotes(c); !slices.Equal(got, want) {
			t.Errorf("%s: got the notes %q, want %q", key, got, want)
		}
	})
	for _, key := range []string{"routes[0].max_body_bytes", "cors.max_age", "usage.max_rows_per_day", "auth.max_account_bytes"} {
		if !slices.Contains(replaced, key) {
			t.Errorf("only %q have a note, want %s too", replaced, key)
		}
	}
}

func TestNotes_AZeroOfLiveSettings(t *testing.T) {
	t.Parallel()
	const route = "[[routes]]\npath = '/a'\nupstream = 'http://a'\nrules = [{ methods = ['*'] }]\n"
	base := liveBase(t, route+"timeout = '0s'\n")
	for text, want := range map[string][]string{
		route + "max_body_bytes = 0\nmax_answer_bytes = 0\nretries = 0\n": {"routes[0].max_body_bytes is 0, which means its default: 1048576"},
		route:                        nil,
		"[limits.user]\nlimit = 5\n": {`routes[0].timeout is 0, which means its default: "30s"`},
	} {
		live, err := base.WithSettings("settings.toml", text)
		if got := defaultNotes(live.Config); err != nil || !slices.Equal(got, want) {
			t.Errorf("%s: got the notes %q and %v, want %q", text, got, err, want)
		}
	}
}
