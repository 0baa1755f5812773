package harness

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"
)

// NoonZone returns a time zone in which it is about noon, so that no day or month ends during the run.
var NoonZone = sync.OnceValue(func() string { return fmt.Sprintf("Etc/GMT%+d", time.Now().UTC().Hour()-12) })

// SoldQuota is a quota that is sold both by key and by owner. Its name is also that of a route and of the policy by owner.
type SoldQuota struct {
	Name   string
	Limit  int
	Window string // "month", "day" or "24h"
}

var SoldQuotas = []SoldQuota{{"month", 300, "month"}, {"large", 100_000, "month"}, {"small", 20, "month"}, {"day", 300, "day"}, {"sliding", 300, "24h"}}

// RateLimit returns the quota as a key's own limit.
func (q SoldQuota) RateLimit() Object {
	if q.Window == "24h" {
		return Object{"limit": q.Limit, "window_seconds": 86_400}
	}
	return Object{"limit": q.Limit, "window": q.Window, "time_zone": NoonZone()}
}

// Policy returns the fields of the quota's policy by owner, in TOML.
func (q SoldQuota) Policy() []string {
	fields := []string{fmt.Sprintf("name = %q", q.Name), fmt.Sprintf("routes = [%q]", q.Name), `by = ["owner"]`,
		fmt.Sprintf("limit = %d", q.Limit), fmt.Sprintf("window = %q", q.Window)}
	if q.Window != "24h" {
		fields = append(fields, fmt.Sprintf("time_zone = %q", NoonZone()))
	}
	return fields
}

// Seller is a cluster in which one organization sells the SoldQuotas.
type Seller struct {
	Control
	Account Account
}

// SoldVariables returns the variables that configure the routes and policies of SoldQuotas, and any further ones.
func SoldVariables(routes, policies []string) []string {
	for _, q := range SoldQuotas {
		routes = append(routes, fmt.Sprintf(`{ name = %q, path = "/%[1]s", rules = [{ methods = ["*"] }] }`, q.Name))
		policies = append(policies, "{ "+strings.Join(q.Policy(), ", ")+" }")
	}
	return []string{"SLUICE_ROUTES=[" + strings.Join(routes, ",") + "]", "SLUICE_LIMITS__POLICIES=[" + strings.Join(policies, ",") + "]"}
}

// StartSeller starts a cluster with SoldVariables. It has no account yet.
func StartSeller(t *testing.T, nodes int, variables ...string) *Seller {
	t.Helper()
	// A power cut costs rates their open windows. These are short, so that only the quotas refuse.
	variables = slices.Concat(SoldVariables(nil, nil), []string{"SLUICE_LIMITS__USER__LIMIT=100000000", "SLUICE_LIMITS__USER__WINDOW=1s"}, variables)
	return &Seller{Control: Control{StartCluster(t, Options{Nodes: nodes, Variables: variables}), t}}
}

// NewKey makes a test key at a node, and waits until the node can do that. Test keys have no ceiling.
func (s *Seller) NewKey(node int, owner string, rateLimit Object) APIKey {
	s.T.Helper()
	if s.Account.Token == "" {
		s.Account = s.RegisterSeller(s.T, node)
	}
	body := Object{"name": Unique("key"), "organization_id": s.Account.Organization, "scopes": []string{"limits:check"},
		"environment": "test", "rate_limit": rateLimit}
	if owner != "" {
		body["owner"], body["scopes"] = owner, []string{"events:read"}
	}
	var res Response
	Eventually(s.T, 3*ReadyWithin, "a key is made", func() (err error) {
		res, err = Send(s.URLs[node-1], Request{Method: "POST", Path: "/api/v1/api-keys", Token: s.Account.Token, Body: body})
		if err == nil && res.Status != http.StatusCreated {
			err = fmt.Errorf("got %v", res)
		}
		return err
	})
	return APIKey{ID: res.Field(s.T, "id"), Secret: res.Field(s.T, "key")}
}

// AmpleQuota is a key's own limit that no test reaches.
var AmpleQuota = Object{"limit": 1_000_000_000, "window": "month"}

