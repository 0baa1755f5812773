package harness

import (
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"testing"

	"sluice/limiter/base/longtest"
)

// Route chooses where the next request goes and checks afterwards where it went.
type Route interface {
	// Base is the URL for the next request.
	Base() string
	// Went is told the answer and fails the test where the request reached the same node as the one before.
	Went(t *testing.T, res Response)
}

// ReferenceFlow is what a user of the reference API does, each request at another node than the one before.
func ReferenceFlow(t *testing.T, route Route) {
	call := func(r Request, status int) Response {
		t.Helper()
		res := Must(t, route.Base(), r, status)
		route.Went(t, res)
		if err := CheckLimitHeaders(res); err != nil {
			t.Errorf("%s %s: %v", r.Method, r.Path, err)
		}
		return res
	}
	// dead waits until a revoked key is refused twice in a row, for as long as that may take.
	dead := func(key string) {
		t.Helper()
		refused := 0
		Eventually(t, HoldsWithin+longtest.Stall, "the old key is dead", func() error {
			res, err := Send(route.Base(), Request{Path: "/api/v1/triggers", Key: key, Address: NewAddress()})
			if err != nil {
				return err
			}
			route.Went(t, res)
			if refused++; res.Status != http.StatusUnauthorized {
				refused = 0
			}
			if refused < 2 {
				return &missingError{"401 twice in a row", []string{res.String()}}
			}
			return nil
		})
	}
	address, username, password := NewAddress(), Unique("flow"), "seven lamps by the tide"

	registered := call(Request{Method: "POST", Path: "/api/v1/auth/register", Address: address,
		Body: map[string]any{"username": username, "email": username + "@example.com", "password": password}}, http.StatusCreated)
	userID, personal := registered.Field(t, "user", "id"), registered.Field(t, "organization", "id")
	if kind := registered.Field(t, "token_type"); !strings.EqualFold(kind, "Bearer") {
		t.Errorf("token_type %q", kind)
	}
	call(Request{Method: "POST", Path: "/api/v1/auth/login", Address: address, Body: map[string]any{"username": username, "password": "wrong" + password}}, http.StatusUnauthorized)
	token := call(Request{Method: "POST", Path: "/api/v1/auth/login", Address: address, Body: map[string]any{"username": username, "password": password}}, http.StatusOK).Field(t, "token")
	me := call(Request{Path: "/api/v1/auth/me", Token: token, Address: address}, http.StatusOK)
	if got := me.Field(t, "user", "id"); got != userID {
		t.Errorf("me is %s, want %s", got, userID)
	}

	// The personal organization and one more.
	team := call(Request{Method: "POST", Path: "/api/v1/organizations", Token: token, Address: address, Body: map[string]any{"name": Unique("team")}}, http.StatusCreated).Field(t, "id")
	organizations := call(Request{Path: "/api/v1/organizations", Token: token, Address: address}, http.StatusOK)
	var list struct {
		Data []struct {
			ID string `json:"id"`
		} `json:"data"`
	}
	if err := json.Unmarshal(organizations.Body, &list); err != nil || len(list.Data) != 2 {
		t.Errorf("organizations: %v, want two", organizations)
	}

	created := call(Request{Method: "POST", Path: "/api/v1/api-keys", Token: token, Address: address,
		Body: map[string]any{"name": "first", "organization_id": team, "scopes": []string{"triggers:read"}}}, http.StatusCreated)
	key, keyID := created.Field(t, "key"), created.Field(t, "id")
	if !strings.HasPrefix(key, "sk_live_") {
		t.Errorf("key %q", key[:min(len(key), 8)])
	}
	// The gateway: the upstream sees who it is, and no credential.
	echoed := call(Request{Path: "/api/v1/triggers/7?x=1", Key: key, Address: address, Header: map[string]string{"X-Auth-User": "forged", "X-Auth-Key": "forged"}}, http.StatusOK)
	var seen struct {
		Method, Path, Query string
		Headers             map[string]string
	}
	if err := json.Unmarshal(echoed.Body, &seen); err != nil {
		t.Fatalf("echo: %v in %v", err, echoed)
	}
	if seen.Method != "GET" || seen.Path != "/api/v1/triggers/7" || seen.Query != "x=1" {
		t.Errorf("the upstream saw %s %s?%s", seen.Method, seen.Path, seen.Query)
	}
	for name, want := range map[string]string{"X-Auth-Method": "api_key", "X-Auth-Key": keyID, "X-Auth-Organization": team, "X-Auth-Scopes": "triggers:read", "X-Auth-User": ""} {
		if got, there := seen.Headers[name]; !there || got != want {
			t.Errorf("the upstream saw %s %q, want %q", name, got, want)
		}
	}
	for _, name := range []string{"X-Api-Key", "Authorization"} {
		if _, there := seen.Headers[name]; there {
			t.Errorf("the upstream saw %s", name)
		}
	}
	call(Request{Method: "POST", Path: "/api/v1/triggers", Key: key, Address: address, Body: map[string]any{}}, http.StatusForbidden)
	call(Request{Path: "/api/v1/events", Key: key, Address: address}, http.StatusForbidden)

	rotated := call(Request{Method: "POST", Path: "/api/v1/api-keys/" + keyID + "/rotate", Token: token, Address: address, Body: map[string]any{}}, http.StatusOK)
	newKey := rotated.Field(t, "key")
	call(Request{Path: "/api/v1/triggers", Key: newKey, Address: address}, http.StatusOK)
	dead(key)
	call(Request{Path: "/api/v1/triggers", Key: key, Address: address}, http.StatusUnauthorized)
	call(Request{Path: "/api/v1/triggers", Key: newKey, Address: address}, http.StatusOK)

	call(Request{Method: "DELETE", Path: "/api/v1/api-keys/" + keyID, Token: token, Address: address}, http.StatusNoContent)
	dead(newKey)
	call(Request{Path: "/api/v1/triggers", Key: newKey, Address: address}, http.StatusUnauthorized)

	// The audit log of the organization has it all, and the personal one the sign-ins.
	events := func(organization string) (events []string) {
		t.Helper()
		res := call(Request{Path: "/api/v1/audit-logs?limit=100&organization_id=" + organization, Token: token, Address: address}, http.StatusOK)
		var page struct {
			Data []struct {
				Event string `json:"event"`
			} `json:"data"`
		}
		if err := json.Unmarshal(res.Body, &page); err != nil {
			t.Fatalf("audit log: %v in %v", err, res)
		}
		for _, e := range page.Data {
			events = append(events, e.Event)
		}
		return events
	}
	// A failed sign-in is written down some seconds later, together with others like it.
	Eventually(t, ReadyWithin/2, "the audit log has every step", func() error {
		if err := holds(events(personal), "user.registered", "organization.created", "session.created", "session.failed"); err != nil {
			return err
		}
		return holds(events(team), "organization.created", "api_key.created", "api_key.rotated", "api_key.revoked")
	})

	// Anonymous requests: ten in a minute, and no eleventh, on whichever node.
	RoomInMinute(t, 5*ReadyWithin/10)
	stranger := NewAddress()
	for range 10 {
		call(Request{Path: "/api/v1/triggers", Address: stranger}, http.StatusOK)
	}
	refused := call(Request{Path: "/api/v1/triggers", Address: stranger}, http.StatusTooManyRequests)
	if code := refused.Field(t, "code"); code != "rate_limit_exceeded" {
		t.Errorf("code %q", code)
	}
	call(Request{Path: "/api/v1/triggers", Address: NewAddress()}, http.StatusOK)
}

func holds(got []string, want ...string) error {
	for _, w := range want {
		if !slices.Contains(got, w) {
			return &missingError{w, got}
		}
	}
	return nil
}

type missingError struct {
	want string
	got  []string
}

func (e *missingError) Error() string { return "no " + e.want + " in " + strings.Join(e.got, ", ") }
