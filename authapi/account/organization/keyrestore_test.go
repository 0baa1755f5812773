package organization_test

import (
	"testing"
	"time"

	"sluice/authapi/apitest"
	"sluice/authapi/operator"
)

const restorePath = apitest.KeyListPath + "/restore"

func reportLeak(e *apitest.API, key object) {
	e.T.Helper()
	e.Want(e.Send("POST", apitest.LeaksPath, "", object{"leaks": []object{{"token": key["key"]}}}), 204, "")
}

// restoreKeys restores one key per page, and returns how many were enabled.
func restoreKeys(e *apitest.API, by string, revoked object, before time.Time) (n int) {
	e.T.Helper()
	for cursor, more := "", true; more; {
		a := e.Send("POST", restorePath+"?limit=1&cursor="+cursor, by, object{"key_id": revoked["id"], "before": before.Format(time.RFC3339Nano)})
		e.Want(a, 200, "")
		for _, k := range a.Object(e.T)["data"].([]any) {
			apitest.WantFields(e.T, k, object{"enabled": true})
			n++
		}
		cursor, more = a.Object(e.T)["next_cursor"].(string)
	}
	return n
}

// wantCounted checks how many places of its quota of keys an organization uses.
func wantCounted(e *apitest.API, org string, want int64) {
	e.T.Helper()
	if o, err := e.Cluster.Organization(org); err != nil || o.Keys != want {
		e.T.Errorf("the organization counts %+v, %v; want %d keys", o, err, want)
	}
}

func TestRevokedKey_OnlyDisablesCustomersKeys(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(e *apitest.API, p apitest.Person, key object){
		"leak": func(e *apitest.API, _ apitest.Person, key object) { reportLeak(e, key) },
		"secret": func(e *apitest.API, _ apitest.Person, key object) {
			e.Want(e.Form("/oauth2/revoke", "", "token="+apitest.SecretOf(key)), 200, "")
		},
		"delete": func(e *apitest.API, p apitest.Person, key object) {
			e.Want(e.Send("DELETE", apitest.PathOf(key), p.Token, nil), 204, "")
		},
		"operator": func(e *apitest.API, _ apitest.Person, key object) {
			if _, err := e.Server.Operator.RevokeKey(e.T.Context(), apitest.Operator, key["id"].(string), ""); err != nil {
				e.T.Fatal(err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			e := apitest.StartAccounts(t, nil)
			p := e.Register()
			backend := e.KeyWith(p.Token, p.Org, nil)
			made := func(by object, owner any) object {
				return e.KeyWith(apitest.SecretOf(by), p.Org, object{"owner": owner})
			}
			worker, a, stolen, paused := made(backend, nil), made(backend, "a"), made(backend, "s"), made(backend, "p")
			b, ofA := made(worker, "b"), made(a, "a")
			e.PatchKey(p.Token, paused, object{"enabled": false})
			e.Clock.Advance(time.Second)
			leaked := e.Clock.Now()
			thief, disguised := made(backend, nil), made(backend, "a")
			ofDisguised := made(disguised, "a")
			stolen = e.Send("POST", apitest.PathOf(stolen)+"/rotate", apitest.SecretOf(backend), nil).Object(t)
			sibling := e.KeyWith(p.Token, p.Org, object{"owner": "a"})
			e.WantKeys("at first", 200, a, b, ofA)

			end(e, p, backend)
			e.WantKeys("after the revocation", 401, backend, worker, a, b, ofA, stolen, paused, thief, disguised, ofDisguised)
			wantCounted(e, p.Org, 1)
			apitest.WantFields(t, e.Events(p.Token, "?event=api_key.revoked")[0]["detail"], object{"keys": "9"})
			apitest.WantFields(t, e.Send("GET", apitest.PathOf(ofA), p.Token, nil).Object(t), object{"enabled": false, "disabled_by": a["id"]})
			for _, gone := range []object{backend, worker, thief} {
				e.Want(e.Send("PATCH", apitest.PathOf(gone), p.Token, object{"enabled": true}), 404, "not_found")
			}
			e.Want(e.Send("PATCH", apitest.PathOf(a), apitest.SecretOf(sibling), object{"enabled": true}), 403, "forbidden")
			e.Want(e.Send("PATCH", apitest.PathOf(a), p.Token, object{"owner": nil}), 409, "conflict")

			next := e.KeyWith(p.Token, p.Org, nil)
			if n := restoreKeys(e, apitest.SecretOf(next), backend, leaked); n != 2 {
				t.Errorf("%d keys were restored, want 2", n)
			}
			e.WantKeys("restored", 200, a, b, ofA, made(a, "a"))
			e.WantKeys("not restored", 401, backend, worker, stolen, paused, thief, disguised, ofDisguised)
			wantEntries(e, p.Token, apitest.KeyListPath+"?disabled_by="+backend["id"].(string), stolen, disguised)
			wantCounted(e, p.Org, 6)

			e.Want(e.Send("DELETE", apitest.PathOf(ofDisguised), p.Token, nil), 204, "")
			e.Want(e.Send("DELETE", apitest.PathOf(disguised), p.Token, nil), 204, "")
			e.PatchKey(p.Token, paused, object{"enabled": true, "owner": nil})
			e.WantKeys("enabled singly", 200, paused)
			wantCounted(e, p.Org, 7)
		})
	}
}

func TestRevokedKey_RevokesCustomersKeys(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		owner any
		query string
	}{"when asked": {nil, "?keep_children=false"}, "if it is a customer's": {"a", ""}} {
		e := apitest.StartAccounts(t, nil)
		p := e.Register()
		maker := e.KeyWith(p.Token, p.Org, object{"owner": c.owner})
		key := e.KeyWith(apitest.SecretOf(maker), p.Org, object{"owner": "a"})
		e.Want(e.Send("DELETE", apitest.PathOf(maker)+c.query, p.Token, nil), 204, "")
		e.WantKeys(name, 401, key)
		e.Want(e.Send("GET", apitest.PathOf(key), p.Token, nil), 404, "not_found")
		e.Want(e.Send("POST", restorePath, p.Token, object{"key_id": maker["id"], "before": "2090-01-01T00:00:00Z"}), 409, "conflict")
	}
}

