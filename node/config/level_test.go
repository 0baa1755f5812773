package config

import (
	"reflect"
	"strconv"
	"strings"
	"testing"

	"sluice/node/tomlfile"
	"sluice/raftfsm/state"
)

// Without its level, a new setting could get into the log while an older member cannot read it.
func TestLiveSettings_EveryFieldHasALevel(t *testing.T) {
	t.Parallel()
	var walk func(table string, typ reflect.Type)
	walk = func(table string, typ reflect.Type) {
		for typ.Kind() == reflect.Slice || typ.Kind() == reflect.Map {
			typ = typ.Elem()
		}
		if typ.Kind() != reflect.Struct {
			return
		}
		for _, field := range reflect.VisibleFields(typ) {
			name, ok := field.Tag.Lookup("toml")
			if !ok {
				continue
			}
			key := tomlfile.Join(table, name)
			tag, tagged := field.Tag.Lookup("level")
			level, err := strconv.ParseUint(strings.TrimSuffix(tag, ",nonempty"), 10, 64)
			valid := err == nil && level >= 1 && level <= state.Level
			switch live := inSections(key, liveKeys()); {
			case live && !valid:
				t.Errorf(`%s changes live, and %s.%s has the level %q: a new setting needs the tag level:"%d"`, key, typ, field.Name, tag, state.Level)
			case !live && tagged:
				t.Errorf("%s has a level, but does not change live: add it to liveSections, or remove the tag", key)
			}
			walk(key, field.Type)
		}
	}
	walk("", reflect.TypeFor[Config]())
}

func TestLiveSettings_LevelIsThatOfTheText(t *testing.T) {
	t.Parallel()
	const calendar = "limits.user = { limit = 5, window = 'day' }\n"
	const rule = "[[routes]]\nname = 'a'\npath = '/a'\nrules = [{ methods = ['GET'], scopes = ['limits:check'] }]\n"
	const priced = `routes = [{ name = "a", path = "/a", upstream = "http://127.0.0.1:1", rules = [{ methods = ["GET"] }] }]
[[limits.policies]]
name = "p"
by = ["key"]
routes = ["a"]
limit = 9
window = "1m"
cost_header = "X-Cost"
`
	own, err := Default().WithSettings("own", calendar)
	if err != nil {
		t.Fatal(err)
	}
	for text, want := range map[string]uint64{
		"": 1, "limits.api_key.limit = 5": 1, calendar: 4,
		"limits.user.window = '48h'": 1, "limits.user.window = '2d'": 5, "limits.user.window = 'hour'": 5,
		priced: 4, priced + "hold = 5": 5, priced + "hold = 0": 5,
		priced + "cost_per_event = 1": 8, priced + "prices = [{ cost_per_event = 1 }]": 8,
		"[[routes]]\npath = '/a'\nupstream = 'http://127.0.0.1:1'\nrules = [{ methods = ['GET'] }]\ncancel_on_disconnect = true":          8,
		"[[routes]]\npath = '/a'\nupstream = 'http://127.0.0.1:1'\nrules = [{ methods = ['GET'] }]\ncors.origins = ['tauri://localhost']": 10,
		"limits.user.time_zone = ''": 1, "plans.a = { limit = 1, window = '1m', original_name = '' }": 6,
		"scopes.resources = []": 5, "scopes.resources = ['orders']\n" + rule: 5, "scopes.resources = ['limits']\n" + rule: 1, rule: 1,
		"routes = [{ path = '/a', rules = [{ methods = ['GET'], scopes = ['orders:read'] }] }]": 6, "auth.registration = 'open'": 6,
	} {
		if live, err := own.Config.WithSettings("settings", text); err != nil || live.Level() != want {
			t.Errorf("%q: level %d, %v; want %d", text, live.Level(), err, want)
		}
	}
}
