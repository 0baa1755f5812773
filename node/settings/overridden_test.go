package settings

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"sluice/node/config"
	"sluice/node/datadir"
	"sluice/raftfsm/state"
)

func TestHiddenSections(t *testing.T) {
	t.Parallel()
	route := func(port int) string {
		return fmt.Sprintf("[[routes]]\npath = '/'\nupstream = 'http://127.0.0.1:%d'\nrules = [{ methods = ['*'] }]\n", port)
	}
	const limit = "[limits.api_key]\nlimit = 5\n"
	keyed := fmt.Sprintf("[[routes]]\npath = '/chat'\nupstream = 'https://a.example'\nupstream_headers = %q\nrules = [{ methods = ['*'] }]\n", write(t, "X-Key: a"))
	files := map[string]config.Config{
		"first": liveBase(t, route(1)), "edited": liveBase(t, route(2)), "live": liveBase(t, route(3)), "none": liveBase(t, ""),
		"comment": liveBase(t, "# a comment\n"+route(1)), "keyed": liveBase(t, route(1)+keyed),
	}
	versions := []string{"", limit, route(3), route(4), limit, route(3)}
	// A step is a version that is applied, or a start with a file and the version that the node's state has then.
	for steps, want := range map[string]string{
		"first:0 2":                     "",
		"first:0 2 3 first:3":           "",
		"first:0 2 comment:2":           "",
		"first:0 2 keyed:2":             "",
		"first:0 2 edited:2":            "routes",
		"first:0 2 edited:2 3 edited:3": "routes",
		"first:0 2 edited:2 first:2":    "",
		"first:0 2 edited:2 none:2":     "",
		"none:0 2 first:2":              "routes",
		"first:0 1 edited:1 2":          "",
		"first:0 2 4 edited:4 5":        "",
		"first:0 1 2 first:0 1 2":       "", // it has joined again
		"first:0 1 2 edited:0 1 2":      "routes",
		"first:2":                       "routes", // an older release has left no record
		"first:2 3 first:3":             "routes",
		"live:2 3":                      "",
	} {
		t.Run(steps, func(t *testing.T) {
			t.Parallel()
			data, err := datadir.Open(t.TempDir(), time.Now())
			if err != nil {
				t.Fatal(err)
			}
			var lv *Live
			for step := range strings.FieldsSeq(steps) {
				file, _, starts := strings.Cut(step, ":")
				if starts {
					lv = &Live{log: discard(), data: data, base: files[file], overridden: data.OverriddenConfig()}
				}
				var newest state.Settings
				if version := step[len(step)-1] - '0'; version > 0 {
					newest = state.Settings{Version: uint64(version), Text: versions[version]}
				}
				lv.putInForce(runningSettings{}.next(lv.base, newest, nil), starts)
			}
			if got := strings.Join(lv.HiddenSections(), " "); got != want {
				t.Errorf("got %q, want %q", got, want)
			}
			if err := data.Close(); err != nil {
				t.Fatal(err)
			}
		})
	}
}
