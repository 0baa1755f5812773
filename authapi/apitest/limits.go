package apitest

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/apitest/limitstest"
	"sluice/authapi/policy"
	"sluice/authapi/replica"
	"sluice/limiter"
	"sluice/limiter/calendar"
)

// Rule returns a limit per minute in a sliding window.
func Rule(limit int64) limiter.Rule {
	return limiter.Rule{Limit: limit, Window: 60, Algorithm: limiter.SlidingWindow}
}

// Window returns a limit in a fixed window.
func Window(limit, seconds int64) limiter.Rule {
	return limiter.Rule{Limit: limit, Window: seconds, Algorithm: limiter.FixedWindow}
}

// DaySeconds is the window of [Daily].
const DaySeconds = 24 * 3600

// Daily returns a limit per day in a fixed window.
func Daily(limit int64) limiter.Rule {
	return limiter.Rule{Limit: limit, Window: DaySeconds, Algorithm: limiter.FixedWindow}
}

// EveryAlgorithm returns a limit in each algorithm, by the name that clients use.
func EveryAlgorithm(limit, seconds int64) map[string]limiter.Rule {
	return map[string]limiter.Rule{
		"fixed_window":   {Limit: limit, Window: seconds, Algorithm: limiter.FixedWindow},
		"sliding_window": {Limit: limit, Window: seconds, Algorithm: limiter.SlidingWindow},
		"token_bucket":   {Limit: limit, Window: seconds, Algorithm: limiter.TokenBucket, Burst: max(limit, 1)},
	}
}

// PolicyBy returns a policy that counts by these dimensions.
func PolicyBy(name string, r limiter.Rule, by ...policy.Dimension) policy.Policy {
	return policy.Policy{Name: name, Rule: r, By: by}
}

// ManyPolicies returns n policies by key that refuse nothing. Every third is a shadow policy.
func ManyPolicies(n int) []policy.Policy {
	var out []policy.Policy
	for i := range n {
		out = append(out, policy.Policy{Name: fmt.Sprint("a", i), By: []policy.Dimension{policy.ByKey}, Rule: Rule(1e12), Shadow: i%3 == 2})
	}
	return out
}

// LimitsWithoutLog returns the real limiter of one node, without quotas. It closes when the test ends. Most tests want
// [UseLog].
func LimitsWithoutLog(tb testing.TB, clock replica.Clock) *limitstest.Real {
	tb.Helper()
	l, err := limiter.Open(limiter.Config{NodeID: "a", Incarnation: 1, Clock: clock})
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() {
		if err := l.Close(); err != nil {
			tb.Error(err)
		}
	})
	l.SetState(limiter.State{HorizonMillis: Epoch.Add(time.Hour).UnixMilli(), Rosters: []limiter.Roster{{Index: 1, Nodes: []string{"a"}}}})
	return limitstest.NewReal(l)
}

// Decisions returns what a policy has decided on the server.
func Decisions(t *testing.T, srv *authapi.Server, name string) policy.DecisionCount {
	t.Helper()
	for _, d := range srv.Edge.Live().Decisions() {
		if d.Policy == name {
			return d
		}
	}
	t.Fatalf("no policy %q in %+v", name, srv.Edge.Live().Decisions())
	return policy.DecisionCount{}
}

// LimitHeaders are the headers of every response that a limit applies to.
var LimitHeaders = []string{"X-RateLimit-Limit", "X-RateLimit-Remaining", "X-RateLimit-Reset", "X-RateLimit-Window", "RateLimit-Policy", "RateLimit"}

// WantHeaders checks that the answer has a request id and each of [LimitHeaders] once.
func WantHeaders(t *testing.T, a Answer) {
	t.Helper()
	if a.Header.Get("X-Request-Id") == "" {
		t.Errorf("no X-Request-Id on a %d", a.Status)
	}
	for _, name := range LimitHeaders {
		if len(a.Header.Values(name)) != 1 {
			t.Errorf("%s = %q on a %d, want one", name, a.Header.Values(name), a.Status)
		}
	}
}

