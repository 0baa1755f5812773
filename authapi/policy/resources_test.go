package policy_test

import (
	"slices"
	"strings"
	"testing"

	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
	"sluice/raftfsm/state"
)

var builtInResources = []string{"organizations", "api-keys", "audit-logs", "limits", "tokens", "balances"}

func TestResources_OwnOnesAlwaysExist(t *testing.T) {
	t.Parallel()
	c := policy.NewCatalog([]string{"orders"}, nil)
	if _, wrong := c.CheckScopes([]string{"orders:read", "tokens:introspect", "limits:check", "api-keys:manage", "audit-logs:*", "organizations:read"}); wrong != "" {
		t.Errorf("own scopes are refused: %s", wrong)
	}
	for scope, want := range map[string]string{
		"invoices:read": "add invoices to scopes.resources",
		"triggers:*":    "add triggers to scopes.resources",
		"orders:Read":   "it must be <resource>:<action>",
		"Orders:read":   "it must be <resource>:<action>",
		"*:read":        "it must be <resource>:<action>",
		"orders":        "it must be <resource>:<action>",
	} {
		if _, wrong := c.CheckScopes([]string{scope}); !strings.Contains(wrong, want) {
			t.Errorf("%s: got %q, want %q", scope, wrong, want)
		}
	}
	// A rule that names an issuer's "tokens:read" stays closed to Sluice's own credentials.
	c.SetIssuers(true)
	if scopes := c.ScopesOfRole(state.RoleViewer); !c.ForeignScope("tokens:read") || !slices.Equal(scopes, []string{"orders:read"}) {
		t.Errorf("beside an issuer: tokens:read is foreign: %t, a viewer has %q", c.ForeignScope("tokens:read"), scopes)
	}
}

func TestResources_TheDemoIsOfferedOnlyIfUsed(t *testing.T) {
	t.Parallel()
	events := []route.Route{{PathPrefix: "/events", Rules: []route.RouteRule{{Methods: []string{"POST"}, Scopes: []string{"events:write"}}}}}
	for _, test := range []struct {
		listed []string
		routes []route.Route
		want   []string // before Sluice's own
	}{
		{policy.DefaultResources(), nil, nil},
		{policy.DefaultResources(), events, []string{"events"}},
		{[]string{"tokens", "triggers"}, nil, []string{"triggers"}},
	} {
		c := policy.NewCatalog(test.listed, test.routes)
		if got := c.ScopeResources(); !slices.Equal(got, slices.Concat(test.want, builtInResources)) || !c.ValidScope("triggers:read") {
			t.Errorf("%q: offers %q, want %q first; triggers:read is valid: %t", test.listed, got, test.want, c.ValidScope("triggers:read"))
		}
	}
}

func TestResources_ComeFromTheRules(t *testing.T) {
	t.Parallel()
	routes := []route.Route{{Rules: []route.RouteRule{{Scopes: []string{"orders:read", "balances:read", "*"}}}}}
	c := policy.NewCatalog(policy.DefaultResources(), routes)
	if got := c.ScopeResources(); !slices.Equal(got, slices.Concat([]string{"orders"}, builtInResources)) || !c.ValidScope("orders:write") {
		t.Errorf("got %q, want orders and Sluice's own resources", got)
	}
	if c.Shadowed("balances:read") {
		t.Error("a rule has taken Sluice's own scope for balances")
	}
	c.SetIssuers(true)
	if c.ValidScope("orders:read") || !c.ForeignScope("orders:read") {
		t.Error("beside an issuer, Sluice grants a scope that is not listed")
	}
}

func TestResources_TheHintNamesARuleIfThatHelps(t *testing.T) {
	t.Parallel()
	scopes := []string{"orders:read"}
	withRule := []route.Route{{PathPrefix: "/orders", Rules: []route.RouteRule{{Methods: []string{"GET"}, Scopes: scopes}}}}
	for _, listed := range [][]string{policy.DefaultResources(), {"events"}} {
		for _, issuers := range []bool{false, true} {
			before, after := policy.NewCatalog(listed, nil), policy.NewCatalog(listed, withRule)
			before.SetIssuers(issuers)
			after.SetIssuers(issuers)
			_, hint := before.CheckScopes(scopes)
			if helps := after.ValidScope(scopes[0]); strings.Contains(hint, "route's rule") != helps || strings.Contains(hint, "scopes.resources") == helps {
				t.Errorf("resources %q, issuers %t: the hint is %q, but a rule helps: %t", listed, issuers, hint, helps)
			}
		}
	}
}
