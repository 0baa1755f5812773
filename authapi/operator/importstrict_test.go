package operator_test

import (
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/limiter"
)

func startSeller(t *testing.T) (*apitest.API, apitest.Person) {
	e := apitest.StartAccounts(t, func(c *authapi.Config) {
		c.Limit.User, c.Limit.Plans = apitest.Rule(100_000), map[string]limiter.Rule{"team": apitest.Rule(500)}
	})
	p := e.Register()
	e.MakeSeller(p.Org)
	return e, p
}

// The expiries are within the API's range, because the manual says that an import takes others too.
func TestImport_TakesWhatTheAPITakes(t *testing.T) {
	t.Parallel()
	e, p := startSeller(t)
	values := []struct {
		field       string
		good, other []any
	}{
		{"name", []any{"web", " web "}, []any{"", "a\nb", 7, strings.Repeat("n", 300)}},
		{"owner", []any{nil, "acme", "a@b.example"}, []any{"", " ", "acme ", "a\tb", 7, strings.Repeat("o", 201)}},
		{"environment", []any{nil, "live", "test"}, []any{"", "Test", false}},
		{"expires_at", []any{nil, "2040-01-02T03:04:05Z", "2040-01-02T03:04:05+01:00"}, []any{"", "never", 0, "2040-01-02"}},
		{"scopes", []any{[]string{"events:read"}, []string{"*"}}, []any{nil, []string{}, []string{""}, "events:read", []string{"events"}}},
		{"enabled", []any{nil, true, false}, []any{"", "false", 0}},
		{"allowed_networks", []any{nil, []string{"10.0.0.0/8"}}, []any{"", []string{}, []string{""}, []string{"10.0.0.1/8"}}},
		{"metadata", []any{nil, object{"a": "b"}}, []any{"", object{"a": 1}, object{"": "b"}}},
		{"rate_limit", []any{nil, object{"limit": 5, "window_seconds": 60}}, []any{"", object{}, object{"limit": -1, "window_seconds": 60}}},
	}
	random, stored := rand.New(rand.NewPCG(16, 0)), 0
	for i := range 400 {
		fields := object{"organization_id": p.Org}
		for _, v := range values {
			from := v.good
			if random.IntN(2*len(values)) == 0 {
				from = v.other
			}
			if value := from[random.IntN(len(from))]; value != nil {
				fields[v.field] = value
			}
		}
		made := e.Send("POST", apitest.KeyListPath, p.Token, fields)
		secret := fmt.Sprintf("imported_%032d", i)
		fields["type"], fields["key"] = "api_key", secret
		report := importText(e, apitest.Encode(fields))
		if (made.Status == 201) != (report.Keys == 1) {
			t.Fatalf("%s: the API says %d %s, and the import %+v", apitest.Encode(fields), made.Status, made.Body, report.Errors)
		}
		if report.Keys == 0 {
			continue
		}
		stored++
		key, _ := e.Cluster.KeyByHash(sha256.Sum256([]byte(secret)))
		got, want := e.Send("GET", apitest.KeyListPath+"/"+key.ID, p.Token, nil).Object(t), made.Object(t)
		for _, v := range values {
			if apitest.Encode(got[v.field]) != apitest.Encode(want[v.field]) {
				t.Errorf("%s: the import has stored %v, and the API %v", v.field, got[v.field], want[v.field])
			}
		}
	}
	if stored < 100 || stored > 300 {
		t.Errorf("%d of 400 keys were stored, so one side is hardly tested", stored)
	}
}

func TestImport_RefusesPlaceholders(t *testing.T) {
	t.Parallel()
	e, p := startSeller(t)
	for _, secret := range []string{"null", "undefined", "None", "NULL", `\N`, "<nil>", "[REDACTED]", "[object Object]", "********", "xxxxxxxxxxxx", "0"} {
		plain := keyLine("", "organization_id", p.Org, "key", secret)
		delete(plain, "sha256")
		if r := importText(e, apitest.Encode(plain), apitest.Encode(keyLine(secret, "organization_id", p.Org))); r.Failed != 2 {
			t.Errorf("%s: got %+v, want both lines refused", secret, r)
		}
	}
	// A placeholder that an earlier version has imported can still be revoked.
	e.Cluster.PutKey(importedKey(p.Org, "null"))
	if r := importText(e, apitest.Encode(keyLine("null", "organization_id", p.Org, "revoked_at", "2020-01-01T00:00:00Z"))); r.Updated != 1 {
		t.Errorf("got %+v, want the key revoked", r)
	}
}

func TestImport_AFarExpiryCanBeReadAndSentBack(t *testing.T) {
	t.Parallel()
	e, p := startSeller(t)
	const last = "9999-12-31T23:59:59Z"
	for _, expiry := range []string{last, "9999-12-31T23:59:59-05:00", "9999-12-31 23:59:59.999999+00"} {
		importText(e, apitest.Encode(keyLine(expiry, "organization_id", p.Org, "expires_at", expiry)))
		key, _ := e.Cluster.KeyByHash(sha256.Sum256([]byte(expiry)))
		apitest.WantFields(t, e.PatchKey(p.Token, object{"id": key.ID}, object{"name": "new", "expires_at": last}), object{"name": "new", "expires_at": last})
	}
}

func TestImport_AddsNoKeyOfARefusedOwner(t *testing.T) {
	t.Parallel()
	e, p := startSeller(t)
	owner := func(name string, fields object) string {
		fields["type"], fields["organization_id"], fields["owner"] = "owner", p.Org, name
		return apitest.Encode(fields)
	}
	key := func(secret, owner string, more ...string) string {
		return apitest.Encode(keyLine(secret, append(more, "organization_id", p.Org, "owner", owner)...))
	}
	importText(e, owner("old", object{}), key("old-1", "old"))
	r := importText(e,
		key("before", "acme"), owner("acme", object{"plan": "Team", "enabled": false}), key("after", "acme"),
		owner("globex", object{"plan": "team", "spent": "much"}), key("typed", "globex"),
		owner("old", object{"plan": "Team", "enabled": false}), key("old-1", "old", "expires_at", "2040-01-01T00:00:00Z"), key("old-2", "old"),
		owner("hooli", object{"plan": "team"}), key("fine", "hooli"))
	if r.Keys != 1 || r.Failed != 7 || r.Updated != 1 {
		t.Errorf("got %+v, want one key added, one shortened, and seven lines refused", r)
	}
	apitest.WantFields(t, e.Send("GET", "/api/v1/organizations/"+p.Org+"/owners/old", p.Token, nil).Object(t), object{"enabled": false})
}
