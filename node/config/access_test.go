package config

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"sluice/authapi/policy"
	"sluice/node/base/finding"
)

const (
	staffIssuer = "[[auth.issuers]]\nissuer = 'https://staff.example'\naudience = ['api', 'https://a.example/mcp']\n"
	ciIssuer    = "[[auth.issuers]]\nissuer = 'https://ci.example'\naudience = 'ci'\n"
)

// routeRequiring returns a route with one rule. require may be empty.
func routeRequiring(name, require string) string {
	if require != "" {
		require = ", require = " + require
	}
	return fmt.Sprintf("\n[[routes]]\nname = %q\npath = '/%[1]s'\nrules = [{ methods = ['*']%s }]\n", name, require)
}

func mustOverlay(t *testing.T, base Config, text string) *LiveSettings {
	t.Helper()
	live, err := base.WithSettings("settings", text)
	if err != nil {
		t.Fatalf("%s\ngot %v, want no error", text, err)
	}
	return &live
}

func TestAccess_Problems(t *testing.T) {
	t.Parallel()
	routes := func(value string) string { return staffIssuer + "routes = " + value + routeRequiring("deploy", "") }
	require := func(value string) string { return staffIssuer + ciIssuer + routeRequiring("a", value) }
	sixteen := "{ iss = 'https://ci.example', aud = 'ci'"
	for i := range 16 {
		sixteen += fmt.Sprintf(", c%d = 1", i)
	}
	const namesake = "[[routes]]\nhost = 'b.example'\npath = '/deploy'\nrules = [{ methods = ['*'] }]\n"
	full := require(sixteen + " }")
	for _, tt := range []struct{ text, want string }{
		{routes("['deploy']"), ""},
		{routes("'*'"), ""},
		{routes("'*'") + namesake, ""},
		{routes("['deploy']") + namesake, "give it another name"},
		{routes("'*'") + namesake + "allowed_networks = ['10.0.0.0/8']", "give it another name"},
		{routeRequiring("deploy", "{ iss = 'sluice' }") + namesake, "give it another name"},
		{routes("{ api = ['*'], 'https://a.example/mcp' = 'deploy' }"), ""},
		{routes("[]"), "settings:4:1: auth.issuers[0].routes: is empty"},
		{routes("{}"), "routes: is empty"},
		{routes("{ api = [] }"), "routes: is empty"},
		{routes("['deplyo']"), `"deplyo" is not the name of a route`},
		{routes("{ web = ['deploy'] }"), `"web" is not in the issuer's audience`},
		{routes("['*', 'deploy']"), "stands for all routes"},
		{routes("true"), "routes: want a list"},
		{routeRequiring("a", "{ iss = 'sluice' }"), ""},
		{require("{ iss = ['https://ci.example', 'https://staff.example'], aud = ['ci', 'api'], verified = true }"), ""},
		{require("[]"), "routes[0].rules[0].require: is empty"},
		{require("{}"), "each table needs iss"},
		{require("'admin'"), "want a table"},
		{require("[{ iss = 'sluice' }, { groups = 'a' }]"), "each table needs iss"},
		{require("{ iss = 'https://*' }"), "is not in auth.issuers"},
		{require("{ iss = 'https://ci.example/' }"), "is not in auth.issuers"},
		{require("{ iss = 'sluice', sub = 'a' }"), "have no claims"},
		{require("{ iss = 'https://ci.example', aud = 'api' }"), "aud names no audience"},
		{require("{ iss = 'https://ci.example', aud = ['ci', 'api'] }"), `aud "api" is not in`},
		{require("{ iss = 'https://ci.example', groups = [] }"), "at least one value"},
		{require("{ iss = 'https://ci.example', a.b = 'c' }"), "put a name with dots in quotes"},
		{require("{ iss = 'sluice' }, anonymous = true"), "while anonymous is true"},
		{require("[" + strings.Repeat("{ iss = 'sluice' },", 8) + "]"), ""},
		{require("[" + strings.Repeat("{ iss = 'sluice' },", 9) + "]"), "at most 8 tables"},
		{full + routeRequiring("b", "[{ iss = 'https://ci.example', c0 = 2 }, { iss = 'https://staff.example', d = 1 }]"), ""},
		{full + routeRequiring("b", "{ iss = 'https://ci.example', d = 1 }"), "routes[1].rules[0].require: all rules together can use 16 claims"},
	} {
		if tt.want == "" {
			mustOverlay(t, Default(), tt.text)
		} else if _, err := Default().WithSettings("settings", tt.text); !strings.Contains(fmt.Sprint(err), tt.want) {
			t.Errorf("%s\ngot %v, want %q", tt.text, err, tt.want)
		}
	}
}

