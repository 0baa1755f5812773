package tomlfile_test

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"sluice/node/base/tomlfile"
)

type rule struct {
	Limit  int64             `toml:"limit"`
	Window tomlfile.Duration `toml:"window"`
}

type server struct {
	Port    uint64            `toml:"port"`
	Timeout tomlfile.Duration `toml:"timeout"`
}

// settings has one field of each kind that a Setter writes.
type settings struct {
	Name   string           `toml:"name"`
	Open   bool             `toml:"open"`
	Part   float64          `toml:"part"`
	Token  tomlfile.Secret  `toml:"token"`
	Hosts  []string         `toml:"hosts"`
	Texts  tomlfile.Texts   `toml:"texts"`
	Claims tomlfile.Scalars `toml:"claims"`
	Server server           `toml:"server"`
	Plans  map[string]rule  `toml:"plans"`
	Rules  []rule           `toml:"rules"`
}

// load reads text as the file "f", and then the variables, each of which is NAME=value.
func load(t *testing.T, text string, variables ...string) (s settings, origins *tomlfile.Origins, problems []string) {
	t.Helper()
	document, data, problem := tomlfile.Parse("f", []byte(text))
	if problem != nil {
		t.Fatal(problem)
	}
	origins = tomlfile.NewOrigins("f")
	origins.Add("f", tomlfile.Locate(data))
	setter := tomlfile.NewSetter(&s, origins, false)
	setter.SetDocument(document)
	for _, variable := range variables {
		name, value, _ := strings.Cut(variable, "=")
		path := strings.Split(strings.ToLower(strings.TrimPrefix(name, tomlfile.EnvironmentPrefix)), "__")
		setter.SetVariable(name, path, value)
	}
	for _, p := range setter.Problems() {
		problems = append(problems, p.String())
	}
	return s, origins, problems
}

const everyKind = `name = "a"
open = true
part = 0.25
token = "s"
hosts = ["x", "y"]
texts = "alone"
claims = [1, true, "c"]
plans.gold = { limit = 5, window = "month" }

[server]
port = 80
timeout = "90s"

[[rules]]
limit = 1
[[rules]]
  limit = 2
`

func TestSetter_FileAndEnvironmentAgree(t *testing.T) {
	t.Parallel()
	want := settings{
		Name: "a", Open: true, Part: 0.25, Token: "s", Hosts: []string{"x", "y"}, Texts: tomlfile.Texts{"alone"}, Claims: tomlfile.Scalars{"1", "true", "c"},
		Server: server{Port: 80, Timeout: tomlfile.Duration(90 * time.Second)},
		Plans:  map[string]rule{"gold": {Limit: 5, Window: tomlfile.Month}}, Rules: []rule{{Limit: 1}, {Limit: 2}},
	}
	if got, _, problems := load(t, everyKind); !reflect.DeepEqual(got, want) || problems != nil {
		t.Errorf("from the file: got %+v, %q; want %+v", got, problems, want)
	}
	got, _, problems := load(t, "", "SLUICE_NAME=a", "SLUICE_OPEN=true", "SLUICE_PART=0.25", "SLUICE_TOKEN=s", "SLUICE_HOSTS=x, y", `SLUICE_TEXTS=["alone"]`,
		`SLUICE_CLAIMS=[1, true, "c"]`, `SLUICE_PLANS={ gold = { limit = 5, window = "month" } }`, "SLUICE_SERVER__PORT=80",
		"SLUICE_SERVER__TIMEOUT=90s", "SLUICE_RULES__0__LIMIT=1", "SLUICE_RULES__1__LIMIT=2")
	if !reflect.DeepEqual(got, want) || problems != nil {
		t.Errorf("from the environment: got %+v, %q; want %+v", got, problems, want)
	}
}

func TestSetter_ReportsEveryProblemAtItsPlace(t *testing.T) {
	t.Parallel()
	got, _, problems := load(t, `open = "true"
token = 123456
nme = "a"
hosts = ["x", "y "]
[server]
port = -1
timeout = "month"
name = "b"
[[rules]]
limit = 7
[[rules]]
limit = 2.0
`, `SLUICE_NAME="a"`, "SLUICE_SERVER__PROT=1")
	want := []string{
		`f:4:15: hosts[1]: there is a space (U+0020) at its end: take it out (it is "y ")`,
		`f:3:1: nme: unknown key: did you mean name? (known keys: claims, hosts, name, open, part, plans, rules, server, texts, token)`,
		`f:1:1: open: want true or false, not "true": take the quotes out`,
		`f:12:1: rules[1].limit: want a whole number: write it without a point, as 2`,
		`f:8:1: server.name: unknown key: it belongs above the first table (known keys: port, timeout)`,
		`f:6:1: server.port: want a number of at least 0, not -1`,
		`f:7:1: server.timeout: want a duration with its unit, as in "500ms", "1s", "15m", "12h" or "90d", not "month"`,
		`f:2:1: token: want a text in quotes`, // without the value, which may be the secret
		`SLUICE_NAME: name: the quotes are a part of the value: take them out (a shell removes them, Docker's --env-file does not)`,
		`SLUICE_SERVER__PROT: unknown variable: did you mean SLUICE_SERVER__PORT? (known after SLUICE_SERVER__: PORT, TIMEOUT)`,
	}
	if !slices.Equal(problems, want) {
		t.Errorf("got\n%s\nwant\n%s", strings.Join(problems, "\n"), strings.Join(want, "\n"))
	}
	if got.Rules[0].Limit != 7 {
		t.Errorf("a valid value among the problems was not set: %+v", got.Rules)
	}
}

