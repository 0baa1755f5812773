package systemtest

import (
	"slices"
	"strings"
	"testing"

	"github.com/pelletier/go-toml/v2"

	"sluice/limiter/longtest"
)

const tutorialPage = "docs/sell/tutorial.md"

// firstGuides are the pages to which one-node.md leads its reader, in that order.
var firstGuides = []string{"docs/protect/limits.md", "docs/protect/routes.md", tutorialPage}

// TestManual_InTheReadersOrder_Long follows one-node.md and the first guides on one node, with one settings file. Each page must give the
// results that it shows, and leave the rest of the API as it was. deploy/check/installed covers the package and HTTPS.
func TestManual_InTheReadersOrder_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	for _, program := range []string{"bash", "curl", "jq"} {
		needProgram(t, program)
	}
	// A reader may choose another window for the basic limit. No later example may inherit it.
	for window, seconds := range map[string]string{"1m": "60", "hour": "3600"} {
		t.Run(window, func(t *testing.T) {
			t.Parallel()
			const page = "docs/start/one-node.md"
			local := strings.NewReplacer("https://api.example.com", "http://127.0.0.1:8080", "/var/backups/sluice", t.TempDir(),
				`window = "1m"`, `window = "`+window+`"`)
			var commands []shownCommand
			for _, s := range readPage(t, page).commands(t) {
				commands = append(commands, shownCommand{s.place, local.Replace(s.command), local.Replace(s.output)})
			}
			commands = append(commands, shownCommand{page, "OTHER=$(sluice key create other --owner other)\n", ""})
			for _, guide := range firstGuides {
				commands = append(commands, readPage(t, guide).commands(t)...)
				commands = append(commands,
					shownCommand{guide, "sluice settings apply settings.toml --yes\n", ""},
					onlyLimit(guide, "$OTHER", "q=300;w="+seconds))
			}
			const statuses = `curl -s -o /dev/null -w '%{http_code}\n' -H "X-API-Key: $KEY" `
			startReadersNode(t).follow(t, append(commands,
				onlyLimit(tutorialPage, "$KEY", "q=600;w=60"),
				shownCommand{tutorialPage, statuses + "'localhost:8080/?[1-500]' | uniq -c\n", "500 200"},
				shownCommand{tutorialPage, "head -c 2000000 /dev/zero | " + statuses + "localhost:8080/render --data-binary @-\n", "200"},
			))
		})
	}
}

// onlyLimit returns a command which shows that a key has this limit at the route app, and no other.
func onlyLimit(place, key, limit string) shownCommand {
	return shownCommand{place, `curl -si localhost:8080/ -H "X-API-Key: ` + key + `" | grep RateLimit-Policy` + "\n", `RateLimit-Policy: "api_key";` + limit}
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
		for _, f := range page.blocks("toml") {
			var example exampleSettings
			if err := toml.Unmarshal([]byte(f.text), &example); err != nil {
				t.Fatalf("%s: %v", f.place, err)
			}
			for _, mistake := range example.mistakes() {
				t.Errorf("%s: %s", f.place, mistake)
			}
		}
	}
}