func TestAccess_Notes(t *testing.T) {
	t.Parallel()
	const everywhere, onlyB = "routes = ['*']\n", "routes = ['b']\n"
	a, b := routeRequiring("a", ""), routeRequiring("b", "")
	web := strings.ReplaceAll(ciIssuer, "ci", "web")
	for _, tt := range []struct{ text, want string }{
		{ciIssuer + a + b, ""},
		{staffIssuer + a + b, "alike: a, b."},
		{web + ciIssuer + a + b, "alike: a, b."},
		{web + everywhere + ciIssuer + a, `each audience of "https://ci.example";`},
		{web + everywhere + ciIssuer + everywhere + a, ""},
		{web + ciIssuer + onlyB + a + b, "alike: b."},
		{web + ciIssuer + onlyB + a + routeRequiring("b", "{ iss = 'https://ci.example' }"), ""},
		{web + ciIssuer + routeRequiring("b", "{ iss = ['https://ci.example', 'https://web.example'] }"), ""},
		{staffIssuer + routeRequiring("b", "{ iss = 'https://staff.example' }"), "alike: b."},
		{staffIssuer + routeRequiring("b", "{ iss = 'https://staff.example', aud = ['api', 'https://a.example/mcp'] }"), ""},
		{staffIssuer + "[[routes]]\npath = '/a'\nrules = [{ methods = ['GET'], anonymous = true }]", ""},
		{ciIssuer + onlyB + b + routeRequiring("a", "{ iss = 'https://ci.example' }"), `add "a" to that issuer's routes`},
	} {
		c := &mustOverlay(t, Default(), tt.text).Config
		got := strings.Join(finding.Texts(append(c.leaks().found, c.accessFindings()...)), "\n")
		if (got == "") != (tt.want == "") || !strings.Contains(got, tt.want) {
			t.Errorf("%s\ngot %q, want %q", tt.text, got, tt.want)
		}
	}
}

func TestAccess_UnknownRouteOfANodesFileIsAWarning(t *testing.T) {
	t.Parallel()
	cfg, err := LoadUnchecked(write(t, ciIssuer+"routes = ['deploy']"), nil)
	if err != nil {
		t.Fatal(err)
	}
	if err := cfg.Validate(); strings.Contains(fmt.Sprint(err), "auth.issuers") {
		t.Errorf("got %v, want no problem of the issuer", err)
	}
	for name, want := range map[string]bool{"other": true, "deploy": false} {
		notes := mustOverlay(t, cfg, routeRequiring(name, "")).Config.Notes()
		if got := strings.Contains(fmt.Sprint(notes), `"deploy" matches nothing`); got != want {
			t.Errorf("with the live route %s: got %q, want a warning: %v", name, notes, want)
		}
	}
}

