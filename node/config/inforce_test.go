package config

import (
	"strings"
	"testing"

	"sluice/raftfsm/state"
)

const richFile = liveFile + `
[[routes]]
name = "app"
path = "/app"
upstream = "http://127.0.0.1:9"
retries = 0
timeout = "7s"
cors.origins = ["https://a.example"]
rules = [{ methods = ["GET"], cost = 0 }, { methods = ["*"], plans = ["gold"] }]

[[routes]]
name = "item"
path = "/items/{id}"
exact = true
anonymous_limit = { limit = 5, window = "10s" }
rules = [{ methods = ["GET"], anonymous = true }]

[limits]
exempt_networks = ["192.0.2.0/24"]
ipv6_prefix = 56
registration.limit = 50

[limits.api_key]
limit = 500
window = "1h"

[[limits.policies]]
name = "monthly"
by = ["owner"]
limit = 1
window = "month"
plan_limits = { gold = 9 }

[auth]
registration = "closed"

[[auth.issuers]]
issuer = "https://a.example/"
audience = "api"
require = { "https://a.example/team" = ['a"b', 7] }
claims.plan = "tier"
`

func documentOf(t *testing.T, base Config, applied string) (LiveSettings, string) {
	t.Helper()
	live, err := base.WithSettings("applied", applied)
	if err != nil {
		t.Fatalf("%v in:\n%s", err, applied)
	}
	return live, live.Document(applied)
}

func TestDocument_AppliedAgainChangesNothing(t *testing.T) {
	t.Parallel()
	for name, base := range map[string]Config{"plain": liveBase(t, ""), "rich": liveBase(t, richFile)} {
		for _, applied := range []string{
			"",
			"# why\n[limits.api_key]\nlimit = 200", // the file's plan keeps its window
			"limits.anonymous.limit = 900",         // sign-ins follow it
			"routes = []\nlimits = { user = { limit = 3 }, policies = [] }",
			"[auth]\nissuers = []\n[scopes]\nresources = ['events']",
		} {
			live, text := documentOf(t, base, applied)
			// The document is complete, so it also gives these settings to a node whose file has none.
			for _, node := range []Config{base, liveBase(t, "")} {
				again, next := documentOf(t, node, text)
				if changes := live.Config.LiveChanges(&again.Config); len(changes) > 0 {
					t.Errorf("%s, %q: %s after applying:\n%s", name, applied, changes[0].Text(), text)
				}
				if next != text {
					t.Errorf("%s, %q: the document\n%s\nbecomes\n%s", name, applied, text, next)
				}
			}
		}
	}
}

func TestDocument_HasWhatWasSet(t *testing.T) {
	t.Parallel()
	base := liveBase(t, liveFile)
	_, text := documentOf(t, base, "# why\n[limits.api_key]\nlimit = 200\n")
	for _, want := range []string{
		"# why\n[limits.api_key]\nlimit = 200\n",
		"[limits.user]\nlimit = 70\nwindow = \"1m\"\n\n", // from the environment
		"[[routes]]\npath = \"/api/v1/things\"\nrules = [\n  { methods = [\"GET\"], scopes = [\"events:read\"] },\n]\n\n",
		defaultRemark + "auth.registration = \"closed\"\n",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("%q is missing in:\n%s", want, text)
		}
	}
	edited, _ := documentOf(t, base, text+"[[routes]]\npath = '/more'\nrules = [{ methods = ['GET'] }]\n")
	if len(edited.Config.Routes) != 2 || edited.Level() != state.Floor {
		t.Errorf("after adding a route: %d routes at level %d, want 2 at the floor", len(edited.Config.Routes), edited.Level())
	}
}

func TestResourceNotes_AnIssuerTakesTheRulesResources(t *testing.T) {
	t.Parallel()
	const issuer = "[[auth.issuers]]\nissuer = 'https://a.example/'\naudience = 'api'\n"
	base := liveBase(t, "[[routes]]\npath = '/a'\nrules = [{ methods = ['GET'], scopes = ['orders:read'] }]\n")
	for text, want := range map[string]bool{"": false, issuer: true, "scopes.resources = ['orders']\n" + issuer: false} {
		next, _ := documentOf(t, base, text)
		if notes := strings.Join(base.ResourceNotes(&next.Config), "\n"); strings.Contains(notes, "scopes of orders") != want {
			t.Errorf("%q: got the notes %q", text, notes)
		}
	}
}
