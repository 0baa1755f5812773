package contract

import (
	"encoding/json"
	"strings"
	"time"

	"sluice/cmd/sluice/systemtest/internal/harness"
)

const (
	opOwners      = "GET /api/v1/organizations/{id}/owners"
	opOwner       = "GET /api/v1/organizations/{id}/owners/{owner}"
	opSetOwner    = "PATCH /api/v1/organizations/{id}/owners/{owner}"
	opDeleteOwner = "DELETE /api/v1/organizations/{id}/owners/{owner}"

	opNewBalance    = "POST /api/v1/balances"
	opBalance       = "GET /api/v1/balances/{id}"
	opSetBalance    = "PATCH /api/v1/balances/{id}"
	opDeleteBalance = "DELETE /api/v1/balances/{id}"
	opGrant         = "POST /api/v1/balances/{id}/grants"
	opRevokeGrant   = "DELETE /api/v1/balances/{id}/grants/{grant_id}"
	opClear         = "POST /api/v1/balances/{id}/clear"
	opHold          = "POST /api/v1/balances/{id}/holds"
	opSettle        = "POST /api/v1/holds/{id}/settle"
	opRenew         = "POST /api/v1/holds/{id}/renew"

	// creditsPolicy selects only a route that the contractClient never asks for, so that callers without a balance are not refused.
	creditsPolicy = `SLUICE_LIMITS__POLICIES=[{ name = "credits", algorithm = "balance", by = ["owner"], routes = ["triggers"] }]`
)

// sellerClient tests the calls of an organization that sells to the customer "acme".
type sellerClient struct {
	*contractClient
	at       *place
	customer string // the secret of the customer's key
}

// seller makes the place a seller, and makes its calls.
func (w *contractClient) seller(at *place) {
	w.c.Operate(w.t, 1, "org", "set-seller", at.id)
	key := w.do(call{op: "POST /api/v1/api-keys", key: at.keys["*"], body: harness.Object{
		"name": "acme", "organization_id": at.id, "owner": "acme", "scopes": []string{"events:read"},
	}}, 201)
	s := sellerClient{w, at, key.Field(w.t, "key")}
	s.ifMatch("/api/v1/api-keys/{id}", key.Field(w.t, "id"))
	s.ownUsage()
	s.balances()
	s.grantLimit()
	s.owners()
}

// manage makes a call as the seller's backend.
func (w sellerClient) manage(k call, status int) harness.Response {
	w.t.Helper()
	k.key = w.at.keys["*"]
	return w.do(k, status)
}

// ifMatch changes a resource with the ETag of another node. It returns the header, which all nodes then refuse.
func (w sellerClient) ifMatch(path string, args ...string) (stale map[string]string) {
	stale = map[string]string{"If-Match": w.manage(call{op: "GET " + path, args: args}, 200).Header.Get("ETag")}
	k := call{op: "PATCH " + path, args: args, key: w.at.keys["*"], header: stale, body: harness.Object{"name": "First"}}
	w.do(k, 200)
	k.body = harness.Object{"name": "Second"}
	for range w.c.URLs {
		w.do(k, 412)
	}
	return stale
}

func (w sellerClient) ownUsage() {
	const op = "GET /api/v1/auth/usage"
	for range w.c.URLs {
		w.has(w.do(call{op: op, key: w.customer}, 200), "data", "quotas", "gaps")
	}
}

func (w sellerClient) owners() {
	args := []string{w.at.id, "acme"}
	w.manage(call{op: opSetOwner, args: args, body: harness.Object{"anchor_day": 15}}, 200)
	w.lists(w.manage(call{op: opOwners, args: args}, 200), "acme")
	stale := w.ifMatch(strings.TrimPrefix(opOwner, "GET "), args...)
	w.manage(call{op: opDeleteOwner, args: args, header: stale}, 412)
	w.manage(call{op: opDeleteOwner, args: args}, 204)
}

// balances creates, fills, spends, empties and deletes balances.
func (w sellerClient) balances() {
	create := call{op: opNewBalance, body: harness.Object{"organization_id": w.at.id, "policy": "credits", "owner": "acme"}}
	id := w.manage(create, 201).Field(w.t, "id")
	args := []string{id}
	w.manage(create, 200)
	w.manage(call{op: opSetBalance, args: args, body: harness.Object{"low_at": 10}}, 200)
	pay := call{op: opGrant, args: args, body: harness.Object{"amount": 1000, "reference": "pay_1"}}
	grant := w.manage(pay, 201).Field(w.t, "id")
	w.manage(pay, 200)
	w.lists(w.manage(call{op: "GET /api/v1/balances", query: "?organization_id=" + w.at.id}, 200), id)
	w.lists(w.manage(call{op: opBalance + "/entries", args: args}, 200), grant)
	for range w.c.URLs {
		w.lists(w.do(call{op: "GET /api/v1/auth/balances", key: w.customer}, 200), id)
	}
	w.holds(id)
	w.manage(call{op: opDeleteBalance, args: args, code: "conflict"}, 409)
	w.manage(call{op: opRevokeGrant, args: []string{id, grant}}, 204)
	w.manage(call{op: opClear, args: args}, 200)

	// A balance of which no node has reserved units can be deleted at once.
	w.manage(call{op: opDeleteBalance, args: []string{w.newBalance("unused")}}, 204)
}

func (w sellerClient) newBalance(owner string) (id string) {
	return w.do(call{op: opNewBalance, key: w.at.keys["*"], body: harness.Object{"policy": "credits", "owner": owner}}, 201).Field(w.t, "id")
}

// holds opens, renews and settles a hold, each at another node. The balance has 1,000 units.
func (w sellerClient) holds(balance string) {
	args := []string{balance}
	w.manage(call{op: opHold, args: args, body: harness.Object{"amount": 5000}, code: "insufficient_balance"}, 402)
	hold := []string{w.manage(call{op: opHold, args: args, body: harness.Object{"amount": 300}}, 201).Field(w.t, "id")}
	w.manage(call{op: opRenew, args: hold, body: harness.Object{"ttl_seconds": 600}}, 200)
	w.manage(call{op: opSettle, args: hold, body: harness.Object{"cost": 120}}, 200)
	w.manage(call{op: opSettle, args: hold, body: harness.Object{"cost": 1}, code: "hold_settled"}, 409)
	w.manage(call{op: opRenew, args: hold, code: "hold_settled"}, 409)
	for range w.c.URLs {
		res := w.manage(call{op: opBalance, args: args}, 200)
		var got struct{ Granted, Spent, Held int }
		if err := json.Unmarshal(res.Body, &got); err != nil || got.Granted != 1000 || got.Spent != 120 || got.Held != 0 {
			w.t.Errorf("%v, want 1000 granted, 120 spent and none held", res)
		}
	}
}

func (w sellerClient) grantLimit() {
	k := call{op: opGrant, args: []string{w.newBalance("bolt")}, key: w.at.keys["*"]}
	for i := range 64 { // grants with the same expiry have no bound
		k.body = harness.Object{"amount": 1, "reference": harness.Unique("pay_"), "expires_at": time.Date(2099, 1, i, 0, 0, 0, 0, time.UTC)}
		w.do(k, 201)
	}
	k.body, k.code = harness.Object{"amount": 1, "reference": harness.Unique("pay_")}, "grant_limit"
	w.do(k, 409)
}

// lists checks that a page names an id.
func (w *contractClient) lists(page harness.Response, id string) {
	w.t.Helper()
	if !strings.Contains(string(page.Body), `"`+id+`"`) {
		w.t.Errorf("no %s in %v", id, page)
	}
}
