package config

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"sluice/node/config/routes"
	"sluice/node/datadir"
	"sluice/raftfsm/state"
)

// refusedRoutes stands for a check that refuses: it finds each route whose name begins with "bad".
func refusedRoutes(c *Config) (found []Finding) {
	for i, r := range c.Routes {
		if strings.HasPrefix(r.Name, "bad") {
			found = append(found, Finding{Setting: routes.Key(i), Cause: r.Name, Refused: true, Subject: r.Name})
		}
	}
	return append(found, Finding{Setting: "routes", Cause: "only a warning"})
}

func routeList(names ...string) string {
	var text strings.Builder
	for _, name := range names {
		text.WriteString("[[routes]]\npath = '/" + name + "'\nrules = [{ methods = ['*'] }]\n")
	}
	return text.String()
}

func unchecked(t *testing.T, text string) *Config {
	t.Helper()
	c, err := LoadUnchecked(write(t, text), nil)
	if err != nil {
		t.Fatal(err)
	}
	return &c
}

// refusedCauses returns the last word of each refusal in err.
func refusedCauses(t *testing.T, err error) (causes []string) {
	t.Helper()
	refused, ok := errors.AsType[*RefusedError](err)
	if !ok {
		if err != nil {
			t.Fatal(err)
		}
		return nil
	}
	for _, m := range refused.Mistakes {
		if m.Line == 0 {
			t.Errorf("%s has no line", m)
		}
		causes = append(causes, m.Message[strings.LastIndex(m.Message, " ")+1:])
	}
	return causes
}

func TestRefuseChange_OnlyNewFindings(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		file, before, after string
		want                []string
	}{
		"new":                {"", routeList("a"), routeList("a", "bad"), []string{"bad"}},
		"old, at a new line": {"", routeList("bad"), routeList("a", "bad"), nil},
		"old and new":        {"", routeList("bad"), routeList("bad2", "bad"), []string{"bad2"}},
		"old, from the file": {routeList("bad"), "", routeList("bad"), nil},
		"back from the file": {routeList("bad"), routeList("a"), "limits.user.limit = 5", []string{"bad"}},
	} {
		t.Run(name, func(t *testing.T) {
			own := unchecked(t, tt.file)
			before, after := mustOverlay(t, *own, tt.before), mustOverlay(t, *own, tt.after)
			err := RefuseChange(after, refusedRoutes(&after.Config), refusedRoutes(&before.Config))
			if got := refusedCauses(t, err); !slices.Equal(got, tt.want) {
				t.Errorf("got %q, want %q", got, tt.want)
			}
		})
	}
}

// A node that has left its cluster starts without the live settings.
func TestRefuseEdit_AFindingThatLiveSettingsCureIsNotNew(t *testing.T) {
	t.Parallel()
	const routes = "routes = [{ name = 'chat', path = '/v1', upstream = 'http://app', rules = [{ methods = [%q] }] }]\n"
	const quota = "limits.policies = [{ name = 'q', routes = ['chat'], by = ['key'], window = 'month', limit = %d, cost_fields = ['usage.total_tokens'], cost_default = 200 }]\n"
	own := unchecked(t, fmt.Sprintf(routes+quota, "*", 1000))
	live, err := own.WithStored(state.Settings{Version: 1, Text: fmt.Sprintf(routes, "POST")})
	if err != nil {
		t.Fatal(err)
	}
	in := Inputs{Own: own, Live: &live}
	record := RecordRun(in, 1, Check(in))

	own = unchecked(t, fmt.Sprintf(routes+quota, "*", 2000))
	in = Inputs{Own: own, Live: &LiveSettings{Config: *own}}
	found := Check(in)
	if len(refusable(found)) == 0 {
		t.Fatal("the file alone has no finding")
	}
	if err := RefuseEdit(in, 0, found, &record); err != nil {
		t.Errorf("got %v, want no error", err)
	}
}

func TestRefuseEdit_OnlyNewFindingsOfEditedSectionsInForce(t *testing.T) {
	t.Parallel()
	const limit = "limits.user.limit = 5\n"
	type run struct {
		file, live string
		version    uint64
	}
	for name, tt := range map[string]struct {
		last, next run
		want       []string
	}{
		"a restart":            {run{file: routeList("bad")}, run{file: routeList("bad")}, nil},
		"an upgrade":           {run{}, run{file: routeList("bad")}, nil},
		"an edit":              {run{file: routeList("a")}, run{file: routeList("a", "bad")}, []string{"bad"}},
		"an urgent edit":       {run{file: routeList("bad")}, run{file: limit + routeList("a", "bad")}, nil},
		"an overridden edit":   {run{routeList("a"), routeList("b"), 1}, run{routeList("bad"), routeList("b"), 1}, nil},
		"stored settings":      {run{"", routeList("bad"), 1}, run{limit, routeList("bad"), 1}, nil},
		"newer ones":           {run{"", routeList("a"), 1}, run{limit, routeList("bad"), 2}, nil},
		"a rejoin":             {run{routeList("bad"), routeList("a"), 1}, run{file: limit + routeList("bad")}, nil},
		"a rejoin and an edit": {run{routeList("a"), limit, 1}, run{file: routeList("bad")}, []string{"bad"}},
	} {
		t.Run(name, func(t *testing.T) {
			inputs := func(r run) (Inputs, []Finding) {
				own := unchecked(t, r.file)
				live, err := own.WithStored(state.Settings{Version: r.version, Text: r.live})
				if err != nil {
					t.Fatal(err)
				}
				return Inputs{Own: own, Live: &live}, refusedRoutes(&live.Config)
			}
			var record datadir.LastRun
			if tt.last.file != "" {
				in, found := inputs(tt.last)
				record = RecordRun(in, tt.last.version, found)
			}
			in, found := inputs(tt.next)
			if got := refusedCauses(t, RefuseEdit(in, tt.next.version, found, &record)); !slices.Equal(got, tt.want) {
				t.Errorf("got %q, want %q", got, tt.want)
			}
		})
	}
}