// What `settings show` and `config show` print must mean the same when it is read again.
func TestAccess_ShownSettingsMeanTheSame(t *testing.T) {
	t.Parallel()
	const routes, require = "SLUICE_AUTH__ISSUERS__0__ROUTES=", "SLUICE_ROUTES__0__RULES__0__REQUIRE="
	path := write(t, staffIssuer+ciIssuer+routeRequiring("a", "")+routeRequiring("b", ""))
	load := func(path string, environ ...string) Config {
		cfg, err := LoadUnchecked(path, environ)
		if err != nil {
			t.Fatalf("%v: %v", environ, err)
		}
		return cfg
	}
	plain := load(path)
	for _, tt := range []struct{ variable, want string }{
		{routes + "a, b", `["a", "b"]`},
		{routes + "['*']", `["*"]`},
		{routes + "{ 'https://a.example/mcp' = 'a' }", `{ "https://a.example/mcp" = ["a"] }`},
		{require + "{ iss = 'sluice' }", `[{ "iss" = ["sluice"] }]`},
		{require + "[{ iss = 'sluice' }, { iss = 'https://ci.example', 'a.b' = 1 }]", `[{ "iss" = ["sluice"] }, { "a.b" = ["1"], "iss" = ["https://ci.example"] }]`},
	} {
		cfg := load(path, tt.variable)
		changes := plain.LiveChanges(&cfg)
		if len(changes) != 1 {
			t.Fatalf("%s: got %d changes, want 1", tt.variable, len(changes))
		}
		if got := *changes[0].To; got != tt.want {
			t.Errorf("%s: got %s, want %s", tt.variable, got, tt.want)
		}
		var shown strings.Builder
		if err := cfg.Show(&shown); err != nil {
			t.Fatal(err)
		}
		for command, again := range map[string]Config{
			"config show":   load(write(t, shown.String())),
			"settings show": mustOverlay(t, Default(), mustOverlay(t, cfg, "").Document("")).Config,
		} {
			if got, want := again.issuerSettings(), cfg.issuerSettings(); !reflect.DeepEqual(got, want) {
				t.Errorf("%s, %s: got %+v, want %+v", tt.variable, command, got, want)
			}
			if !reflect.DeepEqual(withPlaces(again), withPlaces(cfg)) {
				t.Errorf("%s, %s: got %+v, want %+v", tt.variable, command, again.Routes, cfg.Routes)
			}
		}
	}
}

// The preview of `settings apply` finds refused and uncounted customers by this.
func TestAccess_Coverage(t *testing.T) {
	t.Parallel()
	live := mustOverlay(t, Default(), staffIssuer+"seller = 'org_1'\nclaims.owner = 'c'\n"+ciIssuer+"routes = ['deploy']"+
		routeRequiring("app", "")+routeRequiring("own", "{ iss = 'sluice' }")+routeRequiring("deploy", "{ iss = 'https://ci.example' }"))
	set, err := live.Config.Compile()
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string][]string{
		"app": {policy.OwnersKeys, policy.OwnersTokens}, "own": {policy.OwnersKeys}, "deploy": {policy.ForeignTokens},
	} {
		coverage := set.Coverage(set.Route([]byte(name)), policy.PlanNone)
		got := slices.DeleteFunc([]string{policy.OwnersKeys, policy.OwnersTokens, policy.ForeignTokens}, func(kind string) bool {
			return coverage[policy.Caller{Kind: kind, Plan: policy.PlanNone, Method: "GET"}] == 0
		})
		if !slices.Equal(got, want) {
			t.Errorf("%s: got %q, want %q", name, got, want)
		}
	}
}

// An entry with a secret must stand in both files, and its second copy can lack a line.
func TestAccess_LostRoutesAreNamed(t *testing.T) {
	t.Parallel()
	base := liveBase(t, ciIssuer+"routes = ['deploy']")
	for text, want := range map[string]bool{ciIssuer: true, ciIssuer + "routes = ['*']": false, staffIssuer: false, routeRequiring("deploy", ""): false} {
		notes := strings.Join(base.LostFieldNotes(mustOverlay(t, base, text)), "\n")
		if strings.Contains(notes, `Copy routes = ["deploy"]`) != want {
			t.Errorf("%s\ngot the notes %q, want a warning: %t", text, notes, want)
		}
	}
}
