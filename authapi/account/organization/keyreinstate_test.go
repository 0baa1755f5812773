package organization_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"sluice/authapi/account"
	"sluice/authapi/apitest"
	"sluice/authapi/apitest/authtest"
	"sluice/authapi/operator"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

const undoPeriod = state.UndoMillis * time.Millisecond

func revokeOne(e *apitest.API, key object) operator.Key {
	e.T.Helper()
	revoked, err := e.Server.Operator.RevokeKey(e.T.Context(), apitest.Operator, key["id"].(string), "")
	if err != nil {
		e.T.Fatal(err)
	}
	return revoked
}

// revokeAll returns the time that undoes it.
func revokeAll(e *apitest.API, org string) (since string) {
	e.T.Helper()
	done, err := e.Server.Operator.RevokeKeys(e.T.Context(), apitest.Operator, org, "")
	if err != nil {
		e.T.Fatal(err)
	}
	return done.UndoSince
}

// reinstate returns the text of the refusal, or "".
func reinstate(e *apitest.API, key object) (refusal string) {
	e.T.Helper()
	_, err := e.Server.Operator.ReinstateKey(e.T.Context(), apitest.Operator, key["id"].(string), "")
	if p, ok := errors.AsType[*web.Problem](err); ok && p.Status == 409 {
		return p.Detail
	}
	if err != nil {
		e.T.Fatal(err)
	}
	return ""
}

func mustReinstate(e *apitest.API, key object) {
	e.T.Helper()
	if refusal := reinstate(e, key); refusal != "" {
		e.T.Fatal(refusal)
	}
}

func wantFinal(e *apitest.API, key object, reason string) {
	e.T.Helper()
	if refusal := reinstate(e, key); !strings.Contains(refusal, reason) {
		e.T.Errorf("reinstating is refused with %q, want %q", refusal, reason)
	}
	e.WantKeys("a key that is final", 401, key)
}

func reinstateAll(e *apitest.API, org, since string) operator.ReinstatedKeys {
	e.T.Helper()
	done, err := e.Server.Operator.ReinstateKeys(e.T.Context(), apitest.Operator, org, since, "")
	if err != nil {
		e.T.Fatal(err)
	}
	return done
}

// reinstateEachRun undoes every revocation of all keys that the organization has had.
func reinstateEachRun(e *apitest.API, org string) {
	e.T.Helper()
	runs, err := e.Cluster.RevocationRuns(org)
	if err != nil {
		e.T.Fatal(err)
	}
	for _, run := range runs {
		reinstateAll(e, org, time.UnixMilli(run.Start).Format(time.RFC3339Nano))
	}
}

func propose(e *apitest.API, cmd state.Command) state.Result {
	e.T.Helper()
	result, err := e.Cluster.Propose(e.T.Context(), [16]byte{}, cmd)
	if err != nil || result.Refused != "" {
		e.T.Fatalf("%T: %+v, %v", cmd, result, err)
	}
	return result
}

func recoverAccount(e *apitest.API, p apitest.Person) {
	e.T.Helper()
	if _, err := e.Server.Operator.ResetPassword(e.T.Context(), apitest.Operator, p.Name, account.Cleanup{APIKeys: true}); err != nil {
		e.T.Fatal(err)
	}
}

func TestReinstate_BringsBackAKeyAndThoseBelowIt(t *testing.T) {
	t.Parallel()
	for _, query := range []string{"", "?keep_children=false", "?keep_children=true"} {
		e := apitest.StartAccounts(t, nil)
		p := e.Register()
		f := e.Family(p)
		customer := e.KeyWith(apitest.SecretOf(f.Key), p.Org, object{"owner": "acme", "metadata": object{"seats": "5"}})
		before := e.Send("GET", apitest.PathOf(f.Key), p.Token, nil).Object(t)
		e.Want(e.Send("DELETE", apitest.PathOf(f.Key)+query, p.Token, nil), 204, "")
		e.WantKeys("revoked", 401, f.Key)
		if query != "?keep_children=true" {
			wantFinal(e, f.Child, "revoked with the key")
		}

		mustReinstate(e, f.Key)
		apitest.WantFields(t, e.Send("GET", apitest.PathOf(f.Key), p.Token, nil).Object(t), before)
		e.WantKeys("reinstated", 200, f.Key, f.Child, f.Grandchild, customer)
		wantCounted(e, p.Org, 4)
		if refusal := reinstate(e, f.Key); !strings.Contains(refusal, "not revoked") {
			t.Errorf("a second call is refused with %q, want that the key is not revoked", refusal)
		}
		if n := len(e.Events(p.Token, "?event=api_key.reinstated")); n != 1 {
			t.Errorf("%d events api_key.reinstated, want 1", n)
		}
	}
}

