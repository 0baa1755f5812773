package operator_test

import (
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/credential"
	"sluice/authapi/operator"
)

// A clock that nobody confirms removes nothing, makes no key, and leaves no key behind that signs nothing for long.
func TestMaintain_WithAWrongClock(t *testing.T) {
	t.Parallel()
	var wrong atomic.Bool
	e := apitest.StartAccounts(t, func(cfg *authapi.Config) {
		cfg.Auth.SigningRotation = 24 * time.Hour
		cfg.ClockConfirmed = func() bool { return !wrong.Load() }
	})
	p := e.Register()
	maintain := func() {
		t.Helper()
		if err := e.Server.Operator.Maintain(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	before, prunes := e.Cluster.Index(), len(e.Cluster.Prunes())
	wrong.Store(true)
	e.Clock.Advance(100 * 24 * time.Hour)
	maintain()
	if e.Cluster.Index() != before {
		t.Errorf("maintenance by a wrong clock made %d log entries, %d of them prunes", e.Cluster.Index()-before, len(e.Cluster.Prunes())-prunes)
	}
	// An operator rotates just then.
	if _, err := e.Server.Operator.RotateSigningKey(t.Context(), operator.Operator{}); err != nil {
		t.Fatal(err)
	}
	e.Clock.Advance(-100 * 24 * time.Hour)
	wrong.Store(false)
	e.Want(e.Send("GET", "/api/v1/auth/me", p.Token, nil), 200, "")
	old, _ := e.Cluster.SigningKeys()
	maintain()
	keys, _ := e.Cluster.SigningKeys()
	if len(keys) != 2 || keys[1].ID == old[1].ID || keys[1].SignsFrom > e.Clock.Now().Add(operator.KeyLead).UnixMilli() {
		t.Errorf("a key that signs in 100 days was not replaced: %+v", keys)
	}
	// Nor does it stand in an operator's way.
	if _, err := e.Server.Operator.RotateSigningKey(t.Context(), operator.Operator{}); err != nil {
		t.Errorf("RotateSigningKey: %v", err)
	}
	e.Login(p)
	e.Clock.Advance(operator.KeyLead + time.Second)
	e.Login(p)
	e.Want(e.Send("GET", "/api/v1/auth/me", p.Token, nil), 200, "")
}

// TestMaintain_NewDefaultAlgorithm takes a cluster of an older version, which signs with HS256, through an upgrade.
func TestMaintain_NewDefaultAlgorithm(t *testing.T) {
	t.Parallel()
	var sealer credential.Sealer
	e := apitest.StartAccounts(t, func(cfg *authapi.Config) { sealer, cfg.PublicURL = cfg.Sealer, apitest.PublicURL })
	hs, err := credential.GenerateSigningKey(sealer, "HS256", e.Clock.Now(), e.Clock.Now())
	if err != nil {
		t.Fatal(err)
	}
	e.Cluster.SetSigningKeys(hs)
	p := e.Register()
	algorithms := func() (list []string) {
		t.Helper()
		if err := e.Server.Operator.Maintain(t.Context()); err != nil {
			t.Fatal(err)
		}
		keys, _ := e.Cluster.SigningKeys()
		for _, k := range keys {
			list = append(list, k.Algorithm)
		}
		return list
	}
	rotate := func() {
		t.Helper()
		if _, err := e.Server.Operator.RotateSigningKey(t.Context(), operator.Operator{}); err != nil {
			t.Fatal(err)
		}
		e.Clock.Advance(operator.KeyLead)
	}
	if got := algorithms(); !slices.Equal(got, []string{"HS256"}) {
		t.Errorf("the new default rotates at once: %q", got)
	}
	rotate()
	if got := algorithms(); !slices.Equal(got, []string{"HS256", "ES256"}) {
		t.Errorf("after a rotation the keys are %q", got)
	}
	for _, token := range []string{p.Token, e.Login(p)["token"].(string)} {
		e.Want(e.Send("GET", "/api/v1/auth/me", token, nil), 200, "")
	}
	if keys := e.Do("GET", "/.well-known/jwks.json", "").Object(t)["keys"].([]any); len(keys) != 2 || keys[0].(object)["alg"] != "ES256" {
		t.Errorf("public keys: %v", keys)
	}
	if m := e.Do("GET", "/.well-known/oauth-authorization-server", "").Object(t); apitest.Encode(m["access_token_signing_alg_values_supported"]) != `["ES256","HS256"]` {
		t.Errorf("metadata: %s", apitest.Encode(m))
	}
}

// A node without peers confirms its clock only after five minutes.
func TestMaintain_AppliesTheRoomBeforeTheClockIsConfirmed(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, func(cfg *authapi.Config) {
		cfg.Auth.MaxAccountBytes, cfg.ClockConfirmed = 1, func() bool { return false }
	})
	p := e.Register()
	e.Want(e.PostKey(p.Token, p.Org, nil), 409, "storage_limit")
}
