package config

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"sluice/node/config/routes"
)

// loadWith loads the smallest node with more settings.
func loadWith(t *testing.T, text string, variables ...string) Config {
	t.Helper()
	c, err := Load(write(t, minimal+text), append(secretVariables(), variables...))
	if err != nil {
		t.Fatalf("%s\ngot %v, want no error", text, err)
	}
	return c
}

// findingsAt returns the messages about a setting.
func findingsAt(in Inputs, setting string) (messages []string) {
	for _, f := range Check(in) {
		if f.Setting == setting {
			messages = append(messages, f.String())
		}
	}
	return messages
}

// Each list is written in each way, with each kind of rules. What is printed must then mean the same.
func TestCredentials_EmptyList(t *testing.T) {
	t.Parallel()
	const open, guarded = `{ methods = ["GET"], anonymous = true }`, `{ methods = ["POST"] }`
	for _, list := range []string{"", "credentials = [], ", `credentials = ["x-api-key"], `} {
		for _, rules := range []string{open, guarded, open + ", " + guarded} {
			value := fmt.Sprintf(`[{ name = "site", path = "/", %srules = [%s] }]`, list, rules)
			empty := strings.Contains(list, "[]")
			none := empty && rules == open
			for way, in := range map[string]struct {
				file, applied string
				variables     []string
			}{
				"file":             {file: "routes = " + value},
				"variable":         {variables: []string{"SLUICE_ROUTES=" + value}},
				"live":             {applied: "routes = " + value},
				"other live value": {file: "routes = " + value, applied: "limits.user.limit = 7"},
			} {
				t.Run(way+" "+value, func(t *testing.T) {
					live := mustOverlay(t, loadWith(t, in.file, in.variables...), in.applied)
					warnings := findingsAt(Inputs{Live: live}, "routes[0].credentials")
					if want := empty && !none; (len(warnings) == 1) != want {
						t.Errorf("got the warnings %q, want one: %v", warnings, want)
					}
					var shown strings.Builder
					live.Config.Secrets.Cluster, live.Config.Secrets.Key = "", ""
					if err := live.Config.Show(&shown); err != nil {
						t.Fatal(err)
					}
					again, err := Load(write(t, shown.String()), secretVariables())
					if err != nil {
						t.Fatal(err)
					}
					applied := mustOverlay(t, loadWith(t, ""), live.Document(in.applied)).Config
					for name, c := range map[string]Config{"loaded": live.Config, "config show": again, "settings show": applied} {
						if got := routes.API(c.Routes)[0].NoCredentials; got != none {
							t.Errorf("%s: reads no credential: %v, want %v", name, got, none)
						}
						if got, want := routes.Values(c.Routes), routes.Values(live.Config.Routes); !slices.Equal(got, want) {
							t.Errorf("%s: got %v, want %v", name, got, want)
						}
					}
				})
			}
		}
	}
}

func TestCredentials_DiffShowsThePlacesInForce(t *testing.T) {
	t.Parallel()
	const route, usual = "[[routes]]\nname = 'site'\npath = '/'\nrules = [{ methods = ['*'], anonymous = true }]\n", `["x-api-key", "authorization"]`
	for _, tt := range []struct{ from, to, want string }{
		{"credentials = ['basic']", "", `["basic"] to ` + usual},
		{"credentials = ['basic']", "credentials = []", `["basic"] to []`},
		{"", "credentials = []", usual + " to []"},
		{"credentials = []", "", "[] to " + usual},
	} {
		before, got := loadWith(t, route+tt.from), ""
		for _, change := range before.LiveChanges(&mustOverlay(t, before, route+tt.to).Config) {
			if change.Key != "routes.site.credentials" || change.From == nil || change.To == nil {
				t.Fatalf("%+v: got the change %+v", tt, change)
			}
			got = *change.From + " to " + *change.To
		}
		if got != tt.want {
			t.Errorf("%+v: got %q", tt, got)
		}
	}
}

// withPlaces returns the routes as `sluice config show` writes them.
func withPlaces(c Config) []routes.Entry { return routes.WithPlaces(c.Routes) }
