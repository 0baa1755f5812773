package gateway_test

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/authtest"
	"sluice/limiter"
)

// newHeld is a gateway whose route costs 5, and whose policy holds 600 of a key's 1,000 tokens. spent returns what the key has been
// charged under that policy. If limits is nil, the limiter is a real one.
func newHeld(t *testing.T, shadow bool, limits func(*authapi.Config), upstream http.HandlerFunc) (e *apitest.API, key string, spent func() int64) {
	up := httptest.NewServer(upstream)
	t.Cleanup(up.Close)
	r := apitest.Window(1000, 86400)
	e = apitest.Start(t, func(c *authapi.Config) {
		if apitest.TrustLoopback(c); limits != nil {
			limits(c)
		} else {
			c.Limits = apitest.RealLimits(t, c.Clock)
		}
		c.Routes = []authapi.Route{{Name: "llm", PathPrefix: "/llm", Upstream: up.URL, Rules: []authapi.RouteRule{
			{Methods: []string{"GET"}, Cost: 5}, {Methods: []string{"POST"}, Scopes: []string{"events:write"}, Cost: 5},
		}}}
		c.Limit.Policies = []authapi.Policy{{
			Name: "tokens", By: []authapi.Dimension{authapi.ByOrganization}, Routes: []string{"llm"}, Rule: r, Shadow: shadow,
			Cost: authapi.CostSource{Header: "x-cost"}, Hold: 600,
		}}
		l := c.Limits
		spent = func() int64 {
			return r.Limit - l.Peek(limiter.Charge{Bucket: l.Bucket("policy/tokens/organization", r, []byte("org_1")), Rule: r, Cost: 1}).Remaining
		}
	})
	return e, e.PutKey(nil, "events:read"), spent
}

func costing(cost string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("X-Cost", cost) }
}

func TestHold_IsReplacedByTheCost(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		method   string
		upstream http.HandlerFunc
		status   int
		want     int64
	}{
		"less":          {"GET", costing("70"), 200, 70},
		"more":          {"GET", costing("700"), 200, 700},
		"nothing":       {"GET", costing("0"), 200, 0},
		"no cost":       {"GET", costing(""), 200, 600},
		"error":         {"GET", func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(500) }, 500, 5},
		"no answer":     {"GET", func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }, 502, 5},
		"missing scope": {"POST", costing("70"), 403, 5},
	} {
		for _, shadow := range []bool{false, true} {
			e, key, spent := newHeld(t, shadow, nil, tt.upstream)
			if a := e.Send(tt.method, "/llm", key, nil); a.Status != tt.status || spent() != tt.want {
				t.Errorf("%s, shadow %v: status %d and %d spent, want %d and %d", name, shadow, a.Status, spent(), tt.status, tt.want)
			}
		}
	}
}

func TestHold_IsOnlyThatPolicysAndOnlyInTheGateway(t *testing.T) {
	t.Parallel()
	var e *apitest.API
	var key string
	ready, during := make(chan struct{}), make(chan [2]apitest.Answer, 1)
	e, key, _ = newHeld(t, false, nil, func(w http.ResponseWriter, _ *http.Request) {
		<-ready
		during <- [2]apitest.Answer{e.Send("GET", "/llm", key, nil), e.Described("GET", "/llm", "X-API-Key", key)}
		w.Header().Set("X-Cost", "70")
	})
	close(ready)
	e.WantLeft(e.Send("GET", "/llm", key, nil), 200, "api_key=95 tokens=925")
	others := <-during
	e.WantLeft(others[0], 429, "api_key=95 tokens=400")
	e.WantLeft(others[1], 200, "api_key=90 tokens=395")
}

func TestHold_ShadowQuotaThatWouldWaitPaysOnlyTheCost(t *testing.T) {
	t.Parallel()
	var quotas *authtest.Quotas
	e, key, spent := newHeld(t, true, func(c *authapi.Config) { quotas = apitest.UseQuotas(c) }, costing("70"))
	e.Want(e.Send("GET", "/llm", key, nil), 200, "")
	if counts := e.Server.ShadowCounts(); spent() != 70 || counts[0].Admitted != 1 || quotas.Refunded() != 0 {
		t.Errorf("%d spent, %d refunded, %+v; want 70 for one request", spent(), quotas.Refunded(), counts)
	}
}
