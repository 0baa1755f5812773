package authapi_test

import (
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/policy"
	"sluice/limiter"
	"sluice/limiter/base/longtest"
	"sluice/limiter/calendar"
	"sluice/raftfsm/record"
	"sluice/raftfsm/state"
)

// heavyUser is a new account that stores as much as it can.
type heavyUser struct {
	*apitest.API
	apitest.Person
	guest     apitest.Person   // whom it invites
	keys      []apitest.Object // one in each organization
	succeeded map[string]bool  // by route
}

// bodies returns large bodies with new names, for the calls that store what they are sent.
func (u *heavyUser) bodies(key apitest.Object) map[string]apitest.Object {
	type object = apitest.Object
	metadata, org := object{}, key["organization_id"]
	for i := range 10 {
		metadata[fmt.Sprint("m", i)] = strings.Repeat(rand.Text(), 19)
	}
	var checks, verifications []object
	for range 100 {
		checks = append(checks, object{"key": rand.Text(), "limit": 10, "window": "year"})
	}
	for range 25 {
		verifications = append(verifications, object{"credential": key["key"], "tag": strings.Repeat(rand.Text(), 3)})
	}
	return map[string]object{
		"POST /api/v1/organizations":                      {"name": rand.Text(), "metadata": metadata, "owner_id": u.ID},
		"PATCH /api/v1/organizations/{id}":                {"name": rand.Text(), "metadata": metadata},
		"POST /api/v1/organizations/{id}/members":         {"user_id": u.guest.ID, "role": "viewer"},
		"PATCH /api/v1/organizations/{id}/owners/{owner}": {"metadata": metadata},
		"POST /api/v1/api-keys":                           {"name": "k", "organization_id": org, "scopes": []string{"*"}, "metadata": metadata},
		"PATCH /api/v1/api-keys/{id}":                     {"name": rand.Text()},
		"POST /api/v1/api-keys/{id}/rotate":               {},
		"POST /api/v1/limits/check":                       checks[0],
		"POST /api/v1/limits/check-many":                  {"checks": checks},
		"POST /api/v1/keys/verify":                        verifications[0],
		"POST /api/v1/keys/verify-many":                   {"checks": verifications},
	}
}

// callEverything sends every public call in the organization of key, except those that end the account's access.
func (u *heavyUser) callEverything(credential string, key apitest.Object) {
	bodies, newKey := u.bodies(key), "key_none"
	for _, r := range apitest.RouteRows(u.Server) {
		route, id := r.Method+" "+r.Pattern, key["organization_id"].(string)
		if strings.Contains(route, "/logout") || route == "DELETE /api/v1/organizations/{id}" {
			continue
		}
		if strings.HasPrefix(r.Pattern, apitest.KeyListPath) {
			id = newKey
		}
		if route == "DELETE /api/v1/api-keys/{id}" {
			defer u.Send("DELETE", apitest.KeyListPath+"/"+id, credential, nil) // after its rotation
			continue
		}
		path := strings.NewReplacer("{id}", id, "{user_id}", u.guest.ID, "{owner}", rand.Text(), "{", "", "}", "", "*", "").Replace(r.Pattern)
		var body any
		var headers []string
		if b, ok := bodies[route]; ok {
			body = b
		}
		if body != nil && !strings.HasSuffix(path, "-many") { // those must go on when no answer can be stored
			headers = []string{"Idempotency-Key", rand.Text()}
		}
		a := u.Send(strings.Replace(r.Method, "ANY", "GET", 1), path, credential, body, headers...)
		u.succeeded[route] = u.succeeded[route] || a.Status < 300
		if route == "POST /api/v1/api-keys" && a.Status == 201 {
			newKey = a.Object(u.T)["id"].(string)
		}
	}
}