// Each of these ends a key for good, whether it comes before the operator's mistake or after it.
func TestReinstate_WhatNeverReturns(t *testing.T) {
	t.Parallel()
	type world struct {
		*apitest.API
		maker, owner apitest.Person
		org          string
		key          object
	}
	for name, tt := range map[string]struct {
		end            func(w world)
		reason, detail string
	}{
		"leak":     {func(w world) { reportLeak(w.API, w.key) }, "leaked", "reported as leaked"},
		"holder":   {func(w world) { w.Want(w.Revoke("", apitest.SecretOf(w.key)), 200, "") }, "leaked", "/oauth2/revoke"},
		"recovery": {func(w world) { recoverAccount(w.API, w.maker) }, "recovery", "recovered the account"},
		"expiry":   {func(w world) { w.Clock.Advance(2 * time.Minute) }, "expired", "expired"},
		"owner": {func(w world) {
			propose(w.API, state.DeleteOwner{OrganizationID: w.org, Owner: "acme", Actor: state.Actor{Operator: true}})
		}, "owner_deleted", "owner was deleted"},
	} {
		for _, mistakeFirst := range []bool{true, false} {
			t.Run(fmt.Sprint(name, " ", mistakeFirst), func(t *testing.T) {
				t.Parallel()
				w := world{API: apitest.StartAccounts(t, nil)}
				w.maker, w.owner = w.Register(), w.Register()
				w.org = w.Team(w.owner)
				w.Join(w.maker, w.org, state.RoleAdmin)
				w.key = w.KeyWith(w.maker.Token, w.org, object{"owner": "acme", "expires_at": w.Clock.Now().Add(time.Minute)})
				since := w.Clock.Now().Format(time.RFC3339)
				if mistakeFirst {
					revokeAll(w.API, w.org)
					tt.end(w)
				} else {
					tt.end(w)
					revokeAll(w.API, w.org)
				}
				done := reinstateAll(w.API, w.org, since)
				if done.Reinstated != 0 || done.Left != 1 || done.LeftKeys[0].Reason != tt.reason {
					t.Errorf("the result is %+v, want one key that is left as %s", done, tt.reason)
				}
				wantFinal(w.API, w.key, tt.detail)
			})
		}
	}
}

func TestReinstate_NotAfterTheDeletionOfTheUser(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	key := e.KeyWith(p.Token, p.Org, nil)
	since := revokeAll(e, p.Org)
	propose(e, state.DeleteUser{UserID: p.ID, Operator: true, At: e.Clock.Now().UnixMilli()})
	wantFinal(e, key, "organization was deleted")
	if _, err := e.Server.Operator.ReinstateKeys(t.Context(), apitest.Operator, p.Org, since, ""); err == nil {
		t.Error("reinstating the keys of a deleted organization is accepted")
	}
}

func TestReinstate_AnEarlierSecretMakesAKeyFinal(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	stolen := e.KeyWith(p.Token, p.Org, nil)
	thiefs := rotated(e, apitest.SecretOf(stolen), stolen, 0)
	revokeOne(e, stolen)
	reportLeak(e, stolen)
	wantFinal(e, thiefs, "reported as leaked")
	changes := e.Cluster.Changes()
	reportLeak(e, stolen)
	reportLeak(e, thiefs)
	if n := e.Cluster.Changes() - changes; n != 0 {
		t.Errorf("further reports have proposed %d commands, want none", n)
	}
}

// The recovery cannot list a revoked key among those that need a new secret.
func TestReinstate_NotAfterTheRecoveryOfWhoRotatedTheKey(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	owner, victim := e.Register(), e.Register()
	org := e.Team(owner)
	e.Join(victim, org, state.RoleAdmin)
	other := e.KeyWith(owner.Token, org, nil)
	stolen := rotated(e, victim.Token, e.KeyWith(owner.Token, org, nil), 0)
	since := revokeAll(e, org)
	recoverAccount(e, victim)
	reinstateAll(e, org, since)
	e.WantKeys("the key that the thief has rotated", 401, stolen)
	e.WantKeys("the other key", 200, other)
}

// The revocation takes the key out of its maker's reach. Undoing it must give that back.
func TestReinstate_ALaterRecoveryEndsTheKey(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	owner, victim := e.Register(), e.Register()
	org := e.Team(owner)
	e.Join(victim, org, state.RoleAdmin)
	key := e.KeyWith(victim.Token, org, nil)
	revokeOne(e, key)
	mustReinstate(e, key)
	e.Want(e.Send("DELETE", apitest.OrganizationsPath+org+"/members/"+victim.ID, owner.Token, nil), 204, "")
	recoverAccount(e, victim)
	e.WantKeys("after the recovery", 401, key)
}

