package systemtest

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// noonZone returns a time zone in which it is about noon, so that no day or month ends during the run.
var noonZone = sync.OnceValue(func() string { return fmt.Sprintf("Etc/GMT%+d", time.Now().UTC().Hour()-12) })

// soldQuota is a quota that is sold both by key and by owner. Its name is also that of a route and of the policy by owner.
type soldQuota struct {
	name   string
	limit  int
	window string // "month", "day" or "24h"
}

var soldQuotas = []soldQuota{{"month", 300, "month"}, {"large", 100_000, "month"}, {"small", 20, "month"}, {"day", 300, "day"}, {"sliding", 300, "24h"}}

// rateLimit returns the quota as a key's own limit.
func (q soldQuota) rateLimit() object {
	if q.window == "24h" {
		return object{"limit": q.limit, "window_seconds": 86_400}
	}
	return object{"limit": q.limit, "window": q.window, "time_zone": noonZone()}
}

// policy returns the fields of the quota's policy by owner, in TOML.
func (q soldQuota) policy() []string {
	fields := []string{fmt.Sprintf("name = %q", q.name), fmt.Sprintf("routes = [%q]", q.name), `by = ["owner"]`,
		fmt.Sprintf("limit = %d", q.limit), fmt.Sprintf("window = %q", q.window)}
	if q.window != "24h" {
		fields = append(fields, fmt.Sprintf("time_zone = %q", noonZone()))
	}
	return fields
}

// seller is a cluster in which one organization sells the soldQuotas.
type seller struct {
	control
	account account
}

// soldVariables returns the variables that configure the routes and policies of soldQuotas, and any further ones.
func soldVariables(routes, policies []string) []string {
	for _, q := range soldQuotas {
		routes = append(routes, fmt.Sprintf(`{ name = %q, path = "/%[1]s", rules = [{ methods = ["*"] }] }`, q.name))
		policies = append(policies, "{ "+strings.Join(q.policy(), ", ")+" }")
	}
	return []string{"SLUICE_ROUTES=[" + strings.Join(routes, ",") + "]", "SLUICE_LIMITS__POLICIES=[" + strings.Join(policies, ",") + "]"}
}

// startSeller starts a cluster with soldVariables. It has no account yet.
func startSeller(t *testing.T, nodes int, variables ...string) *seller {
	t.Helper()
	// A power cut costs rates their open windows. These are short, so that only the quotas refuse.
	variables = slices.Concat(soldVariables(nil, nil), []string{"SLUICE_LIMITS__USER__LIMIT=100000000", "SLUICE_LIMITS__USER__WINDOW=1s"}, variables)
	return &seller{control: control{startCluster(t, options{nodes: nodes, variables: variables}), t}}
}

// newKey makes a test key at a node, and waits until the node can do that. Test keys have no ceiling.
func (s *seller) newKey(node int, owner string, rateLimit object) apiKey {
	s.t.Helper()
	if s.account.token == "" {
		s.account = register(s.t, s.urls[node-1])
	}
	body := object{"name": unique("key"), "organization_id": s.account.organization, "scopes": []string{"limits:check"},
		"environment": "test", "rate_limit": rateLimit}
	if owner != "" {
		body["owner"], body["scopes"] = owner, []string{"events:read"}
	}
	var res response
	eventually(s.t, 3*readyWithin, "a key is made", func() (err error) {
		res, err = send(s.urls[node-1], request{method: "POST", path: "/api/v1/api-keys", token: s.account.token, body: body})
		if err == nil && res.status != http.StatusCreated {
			err = fmt.Errorf("got %v", res)
		}
		return err
	})
	return apiKey{id: res.field(s.t, "id"), secret: res.field(s.t, "key")}
}

// ampleQuota is a key's own limit that no test reaches.
var ampleQuota = object{"limit": 1_000_000_000, "window": "month"}

// meter counts what one subject gets of one quota.
type meter struct {
	soldQuota
	by     string // "key" or "owner"
	keys   []apiKey
	turn   int
	passed int // in units
	failed int // requests that got a 503
}

func (m *meter) String() string { return fmt.Sprintf("%d/%s by %s", m.limit, m.window, m.by) }

// customer has each of the soldQuotas twice: as a key's own limit, and as an owner with two keys.
type customer []*meter

func (s *seller) newCustomer(node int) (c customer) {
	s.t.Helper()
	owner := unique("customer")
	owned := []apiKey{s.newKey(node, owner, ampleQuota), s.newKey(node, owner, ampleQuota)}
	for _, q := range soldQuotas {
		c = append(c, &meter{soldQuota: q, by: "key", keys: []apiKey{s.newKey(node, "", q.rateLimit())}}, &meter{soldQuota: q, by: "owner", keys: owned})
	}
	return c
}

