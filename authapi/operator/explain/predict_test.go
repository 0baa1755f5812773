package explain_test

import (
	"net/http"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/operator/explain"
	"sluice/authapi/traffic/requestlog"
)

func wantPrediction(t *testing.T, e *apitest.API, key object, code string) {
	t.Helper()
	a, err := e.Server.Explain.ForOperator(t.Context(), explain.Question{Subject: key["id"].(string)}, "")
	if err != nil || a.Next == nil || a.Next.Code != code {
		t.Fatalf("got %+v, %v, want the code %q", a.Next, err, code)
	}
}

func TestPrediction_OutlastsTheRecord(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, func(c *authapi.Config) {
		apitest.TrustLoopback(c)
		apitest.AddRoutes(c)
	})
	p := e.Register()
	key := e.CreateKey(p.Token, p.Org, "events:read")
	e.Want(e.Described("POST", "/api/v1/events", "X-API-Key", apitest.SecretOf(key)), 403, "insufficient_scope")
	log, other := e.Server.Edge.RequestLog(), &requestlog.Entry{Status: http.StatusNotFound}
	for range 200_000 {
		log.Add(other)
	}
	if left := log.Find(requestlog.Filter{WithTerms: true}, "", 1).Records; len(left) > 0 {
		t.Fatalf("the log still has %+v", left)
	}
	wantPrediction(t, e, key, "insufficient_scope")
	e.PatchKey(p.Token, key, object{"scopes": []string{"events:write"}})
	wantPrediction(t, e, key, "")
}

func TestPrediction_DoesNotRepeatACorrectedMistake(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, func(c *authapi.Config) {
		apitest.TrustLoopback(c)
		apitest.AddRoutes(c)
	})
	p := e.Register()
	key := e.CreateKey(p.Token, p.Org, "events:read")
	e.Want(e.Described("POST", "/api/v1/events", "X-API-Key", apitest.SecretOf(key)), 403, "insufficient_scope")
	e.Clock.Advance(time.Minute)
	e.Want(e.Described("GET", "/api/v1/events", "X-API-Key", apitest.SecretOf(key)), 200, "")
	e.KeyUsage(key["id"].(string))
	other := &requestlog.Entry{Status: http.StatusOK}
	for range 200_000 {
		e.Server.Edge.RequestLog().Add(other)
	}
	a, err := e.Server.Explain.ForOperator(t.Context(), explain.Question{Subject: key["id"].(string)}, "")
	if err != nil || a.Next != nil || len(a.Refusals) != 1 {
		t.Fatalf("got %+v, %d refusals and %v, want the refusal without a prediction", a.Next, len(a.Refusals), err)
	}
}

func TestPrediction_KnowsOfAReplacedSecret(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	key := e.CreateKey(p.Token, p.Org, "events:read")
	rotated := e.Send("POST", apitest.PathOf(key)+"/rotate", p.Token, object{"grace_period_seconds": 1}).Object(t)
	e.Clock.Advance(time.Minute)
	e.Want(e.Verify("X-API-Key", apitest.SecretOf(key)), 401, "invalid_credential")
	wantPrediction(t, e, key, "invalid_credential")
	e.Clock.Advance(time.Second)
	e.Want(e.Verify("X-API-Key", apitest.SecretOf(rotated)), 200, "")
	wantPrediction(t, e, key, "")
}

func TestPrediction_ADenialStandsForADayOfOtherRequests(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, func(c *authapi.Config) {
		apitest.TrustLoopback(c)
		apitest.AddRoutes(c)
	})
	p := e.Register()
	key := e.CreateKey(p.Token, p.Org, "events:read")
	e.Want(e.Described("POST", "/api/v1/events", "X-API-Key", apitest.SecretOf(key)), 403, "insufficient_scope")
	for _, code := range []string{"insufficient_scope", ""} {
		e.Clock.Advance(13 * time.Hour)
		e.Want(e.Described("GET", "/api/v1/events", "X-API-Key", apitest.SecretOf(key)), 200, "")
		wantPrediction(t, e, key, code)
	}
}

func TestPrediction_ACorrectionOutlastsOtherRequests(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, func(c *authapi.Config) {
		apitest.TrustLoopback(c)
		apitest.AddRoutes(c)
	})
	p := e.Register()
	key := e.KeyWith(p.Token, p.Org, object{"scopes": []string{"events:read"}, "allowed_networks": []string{"192.0.2.0/24"}})
	send := func(path, from string, status int) {
		e.Clock.Advance(time.Second)
		e.Want(e.Described("GET", path, "X-API-Key", apitest.SecretOf(key), "X-Forwarded-For", from), status, "")
	}
	send("/api/v1/events", "203.0.113.1", 403)
	send("/api/v1/events", "192.0.2.1", 200)
	for range explain.MaxRecords {
		send("/api/v1/events/private/a", "192.0.2.1", 200)
	}
	wantPrediction(t, e, key, "")
}
