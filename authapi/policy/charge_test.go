package policy_test

import (
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/apitest/authtest"
	"sluice/authapi/apitest/limitstest"
	"sluice/authapi/edge/refusal"
	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
	"sluice/limiter"
	"sluice/limiter/calendar"
	"sluice/raftfsm/state"
)

var (
	home   = netip.MustParseAddr("192.0.2.1")
	orgOne = &state.Organization{ID: "org_1"}
	keyOne = &state.APIKey{ID: "key_1", OrganizationID: "org_1", Owner: "cus_1", Environment: "live"}
)

// gathering names the charges of requests to one route, without spending.
type gathering struct {
	set    *policy.Settings
	limits *limitstest.Limits
	policy.Decision
}

func newGathering(t *testing.T, cfg policy.LimitConfig) *gathering {
	t.Helper()
	if err := policy.FillLimits(&cfg); err != nil {
		t.Fatal(err)
	}
	set, err := policy.Compile(cfg, []route.Route{{Name: "r", PathPrefix: "/r", Rules: []route.RouteRule{{Methods: []string{"GET"}}}}}, nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	return &gathering{set: set, limits: limitstest.NewLimits(authtest.NewClock(apitest.Epoch))}
}

// last returns the last charge of a payer's request. The payer is nil for an anonymous request.
func (g *gathering) last(p *policy.Payer, claimed bool) limiter.Charge {
	g.Begin(g.limits, g.set, &policy.Request{Route: g.set.Routes()[0], From: home, Claimed: claimed})
	if p == nil {
		g.GatherAddress(true, 1)
	} else {
		g.GatherPayer(p, 1)
	}
	_, c, _ := g.At(g.Len() - 1)
	return *c
}

func tenantOf(name string) uint64 { return limiter.QuotaOf(name, "", apitest.Monthly(1), nil).Tenant() }

func TestCharge_WhichLimitsAreQuotas(t *testing.T) {
	t.Parallel()
	rules := map[string]limiter.Rule{
		"hour": apitest.Window(9, 3600), "24h": apitest.Window(9, 86400), "month": apitest.Monthly(9),
		"day":    {Limit: 9, Window: int64(calendar.Day), Algorithm: limiter.FixedWindow},
		"tokens": {Limit: 9, Window: 86400, Burst: 9, Algorithm: limiter.TokenBucket},
	}
	for _, tt := range []struct {
		by      string
		claimed bool
		tenant  string
		account bool
	}{
		{"key", false, "org_1", true}, {"owner", false, "org_1", true}, {"organization route", false, "org_1", true},
		{"user", false, "usr_1", true}, {"user route", false, "usr_1", true}, {"user organization", false, "org_1", true},
		{"key address", false, "org_1", false}, {"user address", false, "usr_1", false}, {"route", false, "policy/p/route", false},
		{"address", false, "policy/p/address", false}, {"address", true, "org_1", false},
		{"address route", true, "org_1", false},
	} {
		for name, rule := range rules {
			p := policy.Policy{Name: "p", Rule: rule}
			for by := range strings.FieldsSeq(tt.by) {
				p.By = append(p.By, policy.Dimension(by))
			}
			g := newGathering(t, policy.LimitConfig{Policies: []policy.Policy{p}})
			payer := g.set.KeyPayer(policy.KeyOf(keyOne, policy.Account{Organization: orgOne}))
			if slices.Contains(p.By, policy.ByUser) {
				payer = g.set.MemberPayer("usr_1", orgOne)
			}
			quota, want := g.last(&payer, tt.claimed).Quota, name == "month" || tt.account && (name == "24h" || name == "day")
			if quota.IsZero() == want || want && quota.Tenant() != tenantOf(tt.tenant) {
				t.Errorf("%+v, %s: quota %x; want one: %v", tt, name, quota, want)
			}
		}
	}
}

func TestCharge_NamesItsCustomer(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		by       string
		claimed  bool
		customer string
	}{
		{"key", false, "usr_maker"}, {"owner", false, "usr_maker"}, {"organization route", false, "usr_maker"}, {"key address", false, "usr_maker"},
		{"user", false, "usr_1"}, {"user address", false, "usr_1"}, {"user organization", false, "usr_maker"}, {"address", true, "usr_maker"},
		{"address", false, ""}, {"route", false, ""}, {"address route", true, "usr_maker"},
	} {
		p := policy.Policy{Name: "p", Rule: apitest.Rule(9)}
		for by := range strings.FieldsSeq(tt.by) {
			p.By = append(p.By, policy.Dimension(by))
		}
		g := newGathering(t, policy.LimitConfig{Policies: []policy.Policy{p}})
		org := &state.Organization{ID: "org_1", CreatedBy: "usr_maker"}
		key := policy.KeyOf(keyOne, policy.Account{Organization: org})
		key.Tenant = policy.TenantOf(g.limits, org.Tenant())
		payer, own := g.set.KeyPayer(key), key.Tenant
		explained, _ := g.set.ExplainKey(g.limits, policy.Subject{}, keyOne, policy.Account{Organization: org})
		if slices.Contains(p.By, policy.ByUser) { // the user's own limit must not suffer from what the user's keys do
			payer, own = g.set.MemberPayer("usr_1", org).WithCustomer(g.limits, org.Tenant()), 0
		}
		var want limiter.Tenant
		if tt.customer != "" {
			want = policy.TenantOf(g.limits, tt.customer)
		}
		last := g.last(&payer, tt.claimed)
		if _, first, _ := g.At(0); last.Tenant != want || first.Tenant != own {
			t.Errorf("%+v: the tenants are %x and %x, want %x and %x", tt, first.Tenant, last.Tenant, own, want)
		}
		for _, b := range explained.Buckets {
			if b.Bucket == last.Bucket && b.Tenant != want {
				t.Errorf("%+v: explained with the tenant %x, want %x", tt, b.Tenant, want)
			}
		}
	}
}

