package sluice

import (
	"crypto/rand"
	"errors"
	"net/http/httptest"
	"strings"
	"testing"
	"time"
)

func TestOwners(t *testing.T) {
	c, ctx, name := clientOf(dev.nodes...), t.Context(), rand.Text()
	ids := []string{"acme/eu ?#%é", "auth0|a+b@example.com"}
	for _, id := range ids {
		equal(t, "id", must(c.UpdateOwner(ctx, id, OwnerUpdate{Name: Set(name), Metadata: Set(map[string]string{"a": "1"})})).Owner, id)
	}
	read := must(c.GetOwner(ctx, ids[0]))
	update := OwnerUpdate{
		Plan: Set("pro"), AnchorDay: Set[int64](15), MetadataPatch: map[string]*string{"a": nil, "b": &name}, IfMatch: read.ETag,
		Overrides: Set([]OverrideRequest{{Policy: "month", Limit: 500}}),
	}
	changed := must(c.UpdateOwner(ctx, ids[0], update))
	equal(t, "changed", list{changed.Name, changed.Plan, changed.Enabled, changed.Metadata, changed.Quotas[0].Limit},
		list{name, "pro", true, map[string]string{"b": name}, int64(500)})
	_, err := c.UpdateOwner(ctx, ids[0], update)
	equal(t, "a stale ETag", problem(t, err).Code, "precondition_failed")
	changed.Overrides[0].ExpiresAt = time.Now().Add(time.Hour)
	update = OwnerUpdate{Plan: Remove[string](), Overrides: Set([]OverrideRequest{OverrideRequest(changed.Overrides[0])}), IfMatch: changed.ETag}
	equal(t, "plan", must(c.UpdateOwner(ctx, ids[0], update)).Plan, "")

	found := func() (owners []string) {
		for owner, err := range c.ListOwners(ctx, OwnerFilter{Search: name, Limit: 1}) {
			owners = append(owners, must(owner, err).Owner)
		}
		return owners
	}
	equal(t, "listed", found(), ids)
	must(0, c.DeleteOwner(ctx, ids[0]))
	equal(t, "after a deletion", found(), ids[1:])
	if err := c.DeleteOwner(ctx, ".."); err == nil || !strings.Contains(err.Error(), "another path") {
		t.Errorf("deleting .. gives %v", err)
	}
}

func TestAuthenticate_SellsARoute(t *testing.T) {
	c, ctx, owner := clientOf(dev.nodes...), t.Context(), rand.Text()
	first, second := newKey(t, KeyCreation{Owner: owner}), newKey(t, KeyCreation{Owner: owner})
	want := func(method string, key NewAPIKey, status int, text string) *httptest.ResponseRecorder {
		t.Helper()
		w, r := httptest.NewRecorder(), httptest.NewRequest(method, "/", nil)
		r.Header.Set("X-API-Key", key.Key)
		if c.Authenticate(AuthOptions{Route: "events"})(showCaller).ServeHTTP(w, r); w.Code != status || !strings.Contains(w.Body.String(), text) {
			t.Errorf("%s: got %d %s, want %d with %s", method, w.Code, w.Body, status, text)
		}
		return w
	}
	want("POST", first, 403, "insufficient_scope")
	want("DELETE", first, 403, "no_route")
	want("get", first, 403, "no_route")
	want("GET", first, 200, "api_key")
	want("GET", second, 200, "api_key")
	equal(t, "advice", want("GET", first, 429, `"exceeded":"quota","violated-policies":["month"]`).Header().Get("X-Should-Retry"), "false")
	must(c.UpdateKey(ctx, first.ID, KeyUpdate{Enabled: new(bool)}))
	want("GET", first, 401, `"reason":"disabled"`)
	must(c.UpdateOwner(ctx, owner, OwnerUpdate{Enabled: new(bool)}))
	want("GET", second, 403, "owner_disabled")

	usage := must(c.GetUsage(ctx, UsageFilter{Owner: owner, By: "key", Limit: 1}))
	equal(t, "usage", list{len(usage.Data), usage.Data[0].Units + usage.Data[1].Units, usage.NextCursor}, list{2, int64(4), ""})
	periods := must(c.GetPeriods(ctx, PeriodFilter{Owner: owner, Policy: "month"})).Data
	equal(t, "periods", list{len(periods), periods[0].Spent, periods[0].Closed}, list{1, int64(4), false})
}

func TestRepeatedCalls_HappenOnce(t *testing.T) {
	c, ctx := clientOf(dev.nodes...), t.Context()
	creation := KeyCreation{Name: "paid", Scopes: []string{"events:read"}, IdempotencyKey: rand.Text()}
	key := must(c.CreateKey(ctx, creation))
	equal(t, "the repeated creation", must(c.CreateKey(ctx, creation)), key)
	rotation := KeyRotation{IdempotencyKey: rand.Text()}
	equal(t, "the repeated rotation", must(c.RotateKey(ctx, key.ID, rotation)), must(c.RotateKey(ctx, key.ID, rotation)))

	charge := newCheck(10)
	charge.Charge, charge.IdempotencyKey = "after", rand.Text()
	_, err := clientOf(serve(t, loseAnswer)).Check(ctx, charge)
	equal(t, "the repeated charge", list{errors.Is(err, ErrUnavailable), must(c.Check(ctx, charge)).Remaining}, list{true, int64(9)})

	update := KeyUpdate{Name: "renamed", IfMatch: must(c.GetKey(ctx, key.ID)).ETag}
	_, err = clientOf(serve(t, loseAnswer), dev.nodes[0]).UpdateKey(ctx, key.ID, update)
	equal(t, "a lost answer is not a conflict", errors.Is(err, ErrUnavailable), true)
	_, err = c.UpdateKey(ctx, key.ID, update)
	equal(t, "the repeated update", problem(t, err).Code, "precondition_failed")
}
