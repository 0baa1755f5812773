package organization_test

import (
	"crypto/sha256"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/account/organization"
	"sluice/authapi/apitest"
	"sluice/authapi/operator"
	"sluice/authapi/policy"
	"sluice/limiter"
	"sluice/raftfsm/state"
)

// newCeilings returns a server whose keys have 5 requests a minute, or 3 on the plan "free", and an owner of org_1.
func newCeilings(t *testing.T, plan string, exempt policy.KeyCeiling) (*apitest.API, apitest.Person) {
	t.Helper()
	e := apitest.StartAccounts(t, func(c *authapi.Config) {
		apitest.UseLog(t, c)
		c.Limit.APIKey, c.Limit.KeyCeiling = apitest.Rule(5), exempt
		c.Limit.Plans = map[string]limiter.Rule{"free": apitest.Rule(3), "fixed": {Limit: 4, Window: 60, Algorithm: limiter.FixedWindow}}
		c.Limit.Policies = apitest.ManyPolicies(policy.MaxCharges - 1) // the ceiling needs room besides these
		for i := range c.Limit.Policies {
			c.Limit.Policies[i].Rule = apitest.Rule(1e6)
		}
	})
	p := e.Register()
	e.PutOrganization("org_1", plan)
	e.Join(p, "org_1", state.RoleOwner)
	return e, p
}

func limitedKey(e *apitest.API, maker string, limit, window int64) (id, secret string) {
	e.T.Helper()
	a := e.Send("POST", "/api/v1/api-keys", maker, object{
		"name": "k", "organization_id": "org_1", "scopes": []string{"*"}, "rate_limit": object{"limit": limit, "window_seconds": window},
	})
	e.Want(a, 201, "")
	return a.Object(e.T)["id"].(string), a.Object(e.T)["key"].(string)
}

func patchLimit(e *apitest.API, p apitest.Person, id string, limit, window int64) {
	e.T.Helper()
	e.Want(e.Send("PATCH", "/api/v1/api-keys/"+id, p.Token, object{"rate_limit": object{"limit": limit, "window_seconds": window}}), 200, "")
}

// wantPass checks how many of 12 requests pass once earlier ones have left the window.
func wantPass(e *apitest.API, what, key string, want int) {
	e.T.Helper()
	e.Clock.Advance(2 * time.Minute)
	got := 0
	for range 12 {
		a := e.Verify("X-API-Key", key)
		if apitest.Left(e.T, a); a.Status == 200 {
			got++
		}
	}
	if got != want {
		e.T.Errorf("%s: %d of 12 requests pass, want %d", what, got, want)
	}
}

func TestKeyCeiling(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		plan, exempt  string
		limit, window int64
		want          int
	}{
		{"free", "", 1e6, 60, 3}, {"free", "", 1e6, 1, 3}, {"free", "", 100, 86_400, 3}, {"free", "", 2, 60, 2}, {"free", "", 2, 30, 2},
		{"fixed", "", 1e6, 60, 4}, {"", "", 1e6, 60, 5}, {"removed", "", 1e6, 1, 5},
		{"", "live", 9, 60, 9}, {"", "test", 9, 60, 5}, {"free", "live", 9, 60, 3}, {"free", "org_1", 9, 60, 9}, {"free", "org_2", 9, 60, 3},
	} {
		e, p := newCeilings(t, tt.plan, policy.KeyCeiling{ExemptEnvironments: []string{tt.exempt}, ExemptOrganizations: []string{tt.exempt}})
		_, key := limitedKey(e, p.Token, tt.limit, tt.window)
		wantPass(e, fmt.Sprintf("%+v", tt), key, tt.want)
		for _, n := range e.Server.Edge.Live().Decisions() {
			if n.Policy == "api_key" && (int(n.Admitted) != tt.want || n.Admitted+n.Refused != 12) {
				t.Errorf("%+v: the metrics count %+v", tt, n)
			}
		}
	}
}