func TestReinstate_NamingADeadKeyCounts(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(e *apitest.API, p apitest.Person, key object){
		"operator": func(e *apitest.API, _ apitest.Person, key object) { revokeOne(e, key) },
		"member": func(e *apitest.API, p apitest.Person, key object) {
			e.Want(e.Send("DELETE", apitest.PathOf(key), p.Token, nil), 404, "not_found")
		},
		"leak": func(e *apitest.API, _ apitest.Person, key object) { reportLeak(e, key) },
		"import": func(e *apitest.API, p apitest.Person, key object) {
			e.Import(object{"type": "api_key", "name": "k", "organization_id": p.Org, "key": key["key"], "revoked_at": "2020-01-01T00:00:00Z"})
		},
	} {
		for _, all := range []bool{true, false} {
			t.Run(fmt.Sprint(name, " ", all), func(t *testing.T) {
				t.Parallel()
				e := apitest.StartAccounts(t, nil)
				p := e.Register()
				f := e.Family(p)
				if all {
					since := revokeAll(e, p.Org)
					end(e, p, f.Child)
					reinstateAll(e, p.Org, since)
				} else {
					revokeOne(e, f.Key)
					end(e, p, f.Child)
					mustReinstate(e, f.Key)
				}
				e.WantKeys("the maker", 200, f.Key)
				e.WantKeys("the key that was named, and the one below it", 401, f.Child, f.Grandchild)
				wantCounted(e, p.Org, 1)
			})
		}
	}
}

func TestReinstate_NoReplacedSecretReturns(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	f := e.Family(p)
	key, child := rotated(e, p.Token, f.Key, 3600), rotated(e, p.Token, f.Child, 3600)
	e.WantKeys("in their grace period", 200, f.Key, f.Child)
	e.Clock.Advance(time.Second)
	revokeOne(e, key)
	mustReinstate(e, key)
	e.WantKeys("the current secrets", 200, key, child)
	e.WantKeys("the replaced secrets", 401, f.Key, f.Child)
	e.Clock.Advance(time.Second)
	rotated(e, p.Token, child, 3600)
	e.WantKeys("in a later grace period", 200, child)
}

func TestReinstate_RestoredKeys(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	f := e.Family(p)
	customer := e.KeyWith(apitest.SecretOf(f.Child), p.Org, object{"owner": "acme"})
	revokeOne(e, f.Key)
	e.PatchKey(p.Token, customer, object{"enabled": true})
	mustReinstate(e, f.Key)
	wantCounted(e, p.Org, 4)

	revokeOne(e, f.Key)
	e.WantKeys("a key that was restored from the previous revocation", 401, customer)
	e.PatchKey(p.Token, customer, object{"enabled": true})
	reportLeak(e, f.Child)
	e.WantKeys("a restored key after the report of its dead maker", 200, customer)
}

func TestReinstateAll_CustomersOfAMakerThatStaysRevoked(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	signup := e.KeyWith(p.Token, p.Org, nil)
	worker := e.KeyWith(apitest.SecretOf(signup), p.Org, nil)
	customer := e.KeyWith(apitest.SecretOf(worker), p.Org, object{"owner": "acme"})
	e.Clock.Advance(time.Second)
	before, since := e.Clock.Now(), revokeAll(e, p.Org)
	reportLeak(e, signup)
	if done := reinstateAll(e, p.Org, since); done.Reinstated != 1 || done.Suspended != 1 || done.Left != 2 {
		t.Errorf("the result is %+v, want one key that is reinstated and suspended, and two left", done)
	}
	e.WantKeys("below the leaked key", 401, worker, customer)
	restoreKeys(e, p.Token, signup, before)
	e.WantKeys("restored", 200, customer)
	wantCounted(e, p.Org, 1)
}

// The time comes from the log, so it covers this revocation and no earlier one, although the leader's clock is behind the node's.
func TestReinstateAll_TakesOnlyItsRevocation(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	leader := authtest.NewClock(e.Clock.Now().Add(-time.Minute))
	e.Cluster.Clock = leader
	earlier := e.KeyWith(p.Token, p.Org, nil)
	revokeAll(e, p.Org)
	leader.Advance(time.Millisecond)
	key := e.KeyWith(p.Token, p.Org, nil)
	imported := object{"key": "an-imported-secret-1"}
	e.Import(object{"type": "api_key", "name": "k", "organization_id": p.Org, "key": imported["key"]})
	if done := reinstateAll(e, p.Org, revokeAll(e, p.Org)); done.Reinstated != 2 || done.Left != 0 {
		t.Errorf("the result is %+v, want two keys back and none left", done)
	}
	e.WantKeys("revoked earlier", 401, earlier)
	e.WantKeys("reinstated", 200, key, imported)
	wantCounted(e, p.Org, 1) // imported keys take no place
	if _, err := e.Server.Operator.ReinstateKeys(t.Context(), apitest.Operator, p.Org, "", ""); err == nil {
		t.Error("an empty time is accepted")
	}
}

