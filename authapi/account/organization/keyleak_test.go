package organization_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"sluice/authapi/account/organization"
	"sluice/authapi/apitest"
	"sluice/raftfsm/state"
)

func rotated(e *apitest.API, by string, key object, grace int) object {
	e.T.Helper()
	a := e.Send("POST", apitest.PathOf(key)+"/rotate", by, object{"grace_period_seconds": grace})
	e.Want(a, 200, "")
	return a.Object(e.T)
}

func TestLeak_AThiefCannotRotateAway(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	for _, grace := range []int{0, 3600} {
		for _, throughChild := range []bool{false, true} {
			key := e.KeyWith(p.Token, p.Org, nil)
			by := key
			if throughChild {
				by = e.KeyWith(apitest.SecretOf(key), p.Org, nil)
			}
			thiefs := rotated(e, apitest.SecretOf(by), key, grace)
			reportLeak(e, key)
			e.WantKeys("reported", 401, key, by, thiefs)

			owners := rotated(e, p.Token, key, 0)
			e.PatchKey(p.Token, key, object{"enabled": true})
			reportLeak(e, thiefs)
			e.WantKeys("recovered", 200, owners)
		}
	}
	key := e.KeyWith(p.Token, p.Org, nil)
	admins := rotated(e, p.Token, key, 3600)
	e.Want(e.Send("POST", apitest.PathOf(key)+"/rotate", apitest.SecretOf(key), nil), 403, "forbidden")
	reportLeak(e, key)
	e.WantKeys("after an admin's rotation", 200, admins)
}

func TestLeak_ARepetitionIsAudited(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	for range 2 {
		e.Want(e.Send("POST", apitest.KeyListPath, p.Token, object{"name": "k", "organization_id": p.Org}, "Idempotency-Key", "a"), 201, "")
	}
	if events := e.Events(p.Token, "?event=api_key.shown"); len(events) != 1 {
		t.Errorf("got the events %v, want one", events)
	}
}

func TestRevokeAPIKeys_LeavesNoKey(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p, employer := e.Register(), e.Register()
	for i := range organization.MaxKeysScanned {
		e.Cluster.PutKey(state.APIKey{ID: fmt.Sprintf("key_%026d", i), OrganizationID: p.Org, Hash: fmt.Append(nil, i), CreatedAt: 1})
	}
	var keys []object
	for _, level := range []uint64{state.RecoveryLevel - 1, state.RecoveryLevel} {
		e.Cluster.SetLevel(level)
		kept, backend := e.Family(p), e.KeyWith(p.Token, p.Org, nil)
		e.Want(e.Send("DELETE", apitest.PathOf(kept.Key)+"?keep_children=true", p.Token, nil), 204, "")
		restored := e.KeyWith(apitest.SecretOf(backend), p.Org, object{"owner": "a"})
		reportLeak(e, backend)
		e.PatchKey(p.Token, restored, object{"enabled": true})
		keys = append(keys, kept.Child, kept.Grandchild, restored)
	}
	e.Join(p, employer.Org, state.RoleAdmin)
	left := e.KeyWith(p.Token, employer.Org, nil)
	handedOver := rotated(e, employer.Token, e.KeyWith(p.Token, employer.Org, nil), 0)
	e.Want(e.Send("DELETE", apitest.OrganizationsPath+employer.Org+"/members/"+p.ID, employer.Token, nil), 204, "")
	keys = append(keys, left, e.KeyWith(apitest.SecretOf(left), employer.Org, nil))
	e.WantKeys("at first", 200, keys...)

	const password = apitest.GoodPassword + "x"
	a := e.Send("POST", "/api/v1/auth/password", p.Token,
		object{"current_password": apitest.GoodPassword, "new_password": password, "revoke_api_keys": true})
	apitest.WantFields(t, a.Object(t), object{"api_keys": []any{}, "more": false})
	e.WantKeys("revoked", 401, keys...)
	wantCounted(e, p.Org, 0)
	wantEntries(e, employer.Token, apitest.KeyListPath+"?enabled=true", handedOver)
	e.WantKeys("unknown to the user, or made afterwards", 200, handedOver, e.KeyWith(p.Token, p.Org, nil))
	e.Want(e.Send("DELETE", "/api/v1/auth/me", p.Token, object{"password": password}), 204, "")
	e.WantKeys("after the account's deletion", 401, keys...)
}

// revokeAPIKeys changes a user's password with revoke_api_keys, and returns the ids of the keys that the answer lists.
func revokeAPIKeys(e *apitest.API, token string) (standing []any) {
	e.T.Helper()
	a := e.Send("POST", "/api/v1/auth/password", token,
		object{"current_password": apitest.GoodPassword, "new_password": apitest.GoodPassword + "x", "revoke_api_keys": true})
	e.Want(a, 200, "")
	for _, key := range a.Object(e.T)["api_keys"].([]any) {
		standing = append(standing, key.(map[string]any)["id"])
	}
	return standing
}

