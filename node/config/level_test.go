package config

import (
	"reflect"
	"strconv"
	"testing"

	"sluice/node/base/tomlfile"
	"sluice/raftfsm/state"
)

// Without its level, a new setting could get into the log while an older member cannot read it.
func TestLiveSettings_EveryNewFieldHasALevel(t *testing.T) {
	t.Parallel()
	const ofPreviousRelease = 196
	untagged := 0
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
			switch live := inSections(key, liveKeys()); {
			case live && !tagged:
				untagged++
			case live && tag != strconv.FormatUint(state.Level, 10):
				t.Errorf("%s has the level %q, want %d; remove the tag if the previous release has the setting", key, tag, state.Level)
			case !live && tagged:
				t.Errorf("%s has a level, but does not change live: add it to liveSections, or remove the tag", key)
			}
			walk(key, field.Type)
		}
	}
	walk("", reflect.TypeFor[Config]())
	if untagged != ofPreviousRelease {
		t.Errorf(`%d live settings have no level, want %d: a new one needs the tag level:"%d"`, untagged, ofPreviousRelease, state.Level)
	}
}

func TestLiveSettings_LevelIsThatOfTheText(t *testing.T) {
	t.Parallel()
	const policy = `routes = [{ name = "a", path = "/a", upstream = "http://127.0.0.1:1", rules = [{ methods = ["GET"] }] }]
[[limits.policies]]
name = "p"
routes = ["a"]
limit = 9
window = "1m"
`
	const byParameter = policy + `by = ["key", "query:q"]`
	own, err := Default().WithSettings("own", byParameter)
	if err != nil {
		t.Fatal(err)
	}
	for text, want := range map[string]uint64{
		"": state.Floor, policy + `by = ["key"]`: state.Floor, byParameter: state.Level16,
		policy + "by = ['key']\nwhen = { 'query:q' = 'a' }": state.Level16,
	} {
		if live, err := own.Config.WithSettings("settings", text); err != nil || live.Level() != want {
			t.Errorf("%q: level %d, %v; want %d", text, live.Level(), err, want)
		}
	}
}