// Neither the keys nor the deletion of their owner fit into one command. The maker has the last id.
func TestReinstateAll_InSteps(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	const kept, deleted = 40, 510
	e.PutKey(func(k *state.APIKey) { k.ID = "key_maker" })
	for i := range kept + deleted {
		e.PutKey(func(k *state.APIKey) {
			k.ID, k.CreatedBy = fmt.Sprintf("key_%04d", i), "key_maker"
			if i >= kept {
				k.Owner = "acme"
			}
		})
	}
	since := revokeAll(e, "org_1")
	deletion := state.DeleteOwner{OrganizationID: "org_1", Owner: "acme", Actor: state.Actor{Operator: true}}
	for propose(e, deletion).Outcome == state.OutcomeMore {
		deletion.Continue = true
	}
	if done := reinstateAll(e, "org_1", since); done.Reinstated != kept+1 || done.Left != deleted || !deletion.Continue {
		t.Errorf("%d keys are back and %d left, want %d and %d; several steps: %t", done.Reinstated, done.Left, kept+1, deleted, deletion.Continue)
	}
}

func TestReinstate_EndsAfterSevenDays(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	inTime, late := e.KeyWith(p.Token, p.Org, nil), e.KeyWith(p.Token, p.Org, nil)
	revokeAll(e, p.Org)
	e.Clock.Advance(undoPeriod)
	mustReinstate(e, inTime)
	e.Clock.Advance(time.Millisecond)
	wantFinal(e, late, "seven days")
}

// A leader whose clock is ahead erases too early. The keys must not return without their networks and metadata.
func TestReinstate_NotAfterTheErasure(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	f := e.Family(p)
	revokeOne(e, f.Key)
	propose(e, state.PruneEnded{Before: e.Clock.Now().UnixMilli() + 1})
	wantFinal(e, f.Key, "seven days")
	if left, err := e.Cluster.Revocations(p.Org, "", 10); len(left) != 0 || err != nil {
		t.Errorf("the records %+v are left, want none: %v", left, err)
	}
}

func TestReinstate_KeepsInheritedMetadata(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	metadata := object{"metadata": object{"seats": "5"}}
	maker := e.KeyWith(p.Token, p.Org, object{"owner": "acme", "metadata": metadata["metadata"]})
	heir := e.KeyWith(apitest.SecretOf(maker), p.Org, nil)
	e.Want(e.Send("DELETE", apitest.PathOf(maker)+"?keep_children=true", p.Token, nil), 204, "")
	e.Clock.Advance(time.Second)
	revokeOne(e, heir)
	propose(e, state.PruneEnded{Before: e.Clock.Now().UnixMilli()})
	mustReinstate(e, heir)
	apitest.WantFields(t, e.Send("GET", apitest.PathOf(heir), p.Token, nil).Object(t), metadata)
}

// However keys are revoked and reinstated, the organization counts those that work. In the end, each key has its descendants again.
func TestReinstate_KeepsTheCounts(t *testing.T) {
	t.Parallel()
	for seed := range uint64(3) {
		random := rand.New(rand.NewPCG(seed, 0))
		e := apitest.StartAccounts(t, nil)
		p := e.Register()
		keys := []object{e.KeyWith(p.Token, p.Org, nil)}
		for range 9 {
			maker, fields := keys[random.IntN(len(keys))], object{}
			if maker["owner"] == nil && random.IntN(2) == 0 {
				fields["owner"] = "acme"
			}
			keys = append(keys, e.KeyWith(apitest.SecretOf(maker), p.Org, fields))
		}
		descendants := func(key object) int64 {
			shown, _ := e.Server.Operator.FindKey(key["id"].(string))
			return shown.Descendants
		}
		want := map[any]int64{}
		for _, key := range keys {
			want[key["id"]] = descendants(key)
		}
		for range 40 {
			switch key, n := keys[random.IntN(len(keys))], random.IntN(10); {
			case n < 3:
				e.Send("DELETE", apitest.PathOf(key)+[]string{"", "?keep_children=false", "?keep_children=true"}[n], p.Token, nil)
			case n == 3:
				revokeAll(e, p.Org)
			case n == 4:
				reinstateEachRun(e, p.Org)
			default:
				reinstate(e, key)
			}
			var working int64
			for _, key := range keys {
				if shown, _ := e.Server.Operator.FindKey(key["id"].(string)); shown.State == state.KeyEnabled {
					working++
				}
			}
			wantCounted(e, p.Org, working)
		}
		for _, key := range keys {
			reinstate(e, key)
		}
		e.WantKeys("in the end", 200, keys...)
		for _, key := range keys {
			if got := descendants(key); got != want[key["id"]] {
				t.Errorf("seed %d: %s has %d descendants, want %d", seed, key["id"], got, want[key["id"]])
			}
		}
	}
}
