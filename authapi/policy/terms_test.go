package policy_test

import (
	"slices"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/policy"
	"sluice/raftfsm/state"
)

// setOwner changes the record of acme.
func (s *shop) setOwner(fields object) {
	s.T.Helper()
	s.Want(s.Send("PATCH", apitest.OrganizationsPath+"org_1/owners/acme", s.backend, fields), 200, "")
}

// wantMonth checks acme's limit in reports and explanations.
func (s *shop) wantMonth(limit int64, source string) {
	s.T.Helper()
	apitest.WantFields(s.T, last(s.usage("")["quotas"]), object{"policy": "month", "limit": float64(limit)})
	for _, text := range []string{"owner:org_1:acme", s.key} {
		subject, err := s.Server.Operator.Subject(text)
		if !slices.ContainsFunc(subject.Buckets, func(b policy.SubjectBucket) bool {
			return b.Policy == "month" && b.Rule.Limit == limit && b.Source == source
		}) {
			s.T.Errorf("got %+v, %v; want a month of %d from %q", subject, err, limit, source)
		}
	}
}

func TestTerms_AnotherPlanKeepsWhatWasSpent(t *testing.T) {
	t.Parallel()
	s := newShop(t, func(c *authapi.Config, _ *policy.Policy) {
		// The seller's own quota does not follow the plans that it gives.
		all := apitest.PolicyBy("all", apitest.Monthly(500), policy.ByOrganization)
		all.PlanLimits = map[string]int64{"pro": 9000}
		extra := apitest.PolicyBy("extra", apitest.Rule(70), policy.ByKey)
		extra.Plans = []string{"pro"}
		c.Limit.Policies = []policy.Policy{all, extra}
	})
	wantPlan := func(a apitest.Answer, plan string) {
		t.Helper()
		if got := a.Header.Values("X-Seen-Plan"); !slices.Equal(got, []string{plan}) {
			t.Errorf("the upstream got the plan %q, want %q", got, plan)
		}
	}
	wantPlan(s.want("GET /geo", 200, "api_key=90 all=490 month=30", "X-Auth-Plan", "pro"), "")
	s.setOwner(object{"plan": "pro"})
	wantPlan(s.want("PUT /geo", 200, "api_key=980 all=480 extra=60 month=380"), "pro")
	s.wantMonth(400, "plan pro")
	apitest.WantFields(t, s.VerifyKey(s.backend, object{"credential": s.key, "dry_run": true}), object{"plan": "pro"})
	key := last(s.Send("GET", apitest.KeyListPath+"?organization_id=org_1&owner=acme", s.backend, nil).Object(t)["data"]).(object)
	apitest.WantFields(t, last(key["effective_limits"]), object{"limit": 1000.0, "plan": "pro"})

	s.setOwner(object{"plan": nil})
	s.want("PUT /geo", 403, "api_key=70 all=480 month=20")
	s.wantMonth(40, "")
}

func TestTerms_OverridesEnd(t *testing.T) {
	t.Parallel()
	s := newShop(t, nil)
	after := func(seconds time.Duration) time.Time { return apitest.Epoch.Add(seconds * time.Second) }
	s.Cluster.PutOrganization(state.Organization{
		ID: "org_1", Seller: true, CreatedAt: 1, Overrides: state.NewOverrides(state.Override{Policy: "month", Limit: 90, ExpiresAt: after(20).UnixMilli()}),
	})
	s.setOwner(object{"plan": "pro", "overrides": []object{
		{"policy": "month", "limit": 2000, "expires_at": after(10)}, {"policy": "api_key", "limit": 50, "expires_at": after(10)},
	}})
	s.want("GET /geo", 200, "api_key=40 month=1990")
	s.wantMonth(2000, "an override for the owner")
	s.WantLeft(s.Send("GET", "/geo", s.PutKey(ownedBy("other")), nil), 200, "api_key=90 month=80")
	s.Clock.Advance(10 * time.Second)
	s.want("GET /geo", 200, "api_key=980 month=70")
	s.wantMonth(90, "an override for the organization")
	s.Clock.Advance(10 * time.Second)
	s.want("GET /geo", 200, "api_key=970 month=370")
}

func TestTerms_AnOrganizationsOverrideCountsForItsMembers(t *testing.T) {
	t.Parallel()
	s := newShop(t, func(c *authapi.Config, month *policy.Policy) {
		c.Limit.User, month.By = apitest.Rule(100), []policy.Dimension{policy.ByOrganization}
	})
	p := s.Register()
	s.Cluster.PutOrganization(state.Organization{ID: p.Org, CreatedAt: 1, Overrides: state.NewOverrides(state.Override{Policy: "month", Limit: 90})})
	s.WantLeft(s.Send("GET", "/geo", p.Token, nil), 200, "user=90 month=80")
}

func TestTerms_TheWindowIsTheOwnersMonth(t *testing.T) {
	t.Parallel()
	s := newShop(t, nil)
	s.setOwner(object{"anchor_day": 15})
	const february = `"api_key";q=100;w=60, "month";q=40;w=2419200` // it is 4 March
	if got := s.Send("GET", "/geo", s.key, nil).Header.Get("RateLimit-Policy"); got != february {
		t.Errorf("got %s, want %s", got, february)
	}
}
