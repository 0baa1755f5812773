package edge_test

import (
	"fmt"
	"net/http"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/edge/callers"
	"sluice/raftfsm/state"
)

func TestCallers_AreCountedByTheCauseOfTheirRefusal(t *testing.T) {
	t.Parallel()
	const path = "/api/v1/events"
	get := func(e *apitest.API, path, key string) int { return e.Do("GET", path, "", "X-API-Key", key).Status }
	revoke := func(e *apitest.API, record state.APIKey) {
		record.RevokedAt = 1
		e.Cluster.PutKey(record)
	}
	for name, tt := range map[string]struct {
		// fail returns the status of its last request.
		fail   func(e *apitest.API, key string, record state.APIKey) int
		status int
		want   callers.Outcome // Admitted: no refusal
	}{
		"the upstream's 404": {func(e *apitest.API, key string, _ state.APIKey) int { return get(e, path, key) }, 404, callers.Admitted},
		"no route":           {func(e *apitest.API, key string, _ state.APIKey) int { return get(e, "/gone", key) }, 404, callers.NoRoute},
		"no route in a check": {func(e *apitest.API, key string, _ state.APIKey) int {
			return e.Verify("X-API-Key", key, "X-Forwarded-Uri", "/gone", "X-Forwarded-Method", "GET").Status
		}, 403, callers.NoRoute},
		"no route, beyond the limit": {func(e *apitest.API, key string, _ state.APIKey) int {
			get(e, "/gone", key)
			return get(e, "/gone", key)
		}, 429, callers.NoRoute},
		"a limit": {func(e *apitest.API, key string, _ state.APIKey) int {
			get(e, path, key)
			return get(e, path, key)
		}, 429, callers.Limited},
		"a revoked key": {func(e *apitest.API, key string, record state.APIKey) int {
			revoke(e, record)
			return get(e, path, key)
		}, 401, callers.Unauthorized},
		"a revoked key, beyond the address's limit": {func(e *apitest.API, key string, record state.APIKey) int {
			revoke(e, record)
			get(e, path, "a stranger's")
			return get(e, path, key)
		}, 429, callers.Unauthorized},
		"a revoked key in a JSON check": {func(e *apitest.API, key string, record state.APIKey) int {
			revoke(e, record)
			return e.Send("POST", "/api/v1/keys/verify", e.PutKey(nil, "tokens:introspect"), apitest.Object{"credential": key}).Status
		}, 200, callers.Unauthorized},
	} {
		e := apitest.StartGateway(t, http.NotFound, func(c *authapi.Config, _ *authapi.Route) {
			c.Limit.Anonymous, c.Limit.APIKey = apitest.Rule(1), apitest.Rule(2)
			apitest.TrustLoopback(c)
		})
		var record state.APIKey
		key := e.PutKey(func(k *state.APIKey) { record = *k }, "*")
		get(e, path, key)
		if status := tt.fail(e, key, record); status != tt.status {
			t.Errorf("%s: the status is %d, want %d", name, status, tt.status)
		}
		want := callers.Counts{Recent: 1}
		want.Had[callers.Admitted], want.Had[tt.want] = 1, 1
		if got := e.Server.Callers(); got != want {
			t.Errorf("%s: the callers are %+v, want %+v", name, got, want)
		}
	}
}

// Anybody may choose the owners of keys, but only a seller's owners are the operator's customers.
func TestCallers_OwnersCountOnlyInASeller(t *testing.T) {
	t.Parallel()
	for seller, want := range map[bool]int{false: 1, true: 3} {
		e := apitest.StartGateway(t, http.NotFound, nil)
		e.Cluster.PutOrganization(state.Organization{ID: "org_1", Seller: seller})
		for i := range 6 {
			key := e.PutKey(func(k *state.APIKey) { k.Owner = fmt.Sprint("cus_", i/2) }, "*")
			e.Do("GET", "/api/v1/events", "", "X-API-Key", key)
		}
		if got := e.Server.Callers().Recent; got != want {
			t.Errorf("seller: %t: six keys of three owners are %d callers, want %d", seller, got, want)
		}
	}
}
