package rules_test

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"

	"sluice/raftfsm/fsmtest"
	"sluice/raftfsm/state"
)

func TestCreateKey_Rules(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	f.Register("ada")
	f.Register("bob")
	f.CreateKey("key_root", "ada", "*")
	f.CreateKey("key_weak", "ada", "api-keys:manage", "events:*")
	f.CreateKey("key_blind", "ada", "events:*")
	f.CreateKey("key_bob", "bob", "*")
	expiring := fsmtest.NewKey("key_old", "org_ada", f.Now, "*")
	expiring.ExpiresAt = f.Now + 5
	f.Must(state.CreateKey{Key: expiring, Actor: fsmtest.Owner("ada")})
	f.CreateKey("key_dead", "ada", "*")
	f.Must(state.RevokeKey{KeyID: "key_dead", Actor: fsmtest.Owner("ada"), At: f.Now})
	f.Now += 10

	n := 0
	try := func(actor state.Actor, want string, change func(*state.APIKey)) {
		t.Helper()
		n++
		key := fsmtest.NewKey(fmt.Sprint("key_try_", n), "org_ada", f.Now, "events:read")
		if change != nil {
			change(&key)
		}
		if result := f.Do(state.CreateKey{Key: key, Actor: actor}); result.Refused != want {
			t.Errorf("actor %+v, key %+v: got %q, want %q", actor, key, result.Refused, want)
		}
	}
	try(fsmtest.Owner("ada"), "", nil)
	try(fsmtest.Owner("bob"), state.CodeForbidden, nil)
	try(fsmtest.Owner("nobody"), state.CodeForbidden, nil)
	try(state.Actor{UserID: "usr_ada", Roles: []string{state.RoleViewer}}, state.CodeForbidden, nil)
	try(state.Actor{UserID: "usr_ada"}, state.CodeForbidden, nil)
	try(state.Actor{}, state.CodeForbidden, nil)
	try(state.Actor{UserID: "usr_ada", KeyID: "key_root", Roles: []string{state.RoleOwner}, Scopes: []string{"api-keys:manage"}}, state.CodeForbidden, nil)
	try(fsmtest.KeyActor("key_root"), "", nil)
	try(fsmtest.KeyActor("key_root"), "", func(k *state.APIKey) { k.Scopes = []string{"*"} })
	try(fsmtest.KeyActor("key_weak"), "", func(k *state.APIKey) { k.Scopes = []string{"events:*", "events:read", "api-keys:manage"} })
	try(fsmtest.KeyActor("key_weak"), state.CodeForbidden, func(k *state.APIKey) { k.Scopes = []string{"*"} })
	try(fsmtest.KeyActor("key_weak"), state.CodeForbidden, func(k *state.APIKey) { k.Scopes = []string{"events:read", "triggers:read"} })
	try(fsmtest.KeyActor("key_blind"), state.CodeForbidden, nil)
	try(state.Actor{KeyID: "key_blind"}, state.CodeForbidden, nil)
	try(fsmtest.KeyActor("key_bob"), state.CodeForbidden, nil)
	try(fsmtest.KeyActor("key_old"), state.CodeForbidden, nil)
	try(fsmtest.KeyActor("key_dead"), state.CodeForbidden, nil)
	try(fsmtest.KeyActor("key_none"), state.CodeForbidden, nil)
	try(fsmtest.Owner("ada"), state.CodeNotFound, func(k *state.APIKey) { k.OrganizationID = "org_none" })
	try(fsmtest.Owner("ada"), state.CodeConflict, func(k *state.APIKey) { k.ID = "key_root" })
	try(fsmtest.Owner("ada"), state.CodeConflict, func(k *state.APIKey) { k.Hash = fsmtest.Hash("secret key_root") })
	try(fsmtest.Owner("ada"), state.CodeConflict, func(k *state.APIKey) { k.Hash = fsmtest.Hash("secret key_dead") })
	try(fsmtest.Owner("ada"), state.CodeInvalid, func(k *state.APIKey) { k.Hash = []byte("short") })
	try(fsmtest.Owner("ada"), state.CodeInvalid, func(k *state.APIKey) { k.ID = "" })
	try(fsmtest.Owner("ada"), state.CodeInvalid, func(k *state.APIKey) { k.Scopes = []string{""} })
}

