package authapi_test

import (
	"testing"
	"time"

	"sluice/authapi"
)

const restorePath = keyListPath + "/restore"

func (e *edge) reportLeak(key object) {
	e.t.Helper()
	e.want(e.send("POST", leaksPath, "", object{"leaks": []object{{"token": key["key"]}}}), 204, "")
}

// restoreKeys restores one key per page, and returns how many were enabled.
func (e *edge) restoreKeys(by string, revoked object, before time.Time) (n int) {
	e.t.Helper()
	for cursor, more := "", true; more; {
		a := e.send("POST", restorePath+"?limit=1&cursor="+cursor, by, object{"key_id": revoked["id"], "before": before.Format(time.RFC3339Nano)})
		e.want(a, 200, "")
		for _, k := range a.object(e.t)["data"].([]any) {
			wantFields(e.t, k, object{"enabled": true})
			n++
		}
		cursor, more = a.object(e.t)["next_cursor"].(string)
	}
	return n
}

// wantCounted checks how many places of its quota of keys an organization uses.
func (e *edge) wantCounted(org string, want int64) {
	e.t.Helper()
	if o, err := e.cluster.Organization(org); err != nil || o.Keys != want {
		e.t.Errorf("the organization counts %+v, %v; want %d keys", o, err, want)
	}
}

func TestRevokedKey_OnlyDisablesCustomersKeys(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(e *edge, p person, key object){
		"leak": func(e *edge, _ person, key object) { e.reportLeak(key) },
		"secret": func(e *edge, _ person, key object) {
			e.want(e.form("/oauth2/revoke", "", "token="+secretOf(key)), 200, "")
		},
		"delete": func(e *edge, p person, key object) { e.want(e.send("DELETE", pathOf(key), p.token, nil), 204, "") },
		"operator": func(e *edge, _ person, key object) {
			if _, err := e.srv.RevokeKey(e.t.Context(), anOperator, key["id"].(string), ""); err != nil {
				e.t.Fatal(err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			e := newAccounts(t, nil)
			p := e.register()
			backend := e.keyWith(p.token, p.org, nil)
			made := func(by object, owner any) object { return e.keyWith(secretOf(by), p.org, object{"owner": owner}) }
			worker, a, stolen, paused := made(backend, nil), made(backend, "a"), made(backend, "s"), made(backend, "p")
			b, ofA := made(worker, "b"), made(a, "a")
			e.patchKey(p.token, paused, object{"enabled": false})
			e.clock.Advance(time.Second)
			leaked := e.clock.Now()
			thief, disguised := made(backend, nil), made(backend, "a")
			ofDisguised := made(disguised, "a")
			stolen = e.send("POST", pathOf(stolen)+"/rotate", secretOf(backend), nil).object(t)
			sibling := e.keyWith(p.token, p.org, object{"owner": "a"})
			e.wantKeys("at first", 200, a, b, ofA)

			end(e, p, backend)
			e.wantKeys("after the revocation", 401, backend, worker, a, b, ofA, stolen, paused, thief, disguised, ofDisguised)
			e.wantCounted(p.org, 1)
			wantFields(t, e.events(p.token, "?event=api_key.revoked")[0]["detail"], object{"keys": "9"})
			wantFields(t, e.send("GET", pathOf(ofA), p.token, nil).object(t), object{"enabled": false, "disabled_by": a["id"]})
			for _, gone := range []object{backend, worker, thief} {
				e.want(e.send("PATCH", pathOf(gone), p.token, object{"enabled": true}), 404, "not_found")
			}
			e.want(e.send("PATCH", pathOf(a), secretOf(sibling), object{"enabled": true}), 403, "forbidden")
			e.want(e.send("PATCH", pathOf(a), p.token, object{"owner": nil}), 409, "conflict")

			next := e.keyWith(p.token, p.org, nil)
			if n := e.restoreKeys(secretOf(next), backend, leaked); n != 2 {
				t.Errorf("%d keys were restored, want 2", n)
			}
			e.wantKeys("restored", 200, a, b, ofA, made(a, "a"))
			e.wantKeys("not restored", 401, backend, worker, stolen, paused, thief, disguised, ofDisguised)
			e.wantEntries(p.token, keyListPath+"?disabled_by="+backend["id"].(string), stolen, disguised)
			e.wantCounted(p.org, 6)

			e.want(e.send("DELETE", pathOf(ofDisguised), p.token, nil), 204, "")
			e.want(e.send("DELETE", pathOf(disguised), p.token, nil), 204, "")
			e.patchKey(p.token, paused, object{"enabled": true, "owner": nil})
			e.wantKeys("enabled singly", 200, paused)
			e.wantCounted(p.org, 7)
		})
	}
}

func TestRevokedKey_RevokesCustomersKeys(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		level uint64
		owner any
		query string
	}{"when asked": {5, nil, "?keep_children=false"}, "if it is a customer's": {5, "a", ""}, "while upgrading": {4, nil, ""}} {
		e := newAccounts(t, nil)
		p := e.register()
		e.cluster.SetLevel(c.level)
		maker := e.keyWith(p.token, p.org, object{"owner": c.owner})
		key := e.keyWith(secretOf(maker), p.org, object{"owner": "a"})
		e.want(e.send("DELETE", pathOf(maker)+c.query, p.token, nil), 204, "")
		if c.level < 5 {
			maker = e.keyWith(p.token, p.org, nil)
			other := e.keyWith(secretOf(maker), p.org, object{"owner": "a"})
			e.reportLeak(maker)
			e.cluster.SetLevel(5)
			e.want(e.send("GET", pathOf(other), p.token, nil), 404, "not_found")
		}
		e.wantKeys(name, 401, key)
		e.want(e.send("GET", pathOf(key), p.token, nil), 404, "not_found")
		e.want(e.send("POST", restorePath, p.token, object{"key_id": maker["id"], "before": "2090-01-01T00:00:00Z"}), 409, "conflict")
	}
}

