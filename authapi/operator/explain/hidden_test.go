package explain_test

import (
	"net/http"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/operator/explain"
	"sluice/authapi/policy/route"
	"sluice/raftfsm/state"
)

func TestWhy_NamesEvery429(t *testing.T) {
	t.Parallel()
	e := apitest.StartGateway(t, func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(429) }, func(c *authapi.Config, _ *route.Route) {
		c.Limit.Anonymous = apitest.Rule(1)
	})
	var stored state.APIKey
	key := e.PutKey(func(k *state.APIKey) { stored = *k }, "events:read")
	askAfterTwo := func() explain.Answer {
		for range 2 {
			e.Do("GET", "/api/v1/events", "", "X-API-Key", key)
		}
		a, err := e.Server.Explain.ForOperator(t.Context(), explain.Question{Subject: stored.ID}, "")
		if err != nil {
			t.Fatal(err)
		}
		return a
	}
	apitest.Eventually(t, "the upstream's 429s", func() bool { return askAfterTwo().UpstreamRefusals["events"] >= 2 })
	stored.RevokedAt = 1
	e.Cluster.PutKey(stored)
	if a := askAfterTwo(); len(a.Refusals) != 2 || a.Refusals[0].Status+a.Refusals[1].Status != 401+429 {
		t.Errorf("got %+v, want the revoked key's 401 and 429", a.Refusals)
	}
}