func TestUpdateKey(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	f.Register("ada")
	f.CreateKey("key_1", "ada", "events:*", "triggers:read")
	f.CreateKey("key_weak", "ada", "api-keys:manage", "events:*")
	name, scopes, expires := "renamed", []string{"events:read"}, f.Now+1000
	f.Raises(false, func() { f.Must(state.UpdateKey{KeyID: "key_1", Actor: fsmtest.Owner("ada"), Name: &name}) })
	f.Raises(true, func() { f.Must(state.UpdateKey{KeyID: "key_1", Actor: fsmtest.Owner("ada"), Scopes: &scopes}) })
	f.Raises(true, func() { f.Must(state.UpdateKey{KeyID: "key_1", Actor: fsmtest.Owner("ada"), ExpiresAt: &expires}) })
	f.Raises(true, func() {
		f.Must(state.UpdateKey{KeyID: "key_1", Actor: fsmtest.Owner("ada"), SetRateLimit: true, RateLimit: 5, RateWindow: 60})
	})
	key := fsmtest.Get[*state.APIKey](t)(f.View.Key("key_1"))
	if key.Name != name || !slices.Equal(key.Scopes, scopes) || key.ExpiresAt != expires || key.RateLimit != 5 || key.RateWindow != 60 {
		t.Errorf("updated: %+v", key)
	}
	wide := []string{"events:*", "limits:check"}
	f.Refused(state.CodeForbidden, state.UpdateKey{KeyID: "key_1", Actor: fsmtest.KeyActor("key_weak"), Scopes: &wide})
	f.Must(state.UpdateKey{KeyID: "key_1", Actor: fsmtest.KeyActor("key_weak"), Scopes: &scopes})
	// A stronger key is not weakened, renamed or kept alive by a weaker one either: it may have been as weak when the
	// change was proposed, and have got its scopes before this entry.
	f.Must(state.UpdateKey{KeyID: "key_1", Actor: fsmtest.Owner("ada"), Scopes: &wide})
	for _, change := range []state.UpdateKey{{Scopes: &scopes}, {Name: &name}, {ExpiresAt: &expires}, {SetRateLimit: true}} {
		change.KeyID, change.Actor = "key_1", fsmtest.KeyActor("key_weak")
		f.Refused(state.CodeForbidden, change)
	}
	f.Refused(state.CodeForbidden, state.UpdateKey{KeyID: "key_1", Actor: fsmtest.Owner("nobody"), Name: &name})
	f.Refused(state.CodeNotFound, state.UpdateKey{KeyID: "key_none", Actor: fsmtest.Owner("ada"), Name: &name})
	f.Must(state.RevokeKey{KeyID: "key_1", Actor: fsmtest.Owner("ada"), At: f.Now})
	f.Refused(state.CodeNotFound, state.UpdateKey{KeyID: "key_1", Actor: fsmtest.Owner("ada"), Name: &name})
}

func TestRotateKey(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	f.Register("ada")
	f.CreateKey("key_1", "ada", "events:*")
	f.CreateKey("key_weak", "ada", "api-keys:manage")
	rotate := func(from, to string, until int64) state.RotateKey {
		return state.RotateKey{KeyID: "key_1", Actor: fsmtest.Owner("ada"), OldHash: fsmtest.Hash(from), NewHash: fsmtest.Hash(to), NewPrefix: "sk_live_" + to, At: f.Now, PreviousUntil: until}
	}
	f.Raises(true, func() { f.Must(rotate("secret key_1", "two", f.Now+1000)) })
	for _, secret := range []string{"secret key_1", "two"} {
		key := fsmtest.Get[*state.APIKey](t)(f.View.KeyByHash(fsmtest.Hash32(secret)))
		if key == nil || key.ID != "key_1" || key.PreviousUntil == 0 || key.Prefix != "sk_live_two" {
			t.Errorf("by %s: %+v", secret, key)
		}
	}
	f.Refused(state.CodeConflict, rotate("secret key_1", "three", 0))
	f.Refused(state.CodeConflict, rotate("two", "secret key_weak", 0))
	f.Must(rotate("two", "three", 0))
	if key := fsmtest.Get[*state.APIKey](t)(f.View.KeyByHash(fsmtest.Hash32("secret key_1"))); key != nil {
		t.Errorf("a secret older than the previous one finds %+v", key)
	}
	if key := fsmtest.Get[*state.APIKey](t)(f.View.KeyByHash(fsmtest.Hash32("two"))); key == nil || key.PreviousUntil != 0 {
		t.Errorf("by the previous secret: %+v", key)
	}
	// Rotating hands out the secret, so a key can't rotate a stronger one.
	stronger := rotate("three", "four", 0)
	stronger.Actor = fsmtest.KeyActor("key_weak")
	f.Refused(state.CodeForbidden, stronger)
	self := state.RotateKey{KeyID: "key_weak", Actor: fsmtest.KeyActor("key_weak"), OldHash: fsmtest.Hash("secret key_weak"), NewHash: fsmtest.Hash("weak two"), At: f.Now}
	f.Must(self)
	self.KeyID = "key_none"
	f.Refused(state.CodeNotFound, self)

	again := rotate("three", "four", 0)
	again.Idempotency = fsmtest.Idempotency("rotate", "x", f.Now)
	f.Must(again)
	if result := f.Must(again); result.Replay == nil {
		t.Error("no replay of a rotation")
	}
}

