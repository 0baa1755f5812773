package clustertest_test

import (
	"cmp"
	"flag"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"sluice/limiter/base/longtest"
	"sluice/node/limits/quotas"
	"sluice/node/nodetest"
)

var lives = flag.Uint64("lives", 2, "how many seeds TestLife_Long plays")

// lifeSettings needs an upstream, the limit of the plan basic, and lifeLowAt.
const lifeSettings = `
plans.basic = { limit = 100000 }
plans.pro = { limit = 200000 }
routes = [
  { name = "data", path = "/data", upstream = %[1]q, rules = [{ methods = ["GET"], cost = 7 }] },
  { name = "chat", path = "/chat", upstream = %[1]q, rules = [{ methods = ["GET"], cost = 30 }] },
]
limits.policies = [
  { name = "volume", by = ["owner"], routes = ["data"], window = "month", limit = %[2]d, plan_limits = { "pro" = 200 }, notify_at = [80, 100] },
  { name = "credits", by = ["owner"], routes = ["chat"], algorithm = "balance", low_at = %[3]d },
]
`

var (
	lifeCosts   = map[string]int64{"data": 7, "chat": 30}
	lifeRefills = map[string]int64{"basic": 100, "pro": 400}
)

// lifeVersion is one version of the settings.
type lifeVersion struct {
	suffix string // of the names that renameAll changes
	limits map[string]int64
}

type lifeCustomer struct {
	modelCustomer
	owner, key, balance string
	story               []string
}

func (c *lifeCustomer) tell(format string, args ...any) {
	c.story = append(c.story, utcText(c.now)+" "+fmt.Sprintf(format, args...))
}

// life does the same things at a node and in the model.
type life struct {
	seller
	random            *rand.Rand
	clock             nodetest.Clock
	now               time.Time // at 5 or 35 minutes past the hour, so that the running clock reaches no midnight or expiry
	upstream, backend string
	versions          []lifeVersion
	customers         []*lifeCustomer
	seen              map[string]int // how often each case has come up
}

// TestLife_Long plays three months of a seller, and compares each answer, invoice, balance and notice with life_model_test.go.
// To play more seeds, add -lives 50. To repeat one of them, also add -run 'TestLife/^17$'.
func TestLife_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	for seed := range *lives {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			l := newLife(t, seed)
			for end := l.now.AddDate(0, 3, 0); l.now.Before(end); l.moveClock(l.nextMoment()) {
				if l.random.IntN(2) == 0 {
					l.changeSettings()
				}
				for range 4 {
					for _, c := range l.customers {
						l.act(c)
					}
					l.compare()
				}
			}
			l.compareReports()
			t.Log(l.seen)
			for _, name := range []string{"data 200", "data 429", "chat 200", "chat 402", "settlement", "exact report"} {
				if l.seen[name] == 0 {
					t.Errorf("the case %q has not come up", name)
				}
			}
		})
	}
}

func newLife(t *testing.T, seed uint64) *life {
	upstream := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	t.Cleanup(upstream.Close)
	l := &life{random: rand.New(rand.NewPCG(seed, 0)), upstream: upstream.URL, seen: map[string]int{}}
	l.now = time.Date(2041, time.January, 20, 12, 5, 0, 0, time.UTC) // a short month and daylight saving time follow
	l.clock.Set(time.Until(l.now))
	withClock := nodetest.WithClock(func(int) func() time.Time { return l.clock.Now })
	l.t, l.m = t, nodetest.Start(t, 1, withClock, nodetest.WithConfig(nodetest.Generous)).Members[0]
	anna := nodetest.SignUp(t, l.m, "anna")
	l.org = anna.Org
	l.post("/organizations/ORG/seller", map[string]any{"seller": true})
	newKey := func(owner any, scope string) string {
		var made struct{ Key string }
		nodetest.Exchange(t, "POST", nodetest.PublicURL(l.m)+"/api/v1/api-keys", anna.Token,
			map[string]any{"name": "k", "organization_id": l.org, "scopes": []string{scope}, "owner": owner}, &made, 201)
		return made.Key
	}
	l.backend = newKey(nil, "*")
	l.changeSettings()
	for i := range 6 {
		owner := fmt.Sprint("cus_", i)
		l.signUp(&lifeCustomer{owner: owner, key: newKey(owner, "events:read")}, i%3 > 0)
	}
	return l
}

func oneOf[T any](l *life, choices ...T) T { return choices[l.random.IntN(len(choices))] }

// api makes a call as the seller's backend.
func (l *life) api(method, path string, body map[string]any, out any, status int) {
	l.t.Helper()
	var content any
	if body != nil {
		content = body
	}
	nodetest.Exchange(l.t, method, nodetest.PublicURL(l.m)+"/api/v1"+strings.Replace(path, "ORG", l.org, 1), l.backend, content, out, status)
}