func TestRestoreKeys_EachLeakDisablesAgain(t *testing.T) {
	t.Parallel()
	e := newAccounts(t, nil)
	p := e.register()
	f := e.family(p)
	key := e.keyWith(secretOf(f.child), p.org, object{"owner": "a"})
	for _, leaked := range []object{f.child, f.key} {
		e.reportLeak(leaked)
		e.wantKeys("leaked", 401, key)
		e.restoreKeys(p.token, leaked, e.clock.Now())
		e.wantKeys("restored", 200, key)
	}
	e.wantCounted(p.org, 1)
}

// Enabling a key enables its descendants, and the thief may have rotated one of those.
func TestRestoreKeys_LeavesAStolenDescendantDisabled(t *testing.T) {
	t.Parallel()
	e := newAccounts(t, nil)
	p := e.register()
	backend := e.keyWith(p.token, p.org, nil)
	customersGrandchild := func(owner string) object {
		key := e.keyWith(secretOf(backend), p.org, object{"owner": owner})
		return e.keyWith(secretOf(e.keyWith(secretOf(key), p.org, nil)), p.org, nil)
	}
	rotate := func(key object) object {
		a := e.send("POST", pathOf(key)+"/rotate", secretOf(backend), nil)
		e.want(a, 200, "")
		return a.object(t)
	}
	safe, stolen := rotate(customersGrandchild("a")), customersGrandchild("b")
	e.clock.Advance(time.Second)
	leaked := e.clock.Now()
	e.patchKey(secretOf(backend), stolen, object{"owner": nil})
	stolen = rotate(stolen)

	e.reportLeak(backend)
	e.restoreKeys(p.token, backend, leaked)
	e.wantKeys("rotated before the leak", 200, safe)
	e.wantKeys("rotated by the thief", 401, stolen)
}

func TestRestoreKeys_Refusals(t *testing.T) {
	t.Parallel()
	e := newAccounts(t, nil)
	p, stranger := e.register(), e.register()
	const before = "2090-01-01T00:00:00Z"
	for _, disabled := range []string{"the revoked key", "a key in between"} {
		f := e.family(p)
		key := e.keyWith(secretOf(f.child), p.org, object{"owner": "a"})
		e.want(e.send("POST", restorePath, p.token, object{"key_id": f.key["id"], "before": before}), 409, "conflict")
		off := f.key
		if disabled == "a key in between" {
			off = f.child
		}
		if _, err := e.srv.SetKeyEnabled(t.Context(), authapi.Operator{}, off["id"].(string), false, ""); err != nil {
			t.Fatal(err)
		}
		e.reportLeak(f.key)
		e.want(e.send("PATCH", pathOf(key), p.token, object{"enabled": true}), 403, "forbidden")
		e.send("POST", restorePath, p.token, object{"key_id": f.key["id"], "before": before})
		e.wantKeys("an operator disabled "+disabled, 401, key)
		if _, err := e.srv.SetKeyEnabled(t.Context(), authapi.Operator{}, key["id"].(string), true, ""); err != nil {
			t.Fatal(err)
		}
		e.wantKeys("enabled by an operator", 200, key)

		e.want(e.send("POST", restorePath, stranger.token, object{"key_id": f.key["id"], "before": before}), 404, "not_found")
		e.want(e.send("POST", restorePath, secretOf(key), object{"key_id": f.key["id"], "before": before}), 404, "not_found")
		for field, body := range map[string]object{"before": {"key_id": f.key["id"]}, "key_id": {"before": before}} {
			if !e.fields(e.send("POST", restorePath, p.token, body))[field] {
				t.Errorf("%v: %s is not named", body, field)
			}
		}
	}
}