func TestRevokeKey_IsAPositiveRecord(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	f.Register("ada")
	f.Register("bob")
	f.CreateKey("key_1", "ada", "*")
	f.Must(state.RotateKey{KeyID: "key_1", Actor: fsmtest.Owner("ada"), OldHash: fsmtest.Hash("secret key_1"), NewHash: fsmtest.Hash("two"), At: f.Now, PreviousUntil: f.Now + 1_000_000})
	f.Refused(state.CodeForbidden, state.RevokeKey{KeyID: "key_1", Actor: fsmtest.Owner("bob"), At: f.Now})
	f.Raises(true, func() { f.Must(state.RevokeKey{KeyID: "key_1", Actor: fsmtest.Owner("ada"), At: f.Now}) })
	for _, secret := range []string{"secret key_1", "two"} {
		if key := fsmtest.Get[*state.APIKey](t)(f.View.KeyByHash(fsmtest.Hash32(secret))); key == nil || key.RevokedAt == 0 {
			t.Errorf("by %s: %+v, want the revoked key", secret, key)
		}
	}
	f.Refused(state.CodeNotFound, state.RevokeKey{KeyID: "key_1", Actor: fsmtest.Owner("ada"), At: f.Now})
	f.Refused(state.CodeNotFound, state.RotateKey{KeyID: "key_1", Actor: fsmtest.Owner("ada"), OldHash: fsmtest.Hash("two"), NewHash: fsmtest.Hash("three"), At: f.Now})
}

func TestRevokeKeyBySecret(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	f.Register("ada")
	f.CreateKey("key_1", "ada", "*")
	f.Must(state.RotateKey{KeyID: "key_1", Actor: fsmtest.Owner("ada"), OldHash: fsmtest.Hash("secret key_1"), NewHash: fsmtest.Hash("two"), At: f.Now, PreviousUntil: f.Now + 1000})
	revoke := func(secret string, previous bool, at int64) state.RevokeKeyBySecret {
		return state.RevokeKeyBySecret{Hash: fsmtest.Hash(secret), At: at, Previous: previous,
			Audit: []state.AuditEvent{fsmtest.Event("rev_"+secret+fmt.Sprint(f.Now), "org_ada", "token.revoked", at)}}
	}
	f.Refused(state.CodeNotFound, revoke("nothing", false, f.Now))
	f.Refused(state.CodeInvalid, state.RevokeKeyBySecret{Hash: []byte("short"), At: f.Now})
	// Which of the two secrets it is has changed since the proposer looked.
	f.Refused(state.CodeConflict, revoke("secret key_1", false, f.Now))
	f.Refused(state.CodeConflict, revoke("two", true, f.Now))
	// A secret whose grace is over ends nothing, and one within it ends itself only.
	f.Refused(state.CodeNotFound, revoke("secret key_1", true, f.Now+10_000))
	f.Raises(true, func() { f.Must(revoke("secret key_1", true, f.Now)) })
	key := fsmtest.Get[*state.APIKey](t)(f.View.KeyByHash(fsmtest.Hash32("secret key_1")))
	if key == nil || key.PreviousUntil != 0 || key.RevokedAt != 0 {
		t.Errorf("after the previous secret was revoked: %+v", key)
	}
	f.Refused(state.CodeNotFound, revoke("secret key_1", true, f.Now))
	f.Raises(true, func() { f.Must(revoke("two", false, f.Now)) })
	if key := fsmtest.Get[*state.APIKey](t)(f.View.KeyByHash(fsmtest.Hash32("two"))); key == nil || key.RevokedAt == 0 {
		t.Errorf("after the secret was revoked: %+v", key)
	}
	if keys := fsmtest.Get[[]state.APIKey](t)(f.View.Keys("org_ada", "", 10)); len(keys) != 0 {
		t.Errorf("a revoked key is listed: %+v", keys)
	}
	f.Refused(state.CodeNotFound, revoke("two", false, f.Now))
	if events, _ := f.Audit(state.AuditFilter{OrganizationID: "org_ada", Event: "token.revoked"}, "", 10); len(events) != 2 {
		t.Errorf("%d events, want 2", len(events))
	}
	expiring := fsmtest.NewKey("key_2", "org_ada", f.Now, "*")
	expiring.ExpiresAt = f.Now + 5
	f.Must(state.CreateKey{Key: expiring, Actor: fsmtest.Owner("ada")})
	f.Refused(state.CodeNotFound, revoke("secret key_2", false, expiring.ExpiresAt))
}