func (l *life) patchOwner(c *lifeCustomer, fields map[string]any) {
	c.tell("%v", fields)
	l.api("PATCH", "/organizations/ORG/owners/"+c.owner, fields, nil, 200)
}

func (l *life) inForce() lifeVersion { return l.versions[len(l.versions)-1] }

// name returns the present name of a plan or policy.
func (l *life) name(original string) string {
	if original == "basic" {
		return original
	}
	return original + l.inForce().suffix
}

// changeSettings rolls back, or applies new names and a new limit.
func (l *life) changeSettings() {
	if n := len(l.versions); n > 1 && l.random.IntN(2) == 0 {
		if to := l.random.IntN(n); l.versions[to].suffix != l.inForce().suffix {
			l.rollBack(uint64(to + 1))
			l.versions = append(l.versions, l.versions[to])
			l.seen["rollback"]++
			return
		}
	}
	v := lifeVersion{limits: map[string]int64{"basic": oneOf[int64](l, 50, 50, 70), "pro": 200}}
	var renames []string
	if len(l.versions) > 0 {
		v.suffix = fmt.Sprint(len(l.versions))
		renames = renameAll(v.suffix)
		l.seen["rename"]++
	}
	l.text = fmt.Sprintf(lifeSettings, l.upstream, v.limits["basic"], lifeLowAt)
	l.apply(renames...)
	l.versions = append(l.versions, v)
}

func (l *life) signUp(c *lifeCustomer, withRefill bool) {
	l.customers = append(l.customers, c)
	c.now, c.plan, c.billing = l.now, "basic", billingDay{1, time.UTC}
	c.invoices = []*modelInvoice{{billingMonth: c.billing.monthOf(l.now)}}
	l.patchOwner(c, map[string]any{"plan": c.plan})
	l.changeBilling(c)
	var made struct{ ID string }
	l.api("POST", "/balances", map[string]any{"policy": "credits", "owner": c.owner}, &made, 201)
	c.balance = "/balances/" + made.ID
	if withRefill {
		c.refillMonth = c.billing.monthOf(l.now)
		l.setRefill(c)
	} else {
		l.topUp(c)
	}
}

// nextMoment returns a later time. It often lies just before the end of a customer's month, and then just after it.
func (l *life) nextMoment() time.Time {
	next := l.now.Add(time.Duration(1+l.random.IntN(oneOf(l, 40, 600, 900))) * 30 * time.Minute)
	for _, c := range l.customers {
		end := c.running().until
		if end.Sub(l.now) < 30*time.Minute {
			return l.now.Add(30 * time.Minute)
		}
		if end.Before(next) && l.random.IntN(2) == 0 {
			next = end.Add(-25 * time.Minute)
		}
	}
	return next
}

func (l *life) moveClock(to time.Time) {
	l.now = to
	l.seen["moment"]++
	l.clock.Set(time.Until(to))
	nodetest.WaitFor(l.t, "the node has the new time", func() error {
		if horizon := time.UnixMilli(l.m.Node.Rosters().Horizon); horizon.Before(to) {
			return fmt.Errorf("its horizon is %v", horizon)
		}
		if status, _, body := nodetest.Send(l.t, "GET", nodetest.PublicURL(l.m)+"/api/v1/auth/me", l.backend, nil); status != 200 {
			return fmt.Errorf("its limiter does not decide yet: %s", body)
		}
		return nil
	})
	// After its clock has jumped, a single node waits for five real minutes before it ends holds and tends idle balances.
	pruner := quotas.Pruner{View: l.m.Node.State(), Clock: l.clock.Now, Propose: l.m.Node.Cluster().Propose}
	if _, err := pruner.Sweep(nodetest.Context(l.t), nil); err != nil {
		l.t.Fatal(err)
	}
	for _, c := range l.customers {
		c.advance(to)
		l.api("GET", c.balance+"/entries?limit=1", nil, nil, 200) // books expiries and refills
	}
	l.compare()
}

func (l *life) act(c *lifeCustomer) {
	switch n := l.random.IntN(100); {
	case len(c.holds) > 0 && l.random.IntN(4) == 0:
		l.settle(c, oneOf(l, c.holds...))
	case n < 36:
		l.buy(c, oneOf(l, "data", "chat"))
	case n < 62:
		l.hold(c, oneOf(l, "data", "chat"))
	case n < 72:
		c.setPlan(map[string]string{"basic": "pro", "pro": "basic"}[c.plan], l.inForce().limits)
		l.patchOwner(c, map[string]any{"plan": l.name(c.plan)})
		if c.refill > 0 {
			l.setRefill(c)
		}
	case n < 74:
		c.override = oneOf[int64](l, 90, 120)
		l.patchOwner(c, map[string]any{"overrides": []any{map[string]any{"policy": l.name("volume"), "limit": c.override}}})
	case n < 81:
		l.changeBilling(c)
	case n < 92:
		l.topUp(c)
	default:
		l.refund(c)
	}
}