// ask sends one request to the next of the nodes. It returns an error unless the status is 200, 429 or 503.
func (s *seller) ask(m *meter, cost int, nodes []int) (response, error) {
	m.turn++
	res, err := send(s.urls[nodes[m.turn%len(nodes)]-1], request{
		path: fmt.Sprintf("/api/v1/auth/verify?cost=%d", cost), key: m.keys[m.turn%len(m.keys)].secret,
		header: map[string]string{"X-Forwarded-Method": "GET", "X-Forwarded-Uri": "/" + m.name},
	})
	switch {
	case err != nil, res.status == http.StatusTooManyRequests:
	case res.status == http.StatusOK:
		m.passed += cost
	case res.status == http.StatusServiceUnavailable:
		m.failed++
	default:
		err = fmt.Errorf("got %v", res)
	}
	return res, err
}

// usualCost lets 400 requests use up a large quota.
func (m *meter) usualCost() int { return max(m.limit/400, 1) }

// each runs work for all of a customer's quotas at once, and ends the test if any fails.
func (s *seller) each(c customer, work func(*meter) error) {
	s.t.Helper()
	var all sync.WaitGroup
	for _, m := range c {
		all.Go(func() {
			if err := work(m); err != nil {
				s.t.Errorf("%v, after %d units: %v", m, m.passed, err)
			}
		})
	}
	if all.Wait(); s.t.Failed() {
		s.t.FailNow()
	}
}

// countWithin bounds the requests for one quota.
const countWithin = time.Minute

// spend brings each quota to so many percent of its limit. No request may get a 429.
func (s *seller) spend(c customer, percent int, nodes ...int) {
	s.t.Helper()
	s.each(c, func(m *meter) error {
		for begun := time.Now(); m.passed < m.limit*percent/100; {
			res, err := s.ask(m, m.usualCost(), nodes)
			if err != nil || res.status == http.StatusTooManyRequests || time.Since(begun) > countWithin {
				return cmp.Or(err, fmt.Errorf("got %v", res))
			}
		}
		return nil
	})
}

// regular returns a new customer who has just spent 30 % at the nodes. So the nodes have allowances, and unreported counts.
func (s *seller) regular(nodes ...int) customer {
	s.t.Helper()
	c := s.newCustomer(nodes[0])
	s.spend(c, 30, nodes...)
	return c
}

// saysUsedUp reports whether a 429 sends the client away until the window has room again.
func saysUsedUp(res response) bool {
	return res.header.Get("Retry-After") != "1" && res.header.Get("X-RateLimit-Remaining") == "0" && strings.Contains(string(res.body), "used up")
}

// saysSilent reports whether a 429 tells the client that other nodes hold units, and to come back in a second.
func saysSilent(res response) bool {
	return res.header.Get("Retry-After") == "1" && strings.Contains(string(res.body), "other nodes hold them")
}

// exhaust sends requests until all the nodes in a row have refused a single unit. If a member is silent, a refusal must not call a
// quota used up that is not. Otherwise only refusals that say so count.
func (s *seller) exhaust(c customer, silent bool, nodes ...int) {
	s.t.Helper()
	s.each(c, func(m *meter) error {
		begun := time.Now()
		for cost, refusals := m.usualCost(), 0; refusals < len(nodes); {
			switch res, err := s.ask(m, cost, nodes); {
			case err != nil || m.passed > 2*m.limit || time.Since(begun) > countWithin:
				return cmp.Or(err, fmt.Errorf("it does not end; the last answer is %v", res))
			case res.status != http.StatusTooManyRequests:
				refusals = 0
			case cost > 1:
				cost = max(cost/4, 1)
			case saysSilent(res) && !silent:
				refusals = 0
			case saysSilent(res), saysUsedUp(res) && (!silent || m.passed >= m.limit):
				refusals++
			default:
				return fmt.Errorf("got %v with %v", res, res.header)
			}
		}
		return nil
	})
}

// expect logs what a customer has got in all. No quota may be exceeded, or lack more than so many percent.
func (s *seller) expect(event string, c customer, percent int) {
	s.t.Helper()
	var figures []string
	failed := 0
	for i, m := range c {
		if least := m.limit - m.limit*percent/100; m.passed > m.limit || m.passed < least {
			s.t.Errorf("%s: %v: %d units passed, want %d to %d", event, m, m.passed, least, m.limit)
		}
		if failed += m.failed; m.by == "owner" {
			figures = append(figures, fmt.Sprintf("%d and %d of %d/%s", c[i-1].passed, m.passed, m.limit, m.window))
		}
	}
	s.t.Logf("%s: by key and by owner %s; %d answers were 503", event, strings.Join(figures, ", "), failed)
}

// count uses up a customer's quotas at a cluster without silent members. At most so many percent may be lost.
func (s *seller) count(event string, c customer, percent int, nodes ...int) {
	s.t.Helper()
	s.exhaust(c, false, nodes...)
	s.expect(event, c, percent)
}