func TestRecordKeyUse(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	f.Register("ada")
	f.CreateKey("key_1", "ada", "*")
	f.CreateKey("key_2", "ada", "*")
	f.Must(state.TouchKeys{Keys: []state.KeyUse{{KeyID: "key_1", At: 500}}})
	record := func(uses ...state.KeyUses) int { return f.Must(state.RecordKeyUse{Keys: uses}).Count }
	f.Raises(false, func() {
		if n := record(state.KeyUses{KeyID: "key_1", At: 400, IP: "192.0.2.1", Count: 3}, state.KeyUses{KeyID: "key_none", At: 1, Count: 1}, state.KeyUses{At: 1}); n != 1 {
			t.Errorf("%d keys known, want 1", n)
		}
	})
	usage := func(id string) state.KeyUsage { return fsmtest.Get[[]state.KeyUsage](t)(f.View.KeyUsage(id))[0] }
	// An older use moves neither time nor address back, and its number counts.
	if got, want := usage("key_1"), (state.KeyUsage{LastAt: 500, Count: 3, RecordedAt: f.Now}); got != want {
		t.Errorf("usage %+v, want %+v", got, want)
	}
	record(state.KeyUses{KeyID: "key_1", At: 600, IP: "192.0.2.2", Count: 4}, state.KeyUses{KeyID: "key_2", At: 7, IP: strings.Repeat("9", 100), Count: -5})
	if got, want := usage("key_1"), (state.KeyUsage{LastAt: 600, LastIP: "192.0.2.2", Count: 7, RecordedAt: f.Now}); got != want {
		t.Errorf("usage %+v, want %+v", got, want)
	}
	if got := usage("key_2"); got.Count != 0 || len(got.LastIP) != 64 {
		t.Errorf("usage %+v, want no count and the address cut", got)
	}
	record(state.KeyUses{KeyID: "key_1", Count: math.MaxInt64})
	if got := usage("key_1"); got.Count != math.MaxInt64 || got.LastAt != 600 {
		t.Errorf("usage %+v, want the greatest count", got)
	}
	record(state.KeyUses{KeyID: "key_1", At: 700})
	key := fsmtest.Get[*state.APIKey](t)(f.View.Key("key_1"))
	if listed := fsmtest.Get[[]state.APIKey](t)(f.View.Keys("org_ada", "", 1)); key.LastUsedAt != 700 || listed[0].LastUsedAt != 700 || usage("key_1").LastAt != 700 {
		t.Errorf("last use %d, %d, %d, want 700", key.LastUsedAt, listed[0].LastUsedAt, usage("key_1").LastAt)
	}
	if got := usage("key_none"); got != (state.KeyUsage{}) {
		t.Errorf("usage of no key: %+v", got)
	}
}

func TestTouchKeys(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	f.Register("ada")
	f.CreateKey("key_1", "ada", "*")
	f.Raises(false, func() {
		f.Must(state.TouchKeys{Keys: []state.KeyUse{{KeyID: "key_1", At: 500}, {KeyID: "key_none", At: 500}, {KeyID: "", At: 1}}})
	})
	f.Must(state.TouchKeys{Keys: []state.KeyUse{{KeyID: "key_1", At: 400}}})
	key := fsmtest.Get[*state.APIKey](t)(f.View.Key("key_1"))
	listed := fsmtest.Get[[]state.APIKey](t)(f.View.Keys("org_ada", "", 1))
	if key.LastUsedAt != 500 || listed[0].LastUsedAt != 500 {
		t.Errorf("last use %d, %d, want 500", key.LastUsedAt, listed[0].LastUsedAt)
	}
	// A change of the key keeps it.
	name := "x"
	f.Must(state.UpdateKey{KeyID: "key_1", Actor: fsmtest.Owner("ada"), Name: &name})
	if key := fsmtest.Get[*state.APIKey](t)(f.View.Key("key_1")); key.LastUsedAt != 500 {
		t.Errorf("after an update: %d", key.LastUsedAt)
	}
}