// TestOneAccountHurtsNobody_Long has the default rates. The bounds of storage and memory are scaled down.
func TestOneAccountHurtsNobody_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	const room, rounds, day = 1 << 20, 8, 24 * time.Hour
	e := apitest.StartMetered(t, func(cfg *authapi.Config) {
		cfg.Limit = policy.DefaultLimits()
		monthly := limiter.Rule{Limit: 1000, Window: int64(calendar.Month), Algorithm: limiter.FixedWindow}
		cfg.Limit.Policies = []policy.Policy{apitest.PolicyBy("monthly", monthly, policy.ByOwner)}
		cfg.Auth.MaxAccountBytes, cfg.Auth.AuditRetention = room, 90*day
		cfg.Usage.MaxRows, cfg.Usage.MaxBytes = 400, 32<<10
		apitest.UseLog(t, cfg, func(c *limiter.Config) { c.MaxAllowances, c.MaxQuotas = 512, 600 })
	})
	seller := state.SetOrgTerms{OrganizationID: e.Ada.Org, Seller: new(true)}
	if _, err := e.Cluster.Propose(t.Context(), [16]byte{}, seller); err != nil {
		t.Fatal(err)
	}
	e.Used("early", "key_early", "2026-03-01T10")
	// pass lets the leader do its upkeep after some time, and returns the state's size. Request ids are left out: they last an hour.
	pass := func(d time.Duration) int {
		t.Helper()
		e.Server.Incidents.Flush(t.Context(), true)
		e.Clock.Advance(d)
		for _, err := range []error{e.Server.Usage.Flush(t.Context()), e.Server.Usage.Prune(t.Context()), e.Server.Operator.Maintain(t.Context())} {
			if err != nil {
				t.Fatal(err)
			}
		}
		return e.Cluster.Size(record.Request, record.RequestAge)
	}

	u := &heavyUser{API: e.API, Person: e.Register(), guest: e.Register(), succeeded: map[string]bool{}}
	for range 6 {
		u.keys = append(u.keys, e.KeyWith(u.Token, e.Team(u.Person), nil))
	}
	sizes := []int{pass(2 * time.Minute)}
	for round := range rounds {
		u.callEverything(u.Token, u.keys[round%len(u.keys)])
		for _, key := range u.keys {
			u.callEverything(apitest.SecretOf(key), key)
		}
		customer := e.KeyWith(e.Ada.Token, e.Ada.Org, apitest.Object{"owner": fmt.Sprintf("customer-%02d", round)})
		e.Want(e.Send("GET", "/api/v1/health", apitest.SecretOf(customer), nil), 200, "")
		e.KeyWith(u.guest.Token, u.guest.Org, nil)
		pass(2 * time.Minute)
		for range 60 {
			e.Send("POST", apitest.KeyListPath, u.Token, u.bodies(u.keys[0])["POST /api/v1/api-keys"])
		}
		sizes = append(sizes, pass(2*time.Minute))
	}
	for route := range u.bodies(u.keys[0]) {
		if !u.succeeded[route] {
			t.Errorf("%s has never succeeded", route)
		}
	}
	e.Want(e.Send("POST", apitest.KeyListPath, u.Token, u.bodies(u.keys[0])["POST /api/v1/api-keys"]), 409, "storage_limit")
	if rows := e.Report("?by=owner&since=2026-03-01T00:00:00Z"); len(rows.Gaps) > 0 || len(rows.Data) != rounds+2 {
		t.Errorf("the seller has %d rows of usage and the gaps %+v, want %d rows", len(rows.Data), rows.Gaps, rounds+2)
	}
	if last := sizes[rounds]; last > 2*room || last-sizes[rounds-2] > room/100 {
		t.Errorf("the state's size does not level off: %v", sizes)
	}

	e.Want(e.Send("DELETE", "/api/v1/auth/me", u.Token, apitest.Object{"password": apitest.GoodPassword}), 204, "")
	for _, after := range []struct {
		wait time.Duration
		most int
	}{{8 * day, room / 2}, {400 * day, room / 24}} {
		size := pass(after.wait)
		for range 20 { // each command does a bounded amount of work
			size = pass(time.Minute)
		}
		if sizes = append(sizes, size); size > after.most {
			t.Errorf("%v later the state has %d bytes, want at most %d", after.wait, size, after.most)
		}
	}
	t.Log("bytes after each round, and after the deletion:", sizes)
}

