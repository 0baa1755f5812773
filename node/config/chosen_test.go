package config

import (
	"strings"
	"testing"

	"sluice/node/base/finding"
	"sluice/raftfsm/state"
)

func TestSettings_LimitsThatARouteChooses(t *testing.T) {
	t.Parallel()
	at := func(path string) string { return strings.Replace(openRoute, "/in", path, 1) }
	policy := func(by, rest string) string {
		return "[[limits.policies]]\nname = \"p\"\nby = [" + by + "]\n" + rest + "\n"
	}
	const rate, free = "limit = 1000\nwindow = \"1m\"", "basic_limit = false\n"
	const costly = "[[routes]]\npath = \"/in\"\ncredentials = [\"x-api-key\"]\nrules = [{ methods = [\"*\"], cost = 500 }]\n"
	for _, test := range []struct{ text, problem, note string }{
		{text: policy(`"host"`, rate) + openRoute},
		{text: policy(`"host", "key"`, "limit = 5\nwindow = \"day\"") + openRoute},
		{text: policy(`"path:id"`, rate) + at("/{id}")},
		{text: policy(`"path:id"`, rate) + at("/t/{id}") + openRoute, note: "routes without {id} share one counter (in)"},
		{text: policy(`"header:X-Tenant"`, rate) + openRoute, note: "requests without that header share one counter"},
		{text: policy(`"header:x_real_ip"`, rate) + openRoute, note: `it is simpler to count by "address"`},
		{text: policy(`"host"`, rate), problem: "by[0]: counts nothing"},
		{text: policy(`"path:tenant"`, rate) + at("/{id}"), problem: "by[0]: no route of the policy has the segment {tenant}"},
		{text: policy(`"path:id"`, rate+"\nroutes = [\"in\"]") + at("/{id}") + openRoute, problem: "has the segment {id}"},
		{text: policy(`"path:{id}"`, rate) + at("/{id}"), problem: "by[0]: want the name of a segment"},
		{text: policy(`"key", "header"`, rate) + openRoute, problem: "by[1]: want a header's name"},
		{text: policy(`"header:X Tenant"`, rate) + openRoute, problem: "by[0]: want a header's name"},
		{text: policy(`"header:X-Auth-Owner"`, rate) + openRoute, problem: "by[0]: want a header that clients send"},
		{text: policy(`"header:Host"`, rate) + openRoute, problem: `by[0]: want "host" instead`},
		{text: policy(`"host:a.example"`, rate) + openRoute, problem: `by[0]: want "host" without a name`},
		{text: policy(`"header:a-b", "header:A_B"`, rate) + openRoute, problem: "by[1]: header:A_B is in the list twice"},
		{text: policy(`"cookie:a"`, rate) + openRoute, problem: "by[0]: want one of"},
		{text: policy(`"json:messages.0.role"`, rate) + openRoute, problem: "by[0]: want names with dots"},
		{text: policy(`"json:$.model"`, rate) + openRoute, problem: "by[0]: want names with dots"},
		{text: policy(`"query:"`, rate) + openRoute, problem: "by[0]: want a parameter's name"},
		{text: policy(`"json:model"`, "limit = 5\nwindow = \"week\"") + openRoute, problem: "window: a caller chooses json:model"},
		{text: policy(`"key"`, rate+"\nwhen = { model = \"a\" }") + openRoute, problem: `when: "model": want "host"`},
		{text: policy(`"key"`, rate+"\nwhen = { \"json:a\" = [] }") + openRoute, problem: "want a text, or a list"},
		{text: policy(`"key"`, rate+"\nwhen = { \"json:a\" = \"*-pro\" }") + openRoute, problem: "a * can only end a value"},
		{text: policy(`"key"`, rate+"\nwhen = { host = \"a.example:443\" }") + openRoute, problem: "without a port"},
		{text: policy(`"key"`, rate+"\nwhen = { \"path:id\" = 1 }") + openRoute, problem: "when: no route of the policy has the segment {id}"},
		{text: policy(`"check"`, rate+"\nwhen = { host = \"a\" }") + openRoute, problem: "when: means nothing"},
		{text: policy(`"host", "key"`, "limit = 5\nwindow = \"week\"") + openRoute, problem: "window: a caller chooses host"},
		{text: policy(`"host"`, "limit = 5\nwindow = \"year\"") + openRoute, problem: "window: a caller chooses host"},
		{text: policy(`"host"`, `algorithm = "balance"`) + openRoute, problem: "by: a caller chooses host"},
		{text: policy(`"host", "key"`, "algorithm = \"slots\"\nlimit = 5") + openRoute, problem: "by: a caller chooses host"},
		{text: policy(`"host", "key"`, "limit = 5\nwindow = \"day\"\nnotify_at = [80]") + openRoute, problem: "notify_at: needs a quota"},

		{text: openRoute + `host = "*.example.com"`},
		{text: openRoute + `host = "*"`, problem: "host: want * only as the whole first label"},
		{text: openRoute + `host = "a*.example.com"`, problem: "host: want * only"},
		{text: openRoute + `host = "*.*.example.com"`, problem: "host: want * only"},
		{text: openRoute + `host = "*.Example.com"`, problem: "host: want a host name in lower case"},

		{text: openRoute + "basic_limit = true"},
		{text: policy(`"key"`, rate) + openRoute + free},
		{text: policy(`"key"`, rate) + costly + free},
		{text: policy(`"route"`, rate) + costly + free, problem: "rules[0].cost: is 500"},
		{text: openRoute + free, note: "routes[0] (in) has basic_limit = false, but the basic limit still applies"},
		{text: policy(`"key"`, rate+"\nshadow = true") + openRoute + free, note: "the basic limit still applies"},
		{text: policy(`"key"`, rate) + openRoute + "basic_limit = true"},
	} {
		live, err := Default().WithSettings("s.toml", "auth.registration = \"closed\"\n"+test.text)
		if test.problem != "" || err != nil {
			if err == nil || test.problem == "" || !strings.Contains(err.Error(), test.problem) {
				t.Errorf("%s\ngot the error %v, want %q", test.text, err, test.problem)
			}
			continue
		}
		if live.Level() != state.Floor {
			t.Errorf("%s\nneeds level %d, want the floor", test.text, live.Level())
		}
		notes := strings.Join(append(finding.Texts(live.Config.chosenFindings()), finding.Texts(live.Config.basicLimitFindings())...), "\n")
		if !strings.Contains(notes, test.note) || (notes == "") != (test.note == "") {
			t.Errorf("%s\ngot the notes %q, want %q", test.text, notes, test.note)
		}
	}
}