// Meter counts what one subject gets of one quota.
type Meter struct {
	SoldQuota
	By     string // "key" or "owner"
	Keys   []APIKey
	Turn   int
	Passed int // in units
	Failed int // requests that got a 503

	Client *http.Client // nil means PlainClient
}

func (m *Meter) String() string { return fmt.Sprintf("%d/%s by %s", m.Limit, m.Window, m.By) }

// Customer has each of the SoldQuotas twice: as a key's own limit, and as an owner with two keys.
type Customer []*Meter

func (s *Seller) NewCustomer(node int) (c Customer) {
	s.T.Helper()
	owner := Unique("customer")
	owned := []APIKey{s.NewKey(node, owner, AmpleQuota), s.NewKey(node, owner, AmpleQuota)}
	for _, q := range SoldQuotas {
		c = append(c, &Meter{SoldQuota: q, By: "key", Keys: []APIKey{s.NewKey(node, "", q.RateLimit())}}, &Meter{SoldQuota: q, By: "owner", Keys: owned})
	}
	return c
}

// Ask sends one request to the next of the nodes. It returns an error unless the status is 200, 429 or 503.
func (s *Seller) Ask(m *Meter, cost int, nodes []int) (Response, error) {
	m.Turn++
	res, err := Send(s.URLs[nodes[m.Turn%len(nodes)]-1], Request{
		Path: fmt.Sprintf("/api/v1/auth/verify?cost=%d", cost), Key: m.Keys[m.Turn%len(m.Keys)].Secret, Client: m.Client,
		Header: map[string]string{"X-Forwarded-Method": "GET", "X-Forwarded-Uri": "/" + m.Name},
	})
	switch {
	case err != nil, res.Status == http.StatusTooManyRequests:
	case res.Status == http.StatusOK:
		m.Passed += cost
	case res.Status == http.StatusServiceUnavailable:
		m.Failed++
	default:
		err = fmt.Errorf("got %v", res)
	}
	return res, err
}

// UsualCost lets 400 requests use up a large quota.
func (m *Meter) UsualCost() int { return max(m.Limit/400, 1) }

// Each runs work for all of a customer's quotas at once, and ends the test if any fails.
func (s *Seller) Each(c Customer, work func(*Meter) error) {
	s.T.Helper()
	var all sync.WaitGroup
	for _, m := range c {
		all.Go(func() {
			if err := work(m); err != nil {
				s.T.Errorf("%v, after %d units: %v", m, m.Passed, err)
			}
		})
	}
	if all.Wait(); s.T.Failed() {
		s.T.FailNow()
	}
}

// CountWithin bounds the requests for one quota.
const CountWithin = time.Minute

// saysUsedUp reports whether a 429 sends the client away until the window has room again.
func saysUsedUp(res Response) bool {
	return res.Header.Get("Retry-After") != "1" && res.Header.Get("X-RateLimit-Remaining") == "0" && strings.Contains(string(res.Body), "used up")
}

// saysSilent reports whether a 429 tells the client that other nodes hold units, and to come back in a second.
func saysSilent(res Response) bool {
	return res.Header.Get("Retry-After") == "1" && strings.Contains(string(res.Body), "other nodes hold them")
}

// Exhaust sends requests until all the nodes in a row have refused a single unit. If a member is silent, a refusal must not call a
// quota used up that is not. Otherwise only refusals that say so count.
func (s *Seller) Exhaust(c Customer, silent bool, nodes ...int) {
	s.T.Helper()
	s.Each(c, func(m *Meter) error {
		begun := time.Now()
		for cost, refusals := m.UsualCost(), 0; refusals < len(nodes); {
			switch res, err := s.Ask(m, cost, nodes); {
			case err != nil || m.Passed > 2*m.Limit || time.Since(begun) > CountWithin:
				return cmp.Or(err, fmt.Errorf("it does not end; the last answer is %v", res))
			case res.Status != http.StatusTooManyRequests:
				refusals = 0
			case cost > 1:
				cost = max(cost/4, 1)
			case saysSilent(res) && !silent:
				refusals = 0
			case saysSilent(res), saysUsedUp(res) && (!silent || m.Passed >= m.Limit):
				refusals++
			default:
				return fmt.Errorf("got %v with %v", res, res.Header)
			}
		}
		return nil
	})
}

