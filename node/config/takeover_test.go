package config

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"sluice/node/base/finding"
)

const takeoverTitle = "a new route takes paths from another"

// changeFindings returns the messages of one check about a change of the live settings.
func changeFindings(t *testing.T, own Config, title, before, after string) []string {
	t.Helper()
	c := checks[slices.Index(CheckTitles(), title)]
	return finding.Texts(c.run(&Inputs{Own: &own, Before: mustOverlay(t, own, before), Live: mustOverlay(t, own, after)}))
}

func TestTakeover_Messages(t *testing.T) {
	t.Parallel()
	const (
		upstream = "upstream = 'http://127.0.0.1:1'\n"
		all      = "rules = [{ methods = ['*'] }]\n"
		app      = "[[routes]]\nname = 'app'\npath = '/'\nmax_body_bytes = 33554432\n" + upstream + all
		files    = "[[routes]]\npath = '/files'\n"
		slow     = files + "parent = 'app'\ntimeout = '5m'\n"
		inner    = "[[routes]]\nname = 'inner'\npath = '/files/{id}'\n"
		login    = "[[routes]]\npath = '/login'\nparent = 'app'\nrules = [{ methods = ['POST'], anonymous = true }]\n"
	)
	own := loadWith(t, app)
	for name, tt := range map[string]struct{ before, after, want string }{
		"settings": {after: app + files + upstream + all, want: "/files now goes to the route files, which has the defaults in place of these settings of app: " +
			`max_body_bytes = 33554432. To keep them, copy them into files, or write parent = "app" there. A child also spends`},
		"a child":             {after: app + login},
		"no longer exact":     {before: app + files + "exact = true\n" + upstream + all, after: app + files + upstream + all, want: "now goes to the route files"},
		"another host":        {after: app + "[[routes]]\nname = 'b'\nhost = 'b.example'\npath = '/'\n" + upstream + all, want: "copy them into b."},
		"another upstream":    {after: app + files + "upstream = 'http://127.0.0.1:2'\n" + all, want: "copy them into files."},
		"no upstream":         {after: app + files + all, want: `upstream = "http://127.0.0.1:1"`},
		"with a new child":    {after: app + files + upstream + all + inner + "parent = 'files'", want: "route files, which"},
		"the wrong parent":    {before: app + slow, after: app + slow + inner + "parent = 'app'", want: `parent = "files"`},
		"applied again":       {before: app + login, after: login + app},
		"renamed":             {before: app + login, after: app + login + "name = 'door'"},
		"in place of the old": {after: files + upstream + all},
		"removed from both":   {after: strings.Replace(app, "max_body_bytes = 33554432\n", "", 1) + files + upstream + all},
		"metadata":            {after: app + "[[routes]]\npath = '/.well-known/oauth-protected-resource'\nrules = [{ methods = ['GET'] }]"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			got := changeFindings(t, own, takeoverTitle, tt.before, tt.after)
			if len(got) != min(len(tt.want), 1) || !strings.Contains(strings.Join(got, ""), tt.want) {
				t.Errorf("got %q, want %q", got, tt.want)
			}
		})
	}
}

// The warning must name exactly what app writes and the new route lacks, but no limit for visitors if the new route admits none.
// It must come once, and its cure must end it.
func TestTakeover_GeneratedPairs(t *testing.T) {
	t.Parallel()
	settings := []struct{ name, above, own string }{
		{"max_body_bytes", "33554432", "1048576"}, {"credentials", "['x-api-key']", "['authorization']"}, {"websocket", "true", "false"},
		{"anonymous_limit", "{ limit = 30, window = '1h' }", "{ limit = 5 }"}, {"idle_timeout", "'1m'", "'2m'"}, {"retries", "0", "1"},
		{"cors", "{ origins = ['https://a.example'], credentials = true }", "{ origins = ['https://b.example'] }"}, {"basic_limit", "false", "true"},
	}
	methods := [][]string{{"*"}, {"GET"}, {"POST"}, {"GET", "POST", "PURGE"}}
	rules := func(list []string, public bool) string {
		return fmt.Sprintf("rules = [{ methods = ['%s'], anonymous = %t }]\n", strings.Join(list, "', '"), public)
	}
	own := loadWith(t, "")
	for seed := range uint64(200) {
		random := rand.New(rand.NewPCG(seed, 0))
		const upstream = "upstream = 'http://127.0.0.1:1'\n"
		ofAbove, ofNew, hasParent := methods[random.IntN(4)], methods[random.IntN(4)], random.IntN(3) == 0
		public := random.IntN(2) == 0
		above := "[[routes]]\nname = 'app'\npath = '/'\n" + upstream + rules(ofAbove, true)
		added := "[[routes]]\nname = 'new'\n" + upstream + []string{"path = '/a'\n", "path = '/a/{id}'\n", "path = '/'\nexact = true\n"}[random.IntN(3)]
		want := map[string]bool{}
		for _, s := range settings {
			written, repeated := random.IntN(3) == 0, random.IntN(2) == 0
			if written {
				above += s.name + " = " + s.above + "\n"
			}
			if repeated {
				added += s.name + " = " + s.own + "\n"
			}
			want[s.name] = written && !repeated && !hasParent
		}
		want["anonymous_limit"] = want["anonymous_limit"] && public
		cured := added + "parent = 'app'\n"
		if hasParent {
			added = cured
		}
		if inherits := hasParent && random.IntN(2) == 0; !inherits {
			added += rules(ofNew, public)
		}
		got := strings.Join(changeFindings(t, own, takeoverTitle, above, above+added), "\n")
		for name, lost := range want {
			if strings.Contains(got, " "+name) != lost {
				t.Errorf("%s%s\ngot %q, want %s in it: %t", above, added, got, name, lost)
			}
		}
		again := changeFindings(t, own, takeoverTitle, above+added, added+above)
		if rest := changeFindings(t, own, takeoverTitle, above, above+cured); rest != nil || again != nil {
			t.Errorf("%s%s\ngot %q with the cure and %q at the next apply, want neither", above, added, rest, again)
		}
	}
}

func TestConsole_OnlyTheChangeThatTurnsItOffWarns(t *testing.T) {
	t.Parallel()
	const title = "routes turn the console off"
	page := func(name string) string {
		return fmt.Sprintf("[[routes]]\npath = '/%s'\nupstream = 'http://127.0.0.1:1'\nrules = [{ methods = ['GET'], anonymous = true }]\n", name)
	}
	own := loadWith(t, "", "SLUICE_API_HOSTS=localhost")
	if got := changeFindings(t, own, title, "", page("shop")); len(got) != 1 || !strings.Contains(got[0], "of the route shop") {
		t.Errorf("got %q, want a warning that names shop", got)
	}
	if got := changeFindings(t, own, title, page("shop"), page("blog/new")+page("shop")); got != nil {
		t.Errorf("the next apply: got %q, want no warning", got)
	}
}

func TestChild_AdviceForEmptyNetworksWorks(t *testing.T) {
	t.Parallel()
	office := catchAll + "allowed_networks = ['10.0.0.0/8']\n"
	const cure = `["0.0.0.0/0", "::/0"]`
	_, err := Default().WithSettings("s.toml", office+childAt("/open", "allowed_networks = []"))
	if got := fmt.Sprint(err); !strings.Contains(got, cure) || strings.Contains(got, "leave the setting out") {
		t.Errorf("got %q, want the cure %s", got, cure)
	}
	mustOverlay(t, Default(), office+childAt("/open", "allowed_networks = "+cure))
}