func TestNotes_NameThePlainWayForAnIdentityHeader(t *testing.T) {
	t.Parallel()
	base := Default()
	base.IdentityHeaders = IdentityHeadersConfig{Preset: "remote", Owner: "X-Customer"}
	for name, want := range map[string]string{
		"x-customer": `count by "owner"`, "Remote-Groups": `count by "organization"`, "Remote-Plan": "counts its own value, so all callers",
		"Remote-Owner": "requests without that header share one counter",
	} {
		policy := "[[limits.policies]]\nname = 'p'\nby = ['header:" + name + "']\nlimit = 9\nwindow = '1m'\n"
		live, err := base.WithSettings("s.toml", policy+openRoute)
		if err != nil {
			t.Fatal(err)
		}
		if notes := finding.Texts(live.Config.chosenFindings()); len(notes) != 1 || !strings.Contains(notes[0], want) {
			t.Errorf("%s has the notes %q, want one with %q", name, notes, want)
		}
	}
}

func TestPolicies_ByAClaim(t *testing.T) {
	t.Parallel()
	const issuer = "[[auth.issuers]]\nissuer = 'https://a.example'\naudience = 'api'\nheaders = { X-Auth-Client = 'cid', X-Team = 'team' }\n"
	for _, test := range []struct {
		rest  string
		notes int
	}{
		{"by = ['header:X-Auth-Client']\nlayers = ['user']", 0},
		{"by = ['header:x_auth_client']", 1},
		{"by = ['header:X-Team']\nlayers = ['user']", 0},
	} {
		live, err := Default().WithSettings("s.toml", issuer+openRoute+"[[limits.policies]]\nname = 'p'\nlimit = 9\nwindow = '1m'\n"+test.rest)
		if err != nil {
			t.Fatal(err)
		}
		if got := finding.Texts(live.Config.chosenFindings()); len(got) != test.notes {
			t.Errorf("%s: got the notes %q, want %d", test.rest, got, test.notes)
		}
	}
}

func TestPolicies_ByAHeaderThatCallersLack(t *testing.T) {
	t.Parallel()
	const gateway = "upstream = 'http://127.0.0.1:1'\n"
	for _, test := range []struct {
		by, route string
		shared    bool
	}{
		{"'header:Cookie'", gateway, true},
		{"'header:Cookie', 'route'", "", true},
		{"'header:Cookie', 'address'", gateway, false},
		{"'key', 'header:Cookie'", "", false},
	} {
		live := mustOverlay(t, Default(), openRoute+test.route+"[[limits.policies]]\nname = 'p'\nlimit = 9\nwindow = '1m'\nby = ["+test.by+"]")
		got := strings.Join(finding.Texts(live.Config.chosenFindings()), "\n")
		if strings.Contains(got, "without that header share one counter") != test.shared {
			t.Errorf("%+v: got %q", test, got)
		}
	}
}

func TestSettings_ValuesThatANodeCannotSeeAreNamed(t *testing.T) {
	t.Parallel()
	const route, gateway = "[[routes]]\nname = \"in\"\npath = \"/in\"\nrules = [{ methods = [\"*\"] }]\n", "upstream = \"http://127.0.0.1:9000\"\n"
	for _, test := range []struct{ policy, route, note string }{
		{`by = ["json:model"]`, gateway, ""},
		{`by = ["json:model"]`, "", "every check is refused"},
		{`by = ["json:model"]` + "\nshadow = true", "", ""},
		{`by = ["json:model"]`, gateway + "websocket = true", "every WebSocket is refused"},
		{`by = ["query:q"]`, "", "keys/verify refuses"},
		{`by = ["key"]` + "\n" + `when = { "header:X-Tier" = "free" }`, "", "without that header is refused"},
		{`by = ["key"]` + "\n" + `when = { host = ["a.example"] }`, "", "names the site"},
	} {
		live, err := Default().WithSettings("s.toml", "[[limits.policies]]\nname = \"p\"\nlimit = 5\nwindow = \"1m\"\n"+test.policy+"\n"+route+test.route)
		if err != nil {
			t.Fatal(err)
		}
		notes := strings.Join(finding.Texts(live.Config.chosenFindings()), "\n")
		if live.Level() != 16 || !strings.Contains(notes, test.note) || (notes == "") != (test.note == "") {
			t.Errorf("%+v: got level %d and the notes %q", test, live.Level(), notes)
		}
	}
}