// Expect logs what a customer has got in all. No quota may be exceeded, or lack more than so many percent.
func (s *Seller) Expect(event string, c Customer, percent int) {
	s.T.Helper()
	var figures []string
	failed := 0
	for i, m := range c {
		if least := m.Limit - m.Limit*percent/100; m.Passed > m.Limit || m.Passed < least {
			s.T.Errorf("%s: %v: %d units passed, want %d to %d", event, m, m.Passed, least, m.Limit)
		}
		if failed += m.Failed; m.By == "owner" {
			figures = append(figures, fmt.Sprintf("%d and %d of %d/%s", c[i-1].Passed, m.Passed, m.Limit, m.Window))
		}
	}
	s.T.Logf("%s: by key and by owner %s; %d answers were 503", event, strings.Join(figures, ", "), failed)
}

// Count uses up a customer's quotas at a cluster without silent members. At most so many percent may be lost.
func (s *Seller) Count(event string, c Customer, percent int, nodes ...int) {
	s.T.Helper()
	s.Exhaust(c, false, nodes...)
	s.Expect(event, c, percent)
}

// Metric returns a node's value of a metric. name includes the labels.
func (s *Seller) Metric(node int, name string) float64 {
	s.T.Helper()
	match := regexp.MustCompile(`(?m)^` + regexp.QuoteMeta(name) + ` (.*)$`).FindSubmatch(Scrape(s.T, s.Cluster, node))
	if match == nil {
		s.T.Fatalf("node%d has no metric %s", node, name)
	}
	value, err := strconv.ParseFloat(string(match[1]), 64)
	if err != nil {
		s.T.Fatal(err)
	}
	return value
}

// CheckMany sends a call of the check API, and returns how many of its checks are allowed.
func (s *Seller) CheckMany(node int, key APIKey, checks ...Object) (allowed int, err error) {
	res, err := Send(s.URLs[node-1], Request{Method: "POST", Path: "/api/v1/limits/check-many", Key: key.Secret, Body: Object{"checks": checks}})
	var answer struct{ Checks []struct{ Allowed bool } }
	if err != nil || res.Status != http.StatusOK || json.Unmarshal(res.Body, &answer) != nil {
		return 0, fmt.Errorf("check at node%d: got %v, %v", node, res, err)
	}
	for _, c := range answer.Checks {
		if c.Allowed {
			allowed++
		}
	}
	return allowed, nil
}

func MonthlyCheck(key string, limit int) Object {
	return Object{"key": key, "limit": limit, "window": "month", "time_zone": NoonZone()}
}

// RunIntoDebt charges 350 after the answer on 100 a month. It returns a check of that quota.
func (s *Seller) RunIntoDebt(node int, key APIKey) Object {
	s.T.Helper()
	name := Unique("debtor")
	charge := MonthlyCheck(name, 100)
	charge["cost"], charge["charge"] = 350, "after"
	if _, err := s.CheckMany(node, key, charge); err != nil {
		s.T.Fatal(err)
	}
	return MonthlyCheck(name, 100)
}

// WantDebt requires that the quota of RunIntoDebt refuses for this month and the next two.
func (s *Seller) WantDebt(node int, key APIKey, check Object) {
	s.T.Helper()
	res := Must(s.T, s.URLs[node-1], Request{Method: "POST", Path: "/api/v1/limits/check", Key: key.Secret, Body: check}, http.StatusOK)
	var answer struct {
		RetryAfter int `json:"retry_after"`
	}
	if err := json.Unmarshal(res.Body, &answer); err != nil || answer.RetryAfter < 59*86_400 {
		s.T.Errorf("a quota in debt at node%d: got %v, want a wait of over two months", node, res)
	}
}

// StartSelling starts three nodes with these live settings. newKey returns a key of a customer of the organization "default".
func StartSelling(t *testing.T, settings string) (c Control, newKey func(owner string) string) {
	t.Helper()
	c = Control{StartInitCluster(t, 3), t}
	c.ApplySettings(t, settings)
	return c, func(owner string) string {
		return strings.TrimSpace(c.Operate(t, 1, "key", "create", Unique("key"), "--owner", owner, "--scope", "*"))
	}
}
