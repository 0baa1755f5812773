package clustertest_test

import (
	"slices"
	"strings"
	"testing"

	"sluice/node/adminapi"
	"sluice/node/nodetest"
	"sluice/raftfsm/state"
)

// withIssuer returns the replacement that adds an issuer with these further settings to the offer.
func withIssuer(more string) []string {
	return []string{"plans.basic =", `auth.issuers = [{ issuer = "https://a.example/", audience = "api", jwks_url = "http://127.0.0.1:1/keys"` + more + " }]\nplans.basic ="}
}

func ofSeller(id string) string { return `, claims.owner = "org", seller = "` + id + `"` }

// preview returns the warnings about the first version with some texts replaced.
func (s *seller) preview(replace ...string) []string {
	s.t.Helper()
	var plan adminapi.SettingsApplied
	text := strings.NewReplacer(replace...).Replace(s.text)
	nodetest.Exchange(s.t, "POST", s.url("/settings/check"), "", adminapi.SettingsCheck{Text: &text}, &plan, 200)
	return warnings(&plan)
}

// containing returns the notes that contain a text.
func containing(notes []string, text string) []string {
	return slices.DeleteFunc(notes, func(note string) bool { return !strings.Contains(note, text) })
}

func TestSettings_WarnOfAMissingSeller(t *testing.T) {
	t.Parallel()
	const unknown, missing = "org_01hzx3k5m8q9r2t4v6w8y0a1b2", "does not exist"
	s := newSeller(t)
	wantNotes(t, containing(s.preview(withIssuer("")...), missing))
	wantNotes(t, containing(s.preview(withIssuer(ofSeller(s.org))...), missing))
	wantNotes(t, containing(s.preview(withIssuer(ofSeller(state.DefaultOrgID))...), missing)) // it is stored at its first use

	const want = "the seller " + unknown + " of the issuer https://a.example/ does not exist"
	twoAudiences := withIssuer(ofSeller(unknown))
	twoAudiences[1] = strings.Replace(twoAudiences[1], `"api"`, `["api", "web"], routes = ["*"]`, 1)
	wantNotes(t, containing(s.preview(twoAudiences...), missing), want)
	wantNotes(t, containing(s.apply(twoAudiences...), missing), want)
	s.shows("/cluster", want)
}

func TestSettings_OwnersWithWorkingKeysAreNotRefused(t *testing.T) {
	t.Parallel()
	s := newSeller(t)
	sold := withIssuer(ofSeller(s.org))
	s.apply(sold...)
	const chat, tokens = `30, plans = ["pro"]`, "no longer be identified by an issuer's token at the route"
	onlyTokens := slices.Concat(sold, []string{chat, chat + `, require = { iss = "https://a.example/" }`})
	wantNotes(t, containing(s.preview(onlyTokens...), "1 owner"), "1 owner is now refused at the route chat")
	otherPlan := slices.Concat(sold, []string{chat, `30, plans = ["basic"]`})
	wantNotes(t, containing(s.preview(otherPlan...), "1 owner"), "1 owner is now refused at the route chat", "1 owner is now admitted at the route chat")

	wantNotes(t, containing(s.preview(withIssuer("")...), "1 owner"), "1 owner can "+tokens+" data,", "1 owner can "+tokens+"s chat and data,")
	s.apply(withIssuer("")...)
	s.call("big", "/chat", 200)
	s.call("small", "/data", 200)
}

func TestSettings_AnIssuerTakesNoScopeFromKeysUnasked(t *testing.T) {
	t.Parallel()
	s := newSeller(t)
	needs := func(scope string) []string { return []string{"cost = 7", `cost = 7, scopes = ["` + scope + `"]`} }
	apply := func(status int, replace ...string) (problem struct{ Detail string }) {
		text := strings.NewReplacer(replace...).Replace(s.text)
		body := map[string]any{"text": text, "expected_version": s.version}
		nodetest.Exchange(t, "PUT", s.url("/settings"), "", body, &problem, status)
		return problem
	}
	s.apply(needs("orders:read")...)
	var key struct{ Key string }
	nodetest.Exchange(t, "POST", s.url("/keys"), "", map[string]any{
		"name": "k", "organization_id": s.org, "scopes": []string{"orders:read"}, "owner": "small",
	}, &key, 200)
	s.keys["small"] = key.Key
	s.call("small", "/data", 200)

	withOrders := slices.Concat(needs("orders:read"), withIssuer(`, routes = ["chat"]`))
	wantNotes(t, containing(s.preview(withOrders...), "refused at the route data"), "and 1 owner are") // big has never had the scope
	if detail := apply(422, withOrders...).Detail; !strings.Contains(detail, `scopes.resources = [`) || !strings.Contains(detail, `"orders"]`) {
		t.Errorf("the refusal lacks the line for scopes.resources: %s", detail)
	}
	s.call("small", "/data", 200)

	s.apply(needs("invoices:read")...)
	apply(200, slices.Concat(needs("invoices:read"), withIssuer(`, routes = ["chat"]`))...) // no key has this scope
}

func TestSettings_ARefusalNamesTheSettingThatTookAScope(t *testing.T) {
	t.Parallel()
	s := newSeller(t)
	s.apply(slices.Concat([]string{"cost = 7", `cost = 7, scopes = ["orders:read"]`}, withIssuer(`, routes = ["chat"]`))...)
	var problem struct{ Detail string }
	nodetest.Exchange(t, "GET", nodetest.PublicURL(s.m)+"/data", s.keys["small"], nil, &problem, 403)
	if want := "scopes.resources does not list orders"; !strings.Contains(problem.Detail, want) {
		t.Errorf("got %q, want %q in it", problem.Detail, want)
	}
}
