package sluice

import (
	"crypto/rand"
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestBalances(t *testing.T) {
	c, ctx, owner := clientOf(dev.nodes...), t.Context(), rand.Text()
	key := newKey(t, KeyCreation{Owner: owner}).Key
	app := c.Authenticate(AuthOptions{Route: "render"})(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	visit := func() list {
		w, r := httptest.NewRecorder(), httptest.NewRequest("GET", "/", nil)
		r.Header.Set("X-API-Key", key)
		app.ServeHTTP(w, r)
		return list{w.Code, w.Header().Get("Retry-After"), w.Header().Get("X-Should-Retry"), w.Header().Get("X-Balance-Remaining")}
	}
	id := must(c.CreateBalance(ctx, BalanceRequest{Policy: "credits", Owner: owner})).ID
	equal(t, "empty", visit(), list{402, "", "false", "0"})
	grant := must(clientOf(serve(t, loseAnswer), dev.nodes[0]).CreateGrant(ctx, id, GrantRequest{Amount: 10, Reference: "pay_1"}))
	equal(t, "paid", visit(), list{200, "", "", "9"})

	hold := must(c.CreateHold(ctx, id, HoldRequest{Amount: 9}))
	equal(t, "held", visit()[:3], list{429, "1", ""})
	equal(t, "renewed", must(c.RenewHold(ctx, hold.ID, HoldRenewal{TTLSeconds: 900})).ExpiresAt.After(hold.ExpiresAt), true)
	must(c.SettleHold(ctx, hold.ID, HoldSettlement{}))
	check := KeyCheck{Credential: key, Route: "render", Method: "GET", Hold: 5, IdempotencyKey: hold.ID}
	verdict := must(c.Verify(ctx, check))
	equal(t, "the hold of a retry", must(c.Verify(ctx, check)).HoldID, verdict.HoldID)
	must(c.SettleHold(ctx, verdict.HoldID, HoldSettlement{Cost: 3}))
	equal(t, "remaining", must(c.GetBalance(ctx, id)).Remaining, 6)

	equal(t, "low_at", *must(c.UpdateBalance(ctx, id, BalanceUpdate{LowAt: Set[int64](0)})).LowAt, 0)
	var found list
	for b, err := range c.ListBalances(ctx, BalanceFilter{Owner: owner}) {
		found = append(found, must(b, err).ID)
	}
	for e, err := range c.ListBalanceEntries(ctx, id) {
		found = append(found, must(e, err).GrantID)
	}
	equal(t, "listed", found, list{id, grant.ID})
	equal(t, "another path is refused", c.RevokeGrant(ctx, id, "grt_/../..") != nil, true)
	must(0, c.RevokeGrant(ctx, id, grant.ID))
	equal(t, "withdrawn", must(c.ClearBalance(ctx, id)).Withdrawn, 6)
	must(0, c.DeleteBalance(ctx, id))
}