func TestSetter_VariableSetsNoOtherKey(t *testing.T) {
	t.Parallel()
	got, _, problems := load(t, "", "SLUICE_HOSTS=[\"x\"]\nopen = true")
	if got.Open || got.Hosts != nil || len(problems) != 1 {
		t.Errorf("got %+v, %q; want one problem and no change", got, problems)
	}
}

func TestOrigins_NameWhatSetAKeyLast(t *testing.T) {
	t.Parallel()
	_, origins, _ := load(t, everyKind, "SLUICE_SERVER__PORT=81", "SLUICE_PLANS={ gold = { limit = 6 } }")
	for key, want := range map[string]string{
		"name":             "f:1:1",
		"hosts[1]":         "f:5:15",
		"rules[1].limit":   "f:17:3",
		"rules[1].window":  "f:16:3", // not set, so the place of its table
		"server.timeout":   "f:12:1",
		"server.port":      "SLUICE_SERVER__PORT",
		"plans.gold.limit": "SLUICE_PLANS",
		"absent":           "f",
	} {
		if got := origins.Problem(key, "wrong").String(); got != want+": "+key+": wrong" {
			t.Errorf("got %q, want the place %s", got, want)
		}
	}
	if origins.Omitted("plans.gold.limit") || !origins.Omitted("plans.gold.window") {
		t.Error("a variable that sets a table must replace all of the file's keys in it")
	}
}

func TestParse_TextWithoutQuotesInsideAValue(t *testing.T) {
	t.Parallel()
	for _, form := range []string{
		"list = [%s]", `list = ["a", %s, "b"]`, "list = [%[1]s, %[1]s]", "list = [\n  'a', # first\n  %s,\n]", "table = { name = %s }",
		"rules = [\n  { methods = [%s], cost = 1 },\n]",
	} {
		for _, word := range []string{"198.51.100.0/24", "198.51.100.7", "2001:db8::/32", "::1", "fe80::/10", "GET", "*", "/path", "15m", "trial", "notes:read"} {
			text := fmt.Sprintf(form, word)
			if _, _, problem := tomlfile.Parse("f", []byte(text)); problem == nil || !strings.Contains(problem.Message, "text needs quotes") {
				t.Errorf("%s: got %v, want advice to add quotes", text, problem)
			}
		}
	}
	for text, want := range map[string]string{
		"list = [1 2]": "','", "list = [1.5 2.5]": "','", "list = [true false]": "','", "list = [1.5\nname = 'a'": "']'",
		"table = { open = True }": "U+0054", "na/me = 1": "after key",
	} {
		if _, _, problem := tomlfile.Parse("f", []byte(text)); problem == nil || !strings.Contains(problem.Message, want) {
			t.Errorf("%s: got %v, want %q", text, problem, want)
		}
	}
}

func TestParse_ExplainsWithoutQuotingTheValue(t *testing.T) {
	t.Parallel()
	for line, want := range map[string]string{
		`token = hunter2`:         "text needs quotes",
		`token = "hunter2`:        "cannot have new lines",
		`token = “hunter2”`:       "U+201C",
		`token = "C:\hunter2"`:    "invalid escape",
		`token: "hunter2"`:        "expected '='",
		`token = ["hunter2" "b"]`: "expected ','",
		`name = "hunter2"`:        "already defined",
		`open = True`:             "U+0054",
	} {
		_, _, problem := tomlfile.Parse("f", []byte("\ufeffname = \"a\"\n"+line+"\n"))
		if problem == nil || problem.Line != 2 || !strings.Contains(problem.Message, want) || strings.Contains(problem.String(), "hunter2") {
			t.Errorf("%s: got %v, want %q in line 2, without the value", line, problem, want)
		}
	}
}

func TestParse_BoundsNesting(t *testing.T) {
	for text, fits := range map[string]bool{
		strings.Repeat("a.", 15) + "a = 1":                                       true,
		"a = '" + strings.Repeat("k", 40_000) + "'":                              true,
		strings.Repeat("a.", 24_000) + "a = 1":                                   false,
		"[" + strings.Repeat("a.", 9) + "a]\n" + strings.Repeat("a.", 9) + "a=1": false,
		"[[" + strings.Repeat("a", 2000) + "]]":                                  false,
		"a = " + strings.Repeat("{a=", 20) + "1" + strings.Repeat("}", 20):       false,
		"a = " + strings.Repeat("[", 20) + strings.Repeat("]", 20):               false,
		"a = " + strings.Repeat("[", 9_000) + strings.Repeat("]", 9_000):         false,
	} {
		_, _, problem := tomlfile.Parse("s.toml", []byte("\n"+text))
		if (problem == nil) != fits || !fits && (problem.Line < 2 || !strings.Contains(problem.Message, "nested 16 deep")) {
			t.Errorf("%.60s: got %+v, want it to fit: %v", text, problem, fits)
		}
	}
	_, _, problem := tomlfile.Parse("s.toml", []byte("a = "+strings.Repeat("[", 20_000)))
	if problem == nil || !strings.Contains(problem.Message, "nested more than") {
		t.Errorf("beyond the parser's own bound: got %+v, want its message", problem)
	}
}

func TestError_ShowsTheFirstHundredProblems(t *testing.T) {
	lines := strings.Split((&tomlfile.Error{Mistakes: make([]tomlfile.Problem, 30_000)}).Error(), "\n")
	if last := lines[len(lines)-1]; len(lines) != 101 || last != "and 29900 more" {
		t.Errorf("got %d lines that end with %q, want 100 problems and the number of the others", len(lines), last)
	}
}