func TestRevokeAPIKeys_SparesKeysThatAnotherUserKept(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	owner, bob := e.Register(), e.Register()
	e.Join(bob, owner.Org, state.RoleAdmin)
	family := func() (backend, customer object) {
		backend = e.KeyWith(bob.Token, owner.Org, nil)
		return backend, e.KeyWith(apitest.SecretOf(backend), owner.Org, object{"owner": "a"})
	}
	keptBy := func(token string) []object {
		revoked, kept := family()
		e.Want(e.Send("DELETE", apitest.PathOf(revoked)+"?keep_children=true", token, nil), 204, "")
		keys := []object{kept}
		for _, by := range []string{token, apitest.SecretOf(e.KeyWith(token, owner.Org, nil))} {
			leaked, restored := family()
			reportLeak(e, leaked)
			e.PatchKey(by, restored, object{"enabled": true})
			keys = append(keys, restored)
		}
		return keys
	}
	owners, bobs := keptBy(owner.Token), keptBy(bob.Token)
	late, ended := family()
	e.Want(e.Send("DELETE", apitest.OrganizationsPath+owner.Org+"/members/"+bob.ID, owner.Token, nil), 204, "")

	revokeAPIKeys(e, bob.Token)
	e.WantKeys("kept by the owner", 200, owners...)
	e.WantKeys("kept by Bob", 401, bobs...)
	e.Send("DELETE", apitest.PathOf(late)+"?keep_children=true", owner.Token, nil)
	e.WantKeys("kept too late", 401, ended)
}

func TestRevokeAPIKeys_ListsKeysThatTheUserRotated(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	ada, cyd := e.Register(), e.Register()
	e.Join(cyd, ada.Org, state.RoleAdmin)
	for i := range organization.MaxKeysScanned {
		e.Cluster.PutKey(state.APIKey{ID: fmt.Sprintf("key_%026d", i), OrganizationID: ada.Org, Hash: fmt.Append(nil, i), CreatedAt: 1})
	}
	rotatedBy := func(by string) object { return rotated(e, by, e.KeyWith(ada.Token, ada.Org, nil), 0) }
	stolen, twice := rotatedBy(cyd.Token), rotatedBy(cyd.Token)
	want := map[string]object{
		"rotated by the session":    stolen,
		"rotated by the user's key": rotatedBy(apitest.SecretOf(e.KeyWith(cyd.Token, ada.Org, nil))),
		"rotated again by itself":   rotated(e, apitest.SecretOf(twice), twice, 0),
		"made by a rotated key":     e.KeyWith(apitest.SecretOf(stolen), ada.Org, nil),
	}
	rotated(e, ada.Token, rotatedBy(cyd.Token), 0) // Ada takes this one back

	standing := revokeAPIKeys(e, cyd.Token)
	for name, key := range want {
		e.WantKeys(name, 200, key)
		if !slices.Contains(standing, key["id"]) {
			t.Errorf("the key that was %s is not listed", name)
		}
	}
	if len(standing) != len(want) {
		t.Errorf("%d keys are listed, want %d", len(standing), len(want))
	}
}

func TestKeyState_AgreesWithRequests(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p, maker := e.Register(), e.Register()
	e.Join(maker, p.Org, state.RoleAdmin)
	cases := []struct {
		key    object
		state  string
		status int
	}{
		{e.KeyWith(p.Token, p.Org, nil), "enabled", 200},
		{e.KeyWith(p.Token, p.Org, object{"enabled": false}), "disabled", 401},
		{e.KeyWith(p.Token, p.Org, object{"expires_at": e.Clock.Now().Add(2 * time.Second).Format(time.RFC3339)}), "expired", 401},
		{e.KeyWith(p.Token, p.Org, object{"owner": "a"}), "disabled", 403},
		{e.KeyWith(maker.Token, p.Org, nil), "disabled", 401},
	}
	e.Want(e.Send("PATCH", apitest.OrganizationsPath+p.Org+"/owners/a", p.Token, object{"enabled": false}), 200, "")
	if _, err := e.Server.Operator.SetUserDisabled(t.Context(), apitest.Operator, maker.Name, true, ""); err != nil {
		t.Fatal(err)
	}
	e.Clock.Advance(2 * time.Second)
	for _, c := range cases {
		e.WantKeys(c.state, c.status, c.key)
		apitest.WantFields(t, e.Send("GET", apitest.PathOf(c.key), p.Token, nil).Object(t), object{"state": c.state})
		if shown, err := e.Server.Operator.FindKey(c.key["id"].(string)); err != nil || shown.State != c.state {
			t.Errorf("an operator sees %q, %v; want %s", shown.State, err, c.state)
		}
	}
}

func TestRevokeAPIKeys_ListsKeysThatTheUserNoLongerManages(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	for method, body := range map[string]any{"DELETE": nil, "PATCH": object{"role": "viewer"}} {
		colleague, victim := e.Register(), e.Register()
		org := e.Team(colleague)
		e.Join(victim, org, "admin")
		e.CreateKey(colleague.Token, org, "*")
		rotated(e, colleague.Token, e.CreateKey(victim.Token, org, "*"), 0)
		stolen := rotated(e, victim.Token, e.CreateKey(colleague.Token, org, "*"), 0)
		if a := e.Send(method, apitest.OrganizationsPath+org+"/members/"+victim.ID, victim.Token, body); a.Status >= 300 {
			t.Fatalf("%s of the membership: %d %s, want success", method, a.Status, a.Body)
		}
		change := object{"current_password": apitest.GoodPassword, "new_password": ownersPassword, "revoke_api_keys": true}
		listed := e.Send("POST", "/api/v1/auth/password", victim.Token, change).Object(t)["api_keys"].([]any)
		if len(listed) != 1 {
			t.Fatalf("after %s of the membership, the answer lists %v, want only %s", method, listed, stolen["id"])
		}
		apitest.WantFields(t, listed[0], object{"id": stolen["id"], "name": ""})
	}
}