func TestKeysShareOneLimitForCreating(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, func(cfg *authapi.Config) { cfg.Limit.APIKey = apitest.Rule(100) })
	p, other := e.Register(), e.Register()
	for owner, want := range map[string]int{"": 500, "acme": 100} {
		var keys []string
		for range 6 {
			if owner == "" {
				keys = append(keys, apitest.SecretOf(e.KeyWith(p.Token, e.Team(p), nil)))
			} else {
				keys = append(keys, apitest.SecretOf(e.KeyWith(p.Token, p.Org, apitest.Object{"owner": owner})))
			}
		}
		got := slices.IndexFunc(slices.Repeat(keys, 100), func(key string) bool {
			return e.Send("POST", apitest.KeyListPath, key, apitest.Object{}).Status == 429
		})
		if got != want {
			t.Errorf("owner %q: call %d is the first that is refused, want %d", owner, got, want)
		}
	}
	e.KeyWith(p.Token, p.Org, nil)
	e.KeyWith(apitest.SecretOf(e.KeyWith(other.Token, other.Org, nil)), other.Org, nil)
}

func TestFullAccountKeepsItsSessions(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	team := e.Team(p)
	key := e.KeyWith(p.Token, team, nil)
	if _, err := e.Cluster.Propose(t.Context(), [16]byte{}, state.PruneEnded{MaxTenantBytes: 1}); err != nil {
		t.Fatal(err)
	}
	change := apitest.Object{"refresh_token": p.Refresh, "organization_id": team}
	e.Want(e.Send("POST", "/api/v1/auth/refresh", "", change), 409, "storage_limit")
	e.Want(e.Refresh(p.Refresh), 200, "")
	token, _ := e.SpeaksFor(e.LoginFor(p, team), team)
	e.Want(e.Send("DELETE", apitest.PathOf(key), token, nil), 204, "")

	e.Clock.Advance(time.Minute)
	e.Want(e.Send("POST", "/api/v1/auth/refresh", "", change), 401, "refresh_token_reused")
}

func TestFullAccountCanTakeAccessAway(t *testing.T) {
	t.Parallel()
	type object = apitest.Object
	e := apitest.StartAccounts(t, nil)
	p, admin := e.Register(), e.Register()
	team := e.Team(p)
	e.Join(admin, team, "admin")
	key, org := apitest.PathOf(e.KeyWith(p.Token, team, object{"owner": "acme"})), "/api/v1/organizations/"+team
	metadata := object{}
	for i := range 40 {
		metadata[fmt.Sprint("m", i)] = strings.Repeat("x", 500)
	}
	for range 7 {
		e.KeyWith(p.Token, team, object{"metadata": metadata})
	}
	if _, err := e.Cluster.Propose(t.Context(), [16]byte{}, state.PruneEnded{MaxTenantBytes: 128 << 10}); err != nil {
		t.Fatal(err)
	}
	e.Want(e.Send("PATCH", key, p.Token, object{"name": "another"}), 409, "storage_limit")
	for range 2 {
		e.Want(e.Send("POST", key+"/rotate", p.Token, object{}, "Idempotency-Key", "a"), 200, "")
	}
	e.Want(e.Send("PATCH", key, p.Token, object{"scopes": []string{"events:read"}}), 200, "")
	e.Want(e.Send("PATCH", key, p.Token, object{"enabled": false}), 200, "")
	e.Want(e.Send("PATCH", org+"/owners/acme", p.Token, object{"enabled": false}), 200, "")
	e.Want(e.Send("PATCH", org+"/members/"+admin.ID, p.Token, object{"role": "viewer"}), 200, "")
}