func TestCharge_ExplanationsNameTheSameQuotas(t *testing.T) {
	t.Parallel()
	month := apitest.Monthly(9)
	cfg := policy.LimitConfig{Anonymous: month, APIKey: month, User: month}
	for _, by := range []policy.Dimension{policy.ByKey, policy.ByOwner, policy.ByUser, policy.ByOrganization, policy.ByRoute, policy.ByAddress} {
		cfg.Policies = append(cfg.Policies, apitest.PolicyBy("by_"+string(by), month, by))
	}
	g := newGathering(t, cfg)
	key := *keyOne
	key.RateLimit, key.RateWindow, key.RateCapped = 5, 86400, true
	explained := map[limiter.BucketID]limiter.QuotaID{}
	add := func(s policy.Subject, err error) {
		if err != nil {
			t.Fatal(err)
		}
		for _, b := range s.Buckets {
			if other, ok := explained[b.Bucket]; ok && other != b.Quota {
				t.Errorf("%s has the quotas %x and %x", b.Policy, other, b.Quota)
			}
			explained[b.Bucket] = b.Quota
		}
	}
	add(g.set.ExplainKey(g.limits, policy.Subject{}, &key, policy.Account{Organization: orgOne}))
	add(g.set.ExplainOwner(g.limits, policy.Subject{}, policy.Account{Organization: orgOne}, key.Owner))
	add(g.set.ExplainOrganization(g.limits, policy.Subject{}, policy.Account{Organization: orgOne}))
	add(g.set.ExplainUser(g.limits, policy.Subject{}, nil, &state.User{ID: "usr_1", PersonalOrg: "org_1"}, policy.Account{}))
	add(g.set.ExplainAddress(g.limits, policy.Subject{}, home))
	// The child spends from its maker's limit, and the user acts for another organization than the personal one.
	child := policy.KeyOf(&key, policy.Account{Organization: orgOne})
	child.ID, child.Shared = "key_2", true
	payers := []policy.Payer{g.set.KeyPayer(policy.KeyOf(&key, policy.Account{Organization: orgOne})), g.set.KeyPayer(child), g.set.MemberPayer("usr_1", &state.Organization{ID: "org_2"})}
	add(g.set.ExplainOrganization(g.limits, policy.Subject{}, policy.Account{Organization: &state.Organization{ID: "org_2"}}))
	for _, p := range []*policy.Payer{&payers[0], &payers[1], &payers[2], nil} {
		g.last(p, false)
		for i := range g.Len() {
			if name, c, _ := g.At(i); c.Quota.IsZero() || c.Quota != explained[c.Bucket] {
				t.Errorf("%s charges %x, and is explained as %x", name, c.Quota, explained[c.Bucket])
			}
		}
	}
}

