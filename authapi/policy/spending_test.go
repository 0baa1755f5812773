package policy_test

import (
	"cmp"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/apitest/limitstest"
	"sluice/authapi/policy"
	"sluice/authapi/policy/price"
	"sluice/authapi/policy/route"
	"sluice/limiter"
	"sluice/raftfsm/state"
)

// shop is a seller whose owners have 40 units a month, or 400 in the plan pro. Its upstream answers with ?status=.
type shop struct {
	*apitest.API
	key, backend string // key belongs to the owner acme
}

func ownedBy(owner string) func(*state.APIKey) { return func(k *state.APIKey) { k.Owner = owner } }

func newShop(t *testing.T, change func(c *authapi.Config, month *policy.Policy)) *shop {
	up := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		status, _ := strconv.Atoi(r.FormValue("status"))
		w.Header().Set("X-Cost", "7")
		w.Header()["X-Seen-Plan"] = r.Header.Values("X-Auth-Plan")
		w.WriteHeader(cmp.Or(status, 200))
	}))
	t.Cleanup(up.Close)
	e := apitest.StartAccounts(t, func(c *authapi.Config) {
		apitest.TrustLoopback(c)
		c.Limit.APIKey, c.Limit.Plans = apitest.Rule(100), map[string]limiter.Rule{"pro": apitest.Rule(1000)}
		c.Routes = []route.Route{
			{Name: "geo", PathPrefix: "/geo", Upstream: up.URL, Rules: []route.RouteRule{
				{Methods: []string{"GET", "POST"}, Cost: 10}, {Methods: []string{"PUT"}, Cost: 10, Plans: []string{"pro"}},
				{Methods: []string{"DELETE"}, Free: true},
			}},
			// The upstream speaks no TLS, so it gets no request.
			{Name: "down", PathPrefix: "/down", Upstream: "https://" + up.Listener.Addr().String()},
		}
		month := apitest.PolicyBy("month", apitest.Monthly(40), policy.ByOwner)
		month.Routes, month.PlanLimits = []string{"geo", "down"}, map[string]int64{"pro": 400}
		if change != nil {
			change(c, &month)
		}
		c.Limit.Policies = append(c.Limit.Policies, month)
	})
	e.Cluster.PutOrganization(state.Organization{ID: "org_1", Name: "Shop", Seller: true, CreatedAt: 1})
	return &shop{e, e.PutKey(ownedBy("acme"), "events:read"), e.PutKey(nil, "*")}
}

// want sends a request such as "GET /geo" with the customer's key, and checks the status and what the limits have left.
func (s *shop) want(request string, status int, left string, headers ...string) apitest.Answer {
	s.T.Helper()
	method, path, _ := strings.Cut(request, " ")
	a := s.Send(method, path, s.key, nil, headers...)
	s.WantLeft(a, status, left)
	return a
}

// usage returns the report about acme.
func (s *shop) usage(query string) object {
	s.T.Helper()
	a := s.Send("GET", apitest.OrganizationsPath+"org_1/usage?owner=acme"+query, s.backend, nil)
	s.Want(a, 200, "")
	return a.Object(s.T)
}

func last(list any) any { return list.([]any)[len(list.([]any))-1] }

func TestSpending_ADeniedRequestNeverTakesAQuota(t *testing.T) {
	t.Parallel()
	limits := new(provisional)
	s := newShop(t, func(c *authapi.Config, _ *policy.Policy) { limits.Real, c.Limits = apitest.UseLog(t, c), limits })
	s.WantEveryWay("without the plan", s.EveryWay("PUT", "/geo", "X-API-Key", s.key), 403, "forbidden")
	s.want("PATCH /geo", 405, "api_key=49 month=40")
	s.want("GET /geo", 200, "api_key=39 month=30")

	s.key = s.PutKey(func(k *state.APIKey) { k.RateLimit, k.RateWindow = 10, 86400 })
	s.want("PUT /geo", 403, "api_key=10 api_key.managing=99")
	s.want("GET /nowhere", 404, "api_key=10 api_key.managing=98")
	s.want("GET /geo", 200, "api_key=0")
	s.want("PUT /geo", 429, "api_key=0 api_key.managing=98") // limits come before permissions
	s.want("DELETE /geo", 200, "api_key=0 api_key.managing=97")
	if n := limits.refunded.Load(); n != 0 {
		t.Errorf("%d units were taken and refunded, which a crash could interrupt", n)
	}
}

func TestSpending_DeniedRequestsAreBoundedWithoutARate(t *testing.T) {
	t.Parallel()
	s := newShop(t, func(c *authapi.Config, _ *policy.Policy) { c.Limit.APIKey = apitest.Monthly(20) })
	for range 100 {
		if a := s.Send("PUT", "/geo", s.key, nil); a.Status != 403 || a.Header.Get("X-RateLimit-Remaining") != "20" {
			t.Fatalf("%d %v", a.Status, a.Header)
		}
	}
	s.want("PUT /geo", 429, "api_key=20 api_key.managing=0 month=40")
	s.want("DELETE /geo", 429, "api_key=20 api_key.managing=0") // its cost is 0
	s.want("GET /geo", 200, "api_key=10 month=30")
}

func TestSpending_WrongCredentialsSpendAQuotaByAddress(t *testing.T) {
	t.Parallel()
	s := newShop(t, func(c *authapi.Config, _ *policy.Policy) { c.Limit.Anonymous = apitest.Monthly(1) })
	s.key = "wrong"
	s.want("GET /geo", 401, "anonymous=0")
	s.want("GET /geo", 429, "anonymous=0")
}

