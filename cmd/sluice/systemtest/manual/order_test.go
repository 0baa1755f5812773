package manual

import (
	"slices"
	"strings"
	"testing"

	"github.com/pelletier/go-toml/v2"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// firstGuides are the pages to which one-node.md leads its reader, in that order.
var firstGuides = []string{"docs/protect/limits.md", "docs/protect/routes.md", harness.TutorialPage}

// TestManual_InTheReadersOrder_Long follows one-node.md and the first guides on one node, with one settings file. Each page must give the
// results that it shows, and leave the rest of the API as it was. deploy/check/installed covers the package and HTTPS.
func TestManual_InTheReadersOrder_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	for _, program := range []string{"bash", "curl", "jq"} {
		harness.NeedProgram(t, program)
	}
	// A reader may choose another window for the basic limit. No later example may inherit it.
	for window, seconds := range map[string]string{"1m": "60", "hour": "3600"} {
		t.Run(window, func(t *testing.T) {
			t.Parallel()
			const page = "docs/start/one-node.md"
			local := strings.NewReplacer("https://api.example.com", "http://127.0.0.1:8080", "/var/backups/sluice", t.TempDir(),
				`window = "1m"`, `window = "`+window+`"`)
			var commands []harness.ShownCommand
			for _, s := range harness.ReadPage(t, page).Commands(t) {
				commands = append(commands, harness.ShownCommand{Place: s.Place, Command: local.Replace(s.Command), Output: local.Replace(s.Output)})
			}
			commands = append(commands, harness.ShownCommand{Place: page, Command: "OTHER=$(sluice key create other --owner other)\n", Output: ""})
			for _, guide := range firstGuides {
				commands = append(commands, harness.ReadPage(t, guide).Commands(t)...)
				commands = append(commands,
					harness.ShownCommand{Place: guide, Command: "sluice settings apply settings.toml --yes\n", Output: ""},
					onlyLimit(guide, "$OTHER", "q=300;w="+seconds))
			}
			const statuses = `curl -s -o /dev/null -w '%{http_code}\n' -H "X-API-Key: $KEY" `
			harness.StartReadersNode(t).Follow(t, append(commands,
				onlyLimit(harness.TutorialPage, "$KEY", "q=600;w=60"),
				harness.ShownCommand{Place: harness.TutorialPage, Command: statuses + "'localhost:8080/?[1-500]' | uniq -c\n", Output: "500 200"},
				harness.ShownCommand{Place: harness.TutorialPage, Command: "head -c 2000000 /dev/zero | " + statuses + "localhost:8080/render --data-binary @-\n", Output: "200"},
			))
		})
	}
}

// onlyLimit returns a command which shows that a key has this limit at the route app, and no other.
func onlyLimit(place, key, limit string) harness.ShownCommand {
	return harness.ShownCommand{Place: place, Command: `curl -si localhost:8080/ -H "X-API-Key: ` + key + `" | grep RateLimit-Policy` + "\n", Output: `RateLimit-Policy: "api_key";` + limit}
}

// exampleSettings is what decides how far an example reaches.
type exampleSettings struct {
	Routes []struct{ Name string }
	Plans  map[string]struct{ Window string }
	Limits struct {
		Policies []struct {
			Name, Algorithm, Window string
			By, Routes              []string
		}
	}
}

// mistakes returns the limits that state no window, or that apply beyond the example's routes.
func (e exampleSettings) mistakes() (found []string) {
	for name, plan := range e.Plans {
		if plan.Window == "" {
			found = append(found, "the plan "+name+" states no window")
		}
	}
	foreign := func(name string) bool { return !slices.Contains(e.Routes, struct{ Name string }{name}) }
	for _, p := range e.Limits.Policies {
		if p.Window == "" && p.Algorithm != "balance" && p.Algorithm != "slots" {
			found = append(found, "the policy "+p.Name+" states no window")
		}
		everyRoute := len(p.Routes) == 0 && !slices.Contains(p.By, "descriptor") // only Envoy's calls have descriptors
		if everyRoute || slices.ContainsFunc(p.Routes, foreign) {
			found = append(found, "the policy "+p.Name+" applies to routes that the example does not add")
		}
	}
	return found
}

func TestManual_ExamplesKeepToTheirRoutes(t *testing.T) {
	t.Parallel()
	for _, page := range readManual(t) {
		for _, f := range page.Blocks("toml") {
			var example exampleSettings
			if err := toml.Unmarshal([]byte(f.Text), &example); err != nil {
				t.Fatalf("%s: %v", f.Place, err)
			}
			for _, mistake := range example.mistakes() {
				t.Errorf("%s: %s", f.Place, mistake)
			}
		}
	}
}
