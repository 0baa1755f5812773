package effects_test

import (
	"cmp"
	"net/http"
	"strings"
	"testing"

	"sluice/authapi/policy"
	"sluice/node/effects"
)

// Warnings ask policy.Settings.Coverage, which cannot import the sampler. So there are two models of admission, and they must agree.
func TestCells_AgreeWithCoverage(t *testing.T) { eachSeed(t, 0, 40, coverageAgrees) }

// coverageKind returns the kind of a cell's caller in a coverage, or "". A coverage knows only sellers' callers.
func coverageKind(c *effects.Cell) string {
	switch {
	case c.Kind == "customer_key" && c.Credential.Test:
		return policy.TestKeys
	case c.Credential.Test:
		return ""
	}
	return map[string]string{
		"customer_key": policy.OwnersKeys, "ownerless_key": policy.OwnerlessKeys, "seller_session": policy.Users,
		"issuer_token" + staff: policy.ForeignTokens, "issuer_token" + partner: policy.OwnersTokens,
	}[c.Kind+c.Credential.Issuer]
}

func coverageAgrees(t *testing.T, seed uint64) {
	d, _, settings := generate(t, seed)
	type request struct {
		route string
		policy.Caller
	}
	sampled := map[request]policy.Payment{} // the caller may have any scope, claim, role and address
	err := effects.EachCell(t.Context(), settings, func(c *effects.Cell) {
		r := request{c.Result.Route, policy.Caller{Kind: coverageKind(c), Plan: cmp.Or(c.Credential.Plan, policy.PlanNone), Method: c.Method}}
		usual := c.Method == http.MethodGet || c.Method == http.MethodPost
		switch {
		case r.Kind == "" || r.route == "" || !usual || c.Anonymous:
		case c.Sold || strings.HasSuffix(c.Result.Code, "_balance"):
			sampled[r] = policy.Counted
		case c.Result.Admitted:
			sampled[r] = policy.Uncounted
		default:
			sampled[r] += 0 // refused, unless another cell passes
		}
	})
	if err != nil || len(sampled) == 0 {
		t.Fatalf("got %d requests and %v", len(sampled), err)
	}
	set, _ := policy.Compile(settings.Limits, settings.Routes, settings.Resources, nil)
	set.UseIssuers(settings.Issuers)
	set.UseSelfService(settings.SelfService)
	for _, r := range set.Routes() {
		for asked, want := range sampled {
			if asked.route != r.Name {
				continue
			}
			got := set.Coverage(r, asked.Plan)[asked.Caller]
			if isFree := got == policy.Free && want != 0; got != want && !isFree {
				t.Fatalf("%+v: the coverage has %d, and the cells have %d, with\n%s", asked, got, want, d.settings())
			}
		}
	}
}