func TestSpending_TheInvoiceIsWhatWasServed(t *testing.T) {
	t.Parallel()
	s := newShop(t, func(_ *authapi.Config, month *policy.Policy) { month.Refund = []string{"5xx", "429"} })
	s.want("GET /down", 502, "api_key=99 month=40")
	s.want("GET /geo?status=503", 503, "api_key=89 month=40")
	s.want("GET /geo?status=429", 429, "api_key=79 month=40")
	s.want("PUT /geo", 403, "api_key=69 month=40")
	s.want("DELETE /geo", 200, "api_key=68")
	s.want("GET /api/v1/auth/me", 200, "api_key=67")
	s.want("GET /geo?status=404", 404, "api_key=57 month=30")
	s.want("GET /geo", 200, "api_key=47 month=20")
	for _, query := range []string{"&by=owner", "&by=owner&policy=month"} {
		report := s.usage(query)
		apitest.WantFields(t, last(report["data"]), object{"units": 20.0})
		apitest.WantFields(t, last(report["quotas"]), object{"limit": 40.0, "remaining": 20.0})
	}
}

func TestSpending_OfAPricedPolicy(t *testing.T) {
	t.Parallel()
	s := newShop(t, func(_ *authapi.Config, month *policy.Policy) {
		month.Cost, month.Hold = price.Source{Header: "X-Cost"}, 20
		month.Refund, month.Methods = []string{"5xx"}, []string{"POST", "PUT", "DELETE"}
	})
	s.want("POST /down", 502, "api_key=99 month=40")
	s.want("POST /geo?status=500", 500, "api_key=89 month=40")
	s.want("PUT /geo", 403, "api_key=79 month=40")
	s.want("DELETE /geo", 200, "api_key=78")
	s.want("GET /geo", 200, "api_key=68")
	s.want("POST /geo", 200, "api_key=58 month=33")
	s.want("GET /geo", 200, "api_key=48 month=26", "X-HTTP-Method-Override", "POST")
}

func TestSpending_MethodsAreThoseOfTheDescribedRequest(t *testing.T) {
	t.Parallel()
	s := newShop(t, func(_ *authapi.Config, month *policy.Policy) { month.Methods = []string{"GET"} })
	s.WantEveryWay("POST", s.EveryWay("POST", "/geo", "X-API-Key", s.key), 200, "")
	s.WantLeft(s.Described("HEAD", "/geo", "X-API-Key", s.key), 200, "api_key=40 month=30")
}

// provisional counts the admitted charges that still await their settlement.
type provisional struct {
	*limitstest.Real
	mu          sync.Mutex
	taken, open int
	refunded    atomic.Int64 // units
}

func (p *provisional) add(n int, charges ...limiter.Charge) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, c := range charges {
		if c.Provisional {
			p.taken, p.open = p.taken+max(n, 0), p.open+n
		}
	}
}

func (p *provisional) Take(charges []limiter.Charge, verdicts []limiter.Verdict) limiter.Outcome {
	outcome := p.Real.Take(charges, verdicts)
	if outcome == limiter.Admitted {
		p.add(1, charges...)
	}
	return outcome
}

func (p *provisional) Refund(charges []limiter.Charge) {
	for i := range charges {
		p.Settle(&charges[i], 0)
	}
}

func (p *provisional) Settle(paid *limiter.Charge, cost int64) {
	p.add(-1, *paid)
	p.refunded.Add(max(paid.Cost-cost, 0))
	p.Real.Settle(paid, cost)
}

func TestSpending_EachProvisionalChargeEndsOnce(t *testing.T) {
	t.Parallel()
	limits := new(provisional)
	s := newShop(t, func(c *authapi.Config, month *policy.Policy) {
		limits.Real, c.Limits = apitest.UseLog(t, c), limits
		month.Rule, month.Refund = apitest.Daily(1000), []string{"5xx"}
		tokens := *month
		tokens.Name, tokens.Cost, tokens.Hold = "tokens", price.Source{Header: "X-Cost"}, 20
		c.Limit.Policies = append(c.Limit.Policies, tokens)
	})
	for _, method := range []string{"GET", "PUT", "DELETE"} {
		s.Send(method, "/geo", s.key, nil)
	}
	s.Send("GET", "/geo?status=500", s.key, nil)
	s.Send("GET", "/down", s.key, nil)
	limits.mu.Lock()
	defer limits.mu.Unlock()
	if limits.taken != 6 || limits.open != 0 {
		t.Errorf("%d charges are provisional and %d still open, want 6 and 0", limits.taken, limits.open)
	}
}

func TestRefusal_SaysWhetherWaitingHelps(t *testing.T) {
	t.Parallel()
	s := newShop(t, nil)
	const day = 86400
	for name, tt := range map[string]struct {
		limit, window, life int64
		exceeded, retry     string
		waits               bool
	}{
		"a burst":          {10, 60, day, "rate", "", true},
		"an hour":          {10, 3600, day, "rate", "false", true},
		"a day":            {10, day, 2 * day, "quota", "false", true},
		"a trial":          {10, day, 60, "quota", "false", false},
		"below every cost": {5, 60, day, "rate", "false", false},
	} {
		key := s.PutKey(func(k *state.APIKey) {
			k.RateLimit, k.RateWindow, k.ExpiresAt = tt.limit, tt.window, apitest.Epoch.Add(time.Duration(tt.life)*time.Second).UnixMilli()
		})
		s.Send("GET", "/geo", key, nil)
		a := s.Send("GET", "/geo", key, nil)
		s.Want(a, 429, "rate_limit_exceeded")
		if a.Object(t)["exceeded"] != tt.exceeded || a.Header.Get("X-Should-Retry") != tt.retry ||
			(a.Header.Get("Retry-After") != "") != tt.waits || strings.Contains(a.Body, "waiting does not help") == tt.waits {
			t.Errorf("%s: got %v and %s, want %+v", name, a.Header, a.Body, tt)
		}
	}
}