func TestCharge_AllocatesNothing(t *testing.T) {
	g := newGathering(t, policy.LimitConfig{APIKey: apitest.Monthly(9), Policies: []policy.Policy{apitest.PolicyBy("p", apitest.Monthly(9), policy.ByOwner)}})
	payer := g.set.KeyPayer(policy.KeyOf(keyOne, policy.Account{Organization: orgOne}))
	if n := testing.AllocsPerRun(100, func() { g.last(&payer, false) }); n != 0 {
		t.Errorf("%v allocations, want none", n)
	}
}

func TestShadow_QuotasWaitTogether(t *testing.T) {
	t.Parallel()
	const requests = 20
	e := apitest.Start(t, func(c *authapi.Config) {
		apitest.UseQuotas(t, c).Gather(requests)
		c.Limit.Policies = []policy.Policy{{Name: "trial", By: []policy.Dimension{policy.ByKey}, Rule: apitest.Monthly(5), Shadow: true}}
	})
	for range requests {
		e.Want(e.VerifyBearer(e.PutKey(nil, "events:read")), 200, "")
	}
	apitest.Eventually(t, "all shadow charges are admitted", func() bool { return e.Server.Edge.Live().ShadowCounts()[0].Admitted == requests })
}

func TestRefusal_SaysWhy(t *testing.T) {
	t.Parallel()
	var quotas *limitstest.Quotas
	e := apitest.Start(t, func(c *authapi.Config) {
		quotas = apitest.UseQuotas(t, c)
		c.Limit.Policies = []policy.Policy{apitest.PolicyBy("sold", apitest.Monthly(50), policy.ByKey)}
	})
	key := e.PutKey(nil, "events:read")
	ask := func(cost string) apitest.Answer { return e.Send("GET", "/api/v1/auth/verify?cost="+cost, key, nil) }
	refused := func(a apitest.Answer, left, detail string) {
		t.Helper()
		if e.WantLeft(a, 429, left); !strings.Contains(a.Problem(t).Detail, detail) {
			t.Errorf("detail %q, want %q in it", a.Problem(t).Detail, detail)
		}
	}
	e.WantLeft(ask("30"), 200, "api_key=70 sold=20")
	refused(ask("30"), "api_key=70 sold=20", "less left than the request costs")
	for reason, detail := range map[limiter.Reason]string{
		limiter.ReasonSilent: "other nodes hold them", limiter.ReasonRoom: "too many quotas", limiter.ReasonQueue: "too many requests are waiting",
		limiter.ReasonWait: "did not hand them over in time",
	} {
		quotas.Refuse.Store(uint32(reason))
		a := ask("1")
		refused(a, "api_key=70 sold=20", detail)
		if reset := a.Header.Get("X-RateLimit-Reset"); reset != strconv.FormatInt(apitest.Epoch.Unix()+1, 10) || a.Header.Get("Retry-After") != "1" {
			t.Errorf("%s: %v, want a reset in one second", detail, a.Header)
		}
		note := e.Server.Edge.Refusals().Find(refusal.Filter{Request: a.Header.Get("X-Request-Id")})
		if len(note) != 1 || !strings.Contains(note[0].Detail, detail) || note[0].Quota.IsZero() {
			t.Errorf("remembered %+v, want %q and the quota", note, detail)
		}
	}
	quotas.Refuse.Store(0)
	e.WantLeft(ask("20"), 200, "api_key=50 sold=0")
	refused(ask("1"), "api_key=50 sold=0", "the limit is used up")
}

// Only a quota with terms is in the list of periods.
func TestCharge_AKeysCalendarLimitHasTerms(t *testing.T) {
	t.Parallel()
	own := *keyOne
	own.RateLimit, own.RateWindow = 5, int64(calendar.Month)
	for key, basic := range map[*state.APIKey]limiter.Rule{keyOne: apitest.Monthly(9), &own: apitest.Rule(9)} {
		g := newGathering(t, policy.LimitConfig{APIKey: basic})
		payer := g.set.KeyPayer(policy.KeyOf(key, policy.Account{Organization: orgOne}))
		got := g.last(&payer, false).Terms
		if got.Policy == nil || got.Policy.Name != "api_key" || got.Subject != (limiter.QuotaSubject{Organization: "org_1", Key: "key_1"}) {
			t.Errorf("with the basic limit %v: got %+v", basic, got)
		}
	}
}