func TestRestoreKeys_EachLeakDisablesAgain(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	f := e.Family(p)
	key := e.KeyWith(apitest.SecretOf(f.Child), p.Org, object{"owner": "a"})
	for _, leaked := range []object{f.Child, f.Key} {
		reportLeak(e, leaked)
		e.WantKeys("leaked", 401, key)
		restoreKeys(e, p.Token, leaked, e.Clock.Now())
		e.WantKeys("restored", 200, key)
	}
	wantCounted(e, p.Org, 1)
}

// Enabling a key enables its descendants, and the thief may have rotated one of those.
func TestRestoreKeys_LeavesAStolenDescendantDisabled(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	backend := e.KeyWith(p.Token, p.Org, nil)
	customersGrandchild := func(owner string) object {
		key := e.KeyWith(apitest.SecretOf(backend), p.Org, object{"owner": owner})
		return e.KeyWith(apitest.SecretOf(e.KeyWith(apitest.SecretOf(key), p.Org, nil)), p.Org, nil)
	}
	rotate := func(key object) object {
		a := e.Send("POST", apitest.PathOf(key)+"/rotate", apitest.SecretOf(backend), nil)
		e.Want(a, 200, "")
		return a.Object(t)
	}
	safe, stolen := rotate(customersGrandchild("a")), customersGrandchild("b")
	e.Clock.Advance(time.Second)
	leaked := e.Clock.Now()
	e.PatchKey(apitest.SecretOf(backend), stolen, object{"owner": nil})
	stolen = rotate(stolen)

	reportLeak(e, backend)
	restoreKeys(e, p.Token, backend, leaked)
	e.WantKeys("rotated before the leak", 200, safe)
	e.WantKeys("rotated by the thief", 401, stolen)
}

func TestRestoreKeys_Refusals(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p, stranger := e.Register(), e.Register()
	before := e.Clock.Now().Add(3 * time.Second).Format(time.RFC3339) // after all keys below
	for _, disabled := range []string{"the revoked key", "a key in between"} {
		f := e.Family(p)
		key := e.KeyWith(apitest.SecretOf(f.Child), p.Org, object{"owner": "a"})
		e.Want(e.Send("POST", restorePath, p.Token, object{"key_id": f.Key["id"], "before": before}), 409, "conflict")
		off := f.Key
		if disabled == "a key in between" {
			off = f.Child
		}
		if _, err := e.Server.Operator.SetKeyEnabled(t.Context(), operator.Operator{}, off["id"].(string), false, ""); err != nil {
			t.Fatal(err)
		}
		reportLeak(e, f.Key)
		e.Want(e.Send("PATCH", apitest.PathOf(key), p.Token, object{"enabled": true}), 403, "forbidden")
		e.Send("POST", restorePath, p.Token, object{"key_id": f.Key["id"], "before": before})
		e.WantKeys("an operator disabled "+disabled, 401, key)
		if _, err := e.Server.Operator.SetKeyEnabled(t.Context(), operator.Operator{}, key["id"].(string), true, ""); err != nil {
			t.Fatal(err)
		}
		e.WantKeys("enabled by an operator", 200, key)

		e.Want(e.Send("POST", restorePath, stranger.Token, object{"key_id": f.Key["id"], "before": before}), 404, "not_found")
		e.Want(e.Send("POST", restorePath, apitest.SecretOf(key), object{"key_id": f.Key["id"], "before": before}), 404, "not_found")
		for field, body := range map[string]object{"before": {"key_id": f.Key["id"]}, "key_id": {"before": before}} {
			if !e.Fields(e.Send("POST", restorePath, p.Token, body))[field] {
				t.Errorf("%v: %s is not named", body, field)
			}
		}
	}
}

func TestRestoreKeys_RefusesAFutureTime(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	leaked := e.CreateKey(p.Token, p.Org, "*")
	thiefs := e.KeyWith(apitest.SecretOf(leaked), p.Org, object{"owner": "thief"})
	reportLeak(e, leaked)
	future := e.Clock.Now().Add(time.Minute).Format(time.RFC3339)
	e.Want(e.Send("POST", restorePath, p.Token, object{"key_id": leaked["id"], "before": future}), 422, "invalid_input")
	if done, err := e.Server.Operator.RestoreKeys(t.Context(), apitest.Operator, leaked["id"].(string), future); err == nil {
		t.Errorf("an operator restored %d keys, want a refusal", done.Restored)
	}
	e.WantKeys("the thief's key", 401, thiefs)
}
