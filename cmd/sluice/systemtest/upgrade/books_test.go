package upgrade

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"sluice/cmd/sluice/systemtest/internal/harness"
)

// What a subscriber buys and pays, in units.
const (
	renderCost   = 3
	renderLimit  = 2_000_000 // of the plan
	refillAmount = 100       // runs out during the upgrade
	keptGrant    = 1_000_000
	revokedGrant = 5000
	heldAmount   = 300
)

// The settings that a subscriber needs.
var (
	renderPlan     = "SLUICE_PLANS={ pro = { limit = 100000000 } }"
	renderRoute    = fmt.Sprintf(`{ name = "render", path = "/render", rules = [{ methods = ["*"], cost = %d }] }`, renderCost)
	renderPolicies = []string{
		`{ name = "credits", routes = ["render"], by = ["owner"], algorithm = "balance" }`,
		fmt.Sprintf(`{ name = "renders", routes = ["render"], by = ["owner"], window = "month", limit = 1, plan_limits = { pro = %d } }`, renderLimit),
	}
)

// subscriber is a seller's owner with a plan, a time zone and a balance. It counts the requests that were admitted.
type subscriber struct {
	harness.Control
	backend, key string // secrets

	organization, balance, grant, hold string // paths in the API

	admitted atomic.Int64
}

// newSubscriber makes a new seller and its owner "acme", who has a refill, two grants and an open hold.
func newSubscriber(c harness.Control) *subscriber {
	t := c.T
	t.Helper()
	a := c.RegisterSeller(t, 1)
	s := &subscriber{Control: c, backend: a.NewKey(t, c.URLs[0], 0, "*").Secret, organization: "/organizations/" + a.Organization}
	key := harness.Object{"name": "acme", "organization_id": a.Organization, "owner": "acme", "scopes": []string{"events:read"}}
	s.key = s.call("POST", "/api-keys", key, http.StatusCreated).Field(t, "key")
	s.call("PATCH", s.organization+"/owners/acme", harness.Object{"plan": "pro", "time_zone": harness.NoonZone()}, http.StatusOK)

	refill := harness.Object{"amount": refillAmount, "window": "month", "time_zone": harness.NoonZone()}
	balance := harness.Object{"policy": "credits", "owner": "acme", "refill": refill}
	s.balance = "/balances/" + s.call("POST", "/balances", balance, http.StatusCreated).Field(t, "id")
	// The first grant expires, so it is spent before the second.
	grants := s.balance + "/grants"
	s.call("POST", grants, harness.Object{"amount": keptGrant, "reference": "pay_1", "expires_at": time.Now().AddDate(1, 0, 0)}, http.StatusCreated)
	s.grant = grants + "/" + s.call("POST", grants, harness.Object{"amount": revokedGrant, "reference": "pay_2"}, http.StatusCreated).Field(t, "id")

	hold := harness.Object{"credential": s.key, "route": "render", "method": "GET", "hold": heldAmount, "ttl_seconds": 3600}
	s.hold = "/holds/" + s.call("POST", "/keys/verify", hold, http.StatusOK).Field(t, "hold_id")
	return s
}

// call makes a call at node1 as the seller's backend.
func (s *subscriber) call(method, path string, body any, status int) harness.Response {
	s.T.Helper()
	return harness.Must(s.T, s.URLs[0], harness.Request{Method: method, Path: "/api/v1" + path, Key: s.backend, Body: body}, status)
}

// render sends a paid request, which must be admitted.
func (s *subscriber) render(url string) {
	s.T.Helper()
	res, err := harness.Send(url, harness.Request{
		Path: "/api/v1/auth/verify", Key: s.key, Header: map[string]string{"X-Forwarded-Method": "GET", "X-Forwarded-Uri": "/render"},
	})
	if err != nil || res.Status != http.StatusOK {
		s.T.Errorf("a paid request at %s: %v, %v", url, res, err)
		return
	}
	s.admitted.Add(1)
}

// spendEverywhere has each node admit a request.
func (s *subscriber) spendEverywhere() {
	s.T.Helper()
	for _, url := range s.URLs {
		s.render(url)
	}
}

// keepSpending sends requests to a node until ctx ends.
func (s *subscriber) keepSpending(ctx context.Context, url string) {
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for ; ctx.Err() == nil && !s.T.Failed(); <-tick.C {
		s.render(url)
	}
}

func (s *subscriber) revokeGrant() {
	s.T.Helper()
	s.call("DELETE", s.grant, nil, http.StatusNoContent)
}

// settleHold ends the held request at the same cost as any other.
func (s *subscriber) settleHold() {
	s.T.Helper()
	s.wantBalance(s.URLs[0], heldAmount)
	s.call("POST", s.hold+"/settle", harness.Object{"cost": renderCost}, http.StatusOK)
	s.admitted.Add(1)
}

// wantAnswer waits until a node's answer has the wanted fields.
func (s *subscriber) wantAnswer(url, path string, want harness.Object) {
	s.T.Helper()
	harness.Eventually(s.T, harness.ReadyWithin, path+" agrees with the clients", func() error {
		res := harness.Must(s.T, url, harness.Request{Path: "/api/v1" + path, Key: s.backend}, http.StatusOK)
		var fields map[string]json.RawMessage
		var rows []json.RawMessage
		if err := json.Unmarshal(res.Body, &fields); err != nil {
			return err
		}
		// A list must have one row, whose fields count as the answer's.
		if data := fields["data"]; data != nil {
			if json.Unmarshal(data, &rows) != nil || len(rows) != 1 || json.Unmarshal(rows[0], &fields) != nil {
				return fmt.Errorf("got %v, want one row", res)
			}
		}
		for name, value := range want {
			if text, err := json.Marshal(value); err != nil || !slices.Equal(text, fields[name]) {
				return fmt.Errorf("got %v, want %s to be %s", res, name, text)
			}
		}
		return nil
	})
}

func (s *subscriber) wantBalance(url string, held int64) {
	s.T.Helper()
	spent := s.admitted.Load() * renderCost
	s.wantAnswer(url, s.balance, harness.Object{
		"granted": refillAmount + keptGrant + revokedGrant, "withdrawn": revokedGrant, "spent": spent, "held": held,
		"remaining": refillAmount + keptGrant - spent - held, "owed": 0, "in_doubt": 0, "expired": 0, "complete": true,
	})
}

// wantBooks compares each node's balance, period and usage report with what the clients have counted.
func (s *subscriber) wantBooks() {
	s.T.Helper()
	zone, err := time.LoadLocation(harness.NoonZone())
	if err != nil {
		s.T.Fatal(err)
	}
	year, month, _ := time.Now().In(zone).Date()
	from := time.Date(year, month, 1, 0, 0, 0, 0, zone)
	admitted, none := s.admitted.Load(), []any{}
	for _, url := range s.URLs {
		s.wantBalance(url, 0)
		s.wantAnswer(url, s.organization+"/usage/periods?owner=acme&policy=renders", harness.Object{
			"spent": admitted * renderCost, "in_doubt": 0, "limit": renderLimit, "plan": "pro",
			"from": from.UTC(), "until": from.AddDate(0, 1, 0).UTC(), "gaps": none,
		})
		s.wantAnswer(url, s.organization+"/usage?owner=acme&by=route&route=render", harness.Object{
			"admitted": admitted, "units": admitted * renderCost, "refused": 0, "time_zone": harness.NoonZone(), "gaps": none,
		})
	}
	s.T.Logf("the balance, the period and the usage report agree on %d requests", admitted)
}