var rateLimitItem = regexp.MustCompile(`^"([a-z0-9_.-]+)";r=(\d+);t=(\d+);a=(\d+);w=(\d+)$`)

// Left returns the units that the RateLimit header leaves to each policy, as "name=units" with spaces between them. It also
// checks that RateLimit-Policy names the same policies.
func Left(t *testing.T, a Answer) string {
	t.Helper()
	var out, names []string
	for _, item := range strings.Split(a.Header.Get("RateLimit"), ", ") {
		m := rateLimitItem.FindStringSubmatch(item)
		if m == nil || m[4] != m[2] || m[5] != m[3] {
			t.Fatalf("RateLimit: %q is no item; the field is %q", item, a.Header.Get("RateLimit"))
		}
		out, names = append(out, m[1]+"="+m[2]), append(names, m[1])
	}
	for i, item := range strings.Split(a.Header.Get("RateLimit-Policy"), ", ") {
		if i >= len(names) || !strings.HasPrefix(item, strconv.Quote(names[i])+";q=") {
			t.Fatalf("RateLimit-Policy %q and RateLimit %q do not name the same policies", a.Header.Get("RateLimit-Policy"), a.Header.Get("RateLimit"))
		}
	}
	return strings.Join(out, " ")
}

// WantLeft checks the status, the headers of limits, and what [Left] returns.
func (e *API) WantLeft(a Answer, status int, want string) {
	e.T.Helper()
	e.Want(a, status, "")
	WantHeaders(e.T, a)
	if got := Left(e.T, a); got != want {
		e.T.Fatalf("RateLimit has %s, want %s", got, want)
	}
}

// Monthly returns a limit for each calendar month.
func Monthly(limit int64) limiter.Rule {
	return limiter.Rule{Limit: limit, Window: int64(calendar.Month), Algorithm: limiter.FixedWindow}
}

// UseQuotas is [UseLog] for a test that makes quotas wait or refuse.
func UseQuotas(tb testing.TB, c *authapi.Config) *limitstest.Quotas {
	tb.Helper()
	q := &limitstest.Quotas{Real: UseLog(tb, c)}
	c.Limits = q
	return q
}

// needsLog reports whether the settings have a quota, a balance or slots.
func needsLog(c *policy.LimitConfig) bool {
	rules := []limiter.Rule{c.Anonymous, c.APIKey, c.User, c.SignIn, c.Registration}
	for _, r := range c.Plans {
		rules = append(rules, r)
	}
	for _, p := range c.Policies {
		rules = append(rules, p.Rule)
	}
	return slices.ContainsFunc(rules, func(r limiter.Rule) bool {
		return r.Algorithm == limiter.Balance || r.Algorithm == limiter.Slots || r.IsQuota(true)
	})
}

// Limiter returns the server's limiter. It is not the fake in Limits if the server has a real one.
func (e *API) Limiter() policy.Limits { return e.limits }

// Spent returns what an organization has been charged under a configured policy by organization, debts included.
func (e *API) Spent(name string, r limiter.Rule, organization string) int64 {
	of := policy.Tenant{ID: organization, Account: true}
	v := e.limits.Peek(policy.NewCharge(e.limits, "policy/"+name+"/organization", r, []byte(organization), of, 1))
	return r.Limit - v.Remaining + v.Debt
}

// Advances returns the part of Spent that running requests only hold. r must be the rule of a quota.
func (e *API) Advances(name string, r limiter.Rule, organization string) int64 {
	of := policy.Tenant{ID: organization, Account: true}
	c := policy.NewCharge(e.limits, "policy/"+name+"/organization", r, []byte(organization), of, 1)
	return policy.LimiterOf(e.limits).QuotaLog().Explain(c.Quota, c.Bucket, r).Held
}