func (l *life) changeBilling(c *lifeCustomer) {
	zone, err := time.LoadLocation(oneOf(l, "UTC", "America/Los_Angeles", "Europe/Berlin", "Asia/Kolkata", "Pacific/Auckland"))
	if err != nil {
		l.t.Fatal(err)
	}
	day := oneOf(l, 1, 31, l.now.Day(), 1+l.random.IntN(31))
	b := oneOf(l, billingDay{day, zone}, billingDay{day, c.billing.zone}, billingDay{c.billing.day, zone})
	if b.day != c.billing.day || b.zone.String() != c.billing.zone.String() {
		l.patchOwner(c, map[string]any{"anchor_day": b.day, "time_zone": b.zone.String()})
		c.setBilling(b)
	}
}

func (l *life) setRefill(c *lifeCustomer) {
	c.setRefill(lifeRefills[c.plan])
	l.api("PATCH", c.balance, map[string]any{"refill": map[string]any{"amount": c.refill, "window": "month"}}, nil, 200)
}

// grant sends a grant twice, as a payment provider's webhook may, and returns its id.
func (l *life) grant(c *lifeCustomer, fields map[string]any) string {
	c.tell("grant %v", fields)
	fields["reference"] = fmt.Sprint("payment ", len(c.story))
	var made struct{ ID string }
	l.api("POST", c.balance+"/grants", fields, &made, 201)
	l.api("POST", c.balance+"/grants", fields, nil, 200)
	return made.ID
}

func (l *life) topUp(c *lifeCustomer) {
	amount, expires := 10+l.random.Int64N(300), time.Date(9999, 1, 1, 0, 0, 0, 0, time.UTC)
	fields := map[string]any{"amount": amount}
	if l.random.IntN(2) == 0 {
		expires = l.now.Add(oneOf[time.Duration](l, 0, 100, 500)*time.Hour + 15*time.Minute)
		fields["expires_at"] = utcText(expires)
	}
	c.fill(c.newGrant(l.grant(c, fields), expires), amount)
}

// refund takes back the rest of a payment, or an amount.
func (l *life) refund(c *lifeCustomer) {
	if g := oneOf(l, append(c.open(), new(modelGrant))...); g.id != "" {
		c.tell("revoke a grant with %d left", g.left)
		l.api("DELETE", c.balance+"/grants/"+g.id, nil, nil, 204)
		c.endGrant(g, "revoked")
		c.noticeLow(false)
		return
	}
	amount := 1 + l.random.Int64N(100)
	l.grant(c, map[string]any{"amount": -amount})
	c.refund(amount)
}

// admitted compares the status of a request with the model's, and reports whether the request has passed.
func (l *life) admitted(c *lifeCustomer, route string, units int64, status int) bool {
	if want := c.admit(route, units, cmp.Or(c.override, l.inForce().limits[c.plan])); status != want {
		l.t.Fatal(c.differs("the status", status, want))
	}
	l.seen[fmt.Sprint(route, " ", status)]++
	return status == http.StatusOK
}

// buy sends some requests through the gateway.
func (l *life) buy(c *lifeCustomer, route string) {
	for range 1 + l.random.IntN(5) {
		status, _, _ := nodetest.Send(l.t, "GET", nodetest.PublicURL(l.m)+"/"+route, c.key, nil)
		c.tell("GET /%s: %d", route, status)
		if !l.admitted(c, route, lifeCosts[route], status) {
			return
		}
		c.settle(c.begin(route, 0), lifeCosts[route])
	}
}

func (l *life) hold(c *lifeCustomer, route string) {
	const ttl = 24*time.Hour - 15*time.Minute
	units := 1 + l.random.Int64N(80)
	var verdict struct {
		Valid bool
		Code  string
		ID    string `json:"hold_id"`
	}
	l.api("POST", "/keys/verify", map[string]any{
		"credential": c.key, "route": route, "method": "GET", "hold": units, "ttl_seconds": ttl.Seconds(),
	}, &verdict, 200)
	c.tell("hold %d at %s: %s", units, route, verdict.Code)
	status := map[string]int{"insufficient_balance": 402, "balance_held": 429, "rate_limit_exceeded": 429}[verdict.Code]
	if verdict.Valid {
		status = http.StatusOK
	}
	if l.admitted(c, route, units, status) {
		h := c.begin(route, units)
		h.id, h.expires = verdict.ID, l.now.Add(ttl)
	}
}

func (l *life) settle(c *lifeCustomer, h *modelHold) {
	cost := oneOf(l, h.units, l.random.Int64N(h.units))
	if h.route == "chat" {
		cost += oneOf[int64](l, 0, 0, 50)
	}
	c.tell("settle the hold of %d at %s with %d", h.units, h.route, cost)
	l.api("POST", "/holds/"+h.id+"/settle", map[string]any{"cost": cost}, nil, 200)
	c.settle(h, cost)
	l.seen["settlement"]++
}
