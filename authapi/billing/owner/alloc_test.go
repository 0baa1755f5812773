//go:build !race

package owner_test

import (
	"context"
	"encoding/json"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/billing/owner"
	"sluice/raftfsm/state"
)

// hotCheck returns a check with the key of an owner that has these fields. If they are "", the owner has no record.
func hotCheck(tb testing.TB, text string) *apitest.Hot {
	cfg, store, _, _ := apitest.NewConfig(sell)
	cfg.Limit.APIKey, cfg.Limit.Plans["pro"], cfg.Limit.Policies = apitest.Rule(1e11), apitest.Rule(2e11), cfg.Limit.Policies[:1]
	cfg.Limit.Policies[0].Rule.Limit, cfg.Limit.Policies[0].PlanLimits["pro"] = 1e11, 2e11
	srv, err := authapi.New(cfg)
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() {
		if err := srv.Shutdown(context.Background()); err != nil {
			tb.Error(err)
		}
	})
	secret, key := apitest.NewKey()
	key.Owner = "acme"
	store.PutOrganization(state.Organization{ID: key.OrganizationID, Seller: true})
	store.PutKey(key)
	if text != "" {
		var fields owner.Fields
		if err := json.Unmarshal([]byte(text), &fields); err != nil {
			tb.Fatal(err)
		}
		if _, err := srv.Operator.UpdateOwner(tb.Context(), apitest.Operator, key.OrganizationID, key.Owner, &fields, ""); err != nil {
			tb.Fatal(err)
		}
	}
	h := apitest.NewHot(tb, srv.Handler(), "GET /api/v1/auth/verify HTTP/1.1\r\nHost: a\r\nX-API-Key: "+secret+"\r\n\r\n")
	if status := h.Run(); status != 200 {
		tb.Fatalf("status %d", status)
	}
	return h
}

var hotOwners = []struct{ name, fields string }{
	{"no record", ""},
	{"plan", `{"plan":"pro"}`},
	{"all terms", `{"plan":"pro","anchor_day":15,"time_zone":"Asia/Tokyo","overrides":[{"policy":"month","limit":300000000000}]}`},
}

func TestCheck_AllocatesNothing(t *testing.T) {
	for _, o := range hotOwners {
		h := hotCheck(t, o.fields)
		if n := testing.AllocsPerRun(200, func() { h.Run() }); n != 0 {
			t.Errorf("%s: %v allocations", o.name, n)
		}
	}
}

func BenchmarkCheck(b *testing.B) {
	for _, o := range hotOwners {
		h := hotCheck(b, o.fields)
		b.Run(o.name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				h.Run()
			}
		})
	}
}