func TestKeyCeiling_LaterChanges(t *testing.T) {
	t.Parallel()
	e, p := newCeilings(t, "", policy.KeyCeiling{})
	id, key := limitedKey(e, p.Token, 4, 60)
	wantPass(e, "below the ceiling", key, 4)
	e.PutOrganization("org_1", "free")
	wantPass(e, "after the plan was lowered", key, 3)
	patchLimit(e, p, id, 3, 61)
	e.Want(e.Verify("X-API-Key", key), 429, "rate_limit_exceeded") // another window is no fresh start

	setLimit := func(limit, window int64) error {
		_, err := e.Server.Operator.SetKeyLimit(t.Context(), operator.Operator{}, id, organization.RateLimitBody{Limit: limit, WindowSeconds: window}, "")
		return err
	}
	if setLimit(9, 0) == nil || setLimit(-1, 60) == nil {
		t.Error("an impossible limit was accepted")
	}
	if err := setLimit(9, 60); err != nil {
		t.Fatal(err)
	}
	_, child := limitedKey(e, key, 9, 60)
	wantPass(e, "raised by an operator", key, 9)
	wantPass(e, "made by a raised key", child, 3)
	patchLimit(e, p, id, 8, 60)
	wantPass(e, "lowered by the customer", key, 8)
	for _, more := range []object{perWindow(8, 1), perWindow(9, 60)} {
		e.Want(e.Send("PATCH", "/api/v1/api-keys/"+id, p.Token, object{"rate_limit": more}), 403, "forbidden")
	}
	wantPass(e, "after the customer asked for more", key, 8)
	patchLimit(e, p, id, 100, 86_400)
	wantPass(e, "with another window", key, 3)
}

func TestKeyCeiling_Imported(t *testing.T) {
	t.Parallel()
	e, _ := newCeilings(t, "free", policy.KeyCeiling{})
	secret, _ := apitest.NewKey()
	e.Import(object{
		"type": "api_key", "name": "k", "organization_id": "org_1", "scopes": []string{"*"}, "sha256": fmt.Sprintf("%x", sha256.Sum256([]byte(secret))),
		"rate_limit": object{"limit": 9, "window_seconds": 60},
	})
	wantPass(e, "an operator's limit", secret, 9)
	for byOperator, want := range map[bool]int{false: 3, true: 9} {
		secret, _ = apitest.NewKey()
		e.Import(object{
			"type": "api_key", "name": "k", "organization_id": "org_1", "key": secret, "created_by": "usr_1",
			"rate_limit": object{"limit": 9, "window_seconds": 60}, "rate_limit_by_operator": byOperator,
		})
		wantPass(e, "from an export", secret, want)
	}
}

func TestKeyCeiling_OldKeysKeepTheirLimit(t *testing.T) {
	t.Parallel()
	e, p := newCeilings(t, "free", policy.KeyCeiling{})
	e.Cluster.SetLevel(2) // the rules of that level cap no key
	limitedKey(e, p.Token, 2, 60)
	id, key := limitedKey(e, p.Token, 9, 60)
	daily, _ := limitedKey(e, p.Token, 100, 86_400)
	e.Cluster.SetLevel(state.Level)
	limitedKey(e, p.Token, 9, 1)
	patchLimit(e, p, id, 9, 60)
	wantPass(e, "from level 2", key, 9)

	var listed []string
	query := url.Values{"above_plan": {"true"}, "limit": {"1"}}
	for range 5 {
		page, err := e.Server.Operator.ListKeys(query.Get)
		if err != nil {
			t.Fatal(err)
		}
		for _, k := range page.Data {
			listed = append(listed, k.ID)
		}
		if page.NextCursor == nil {
			break
		}
		query.Set("cursor", *page.NextCursor)
	}
	if want := []string{id, daily}; !slices.Equal(listed, want) {
		t.Errorf("above the plan: %v, want %v", listed, want)
	}
	e.Want(e.Send("PATCH", "/api/v1/api-keys/"+id, p.Token, object{"rate_limit": perWindow(10, 60)}), 403, "forbidden")
	wantPass(e, "after the customer asked for more", key, 9)
}

func TestCalendar_KeyLimit(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, func(c *authapi.Config) { apitest.UseLog(t, c) })
	p := e.Register()
	e.PutOrganization("org_1", "")
	e.Join(p, "org_1", "owner")
	id, key := limitedKey(e, p.Token, 1, 60)
	limit := object{"limit": 2, "window": "month", "time_zone": "Asia/Tokyo", "anchor_day": 5}
	patch := object{"rate_limit": limit}
	if got := e.Send("PATCH", "/api/v1/api-keys/"+id, p.Token, patch).Object(t)["rate_limit"]; fmt.Sprint(got) != fmt.Sprint(limit) {
		t.Fatalf("got %v, want %v", got, limit)
	}
	for i, days := range []int{31, 29, 31, 30} {
		e.Clock.Advance(time.Date(2040, time.Month(1+i), 4, 15, 0, 0, 0, time.UTC).Sub(e.Clock.Now()))
		wantPass(e, "a new month", key, 2)
		h, want := e.Verify("X-API-Key", key).Header, fmt.Sprint(days*86_400)
		if h.Get("X-RateLimit-Window") != want || !strings.HasPrefix(h.Get("RateLimit-Policy"), `"api_key";q=2;w=`+want+",") {
			t.Errorf("month %d: got %v, want a window of %s", 1+i, h, want)
		}
	}
}
