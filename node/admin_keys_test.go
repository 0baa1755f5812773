package node_test

import (
	"testing"
	"time"

	"sluice/authapi/operator"
	"sluice/node/nodetest"
)

// These are the manual's steps, in the organization "default", which has no members.
func TestKeys_OperatorRecoversFromALeak(t *testing.T) {
	t.Parallel()
	type object = map[string]any
	type key struct{ ID, Key string }
	m := nodetest.Start(t, 1, nodetest.WithConfig(nodetest.Generous)).Members[0]
	admin, public := nodetest.AdminURL(m)+"/keys", nodetest.PublicURL(m)+"/api/v1"
	made := func(by key, owner string) (k key) {
		nodetest.Exchange(t, "POST", public+"/api-keys", by.Key,
			object{"name": "k", "organization_id": operator.DefaultOrgID, "scopes": []string{"*"}, "owner": owner}, &k, 201)
		return k
	}
	change := func(action string, k key) (changed key) {
		t.Helper()
		nodetest.Exchange(t, "POST", admin+"/"+k.ID+"/"+action, "", object{}, &changed, 200)
		return changed
	}
	want := func(status int, keys ...key) {
		t.Helper()
		for _, k := range keys {
			nodetest.Exchange(t, "GET", public+"/auth/verify", k.Key, nil, nil, status)
		}
	}
	var leaked, sibling key
	for _, k := range []*key{&leaked, &sibling} {
		nodetest.Exchange(t, "POST", admin, "", object{"name": "backend", "scopes": []string{"*"}}, k, 200)
	}
	untouched, maker := made(leaked, "a"), made(leaked, "b")
	stolen := made(maker, "b")
	before := (<-time.After(2 * time.Millisecond)).UTC().Format(time.RFC3339Nano) // keys record whole milliseconds
	for _, k := range []*key{&stolen, &sibling} {
		nodetest.Exchange(t, "POST", public+"/api-keys/"+k.ID+"/rotate", leaked.Key, object{}, k, 200)
	}
	madeByThief := made(leaked, "a")

	restore := admin + "/" + leaked.ID + "/restore"
	nodetest.Exchange(t, "POST", restore, "", object{"before": before}, nil, 409)
	change("revoke", leaked)
	nodetest.Exchange(t, "POST", restore, "", object{}, nil, 422)
	var done operator.RestoredKeys
	nodetest.Exchange(t, "POST", restore, "", object{"before": before}, &done, 200)
	want(200, untouched)
	want(401, leaked, maker, stolen, madeByThief)
	var working operator.Page[key]
	nodetest.Exchange(t, "GET", admin+"?enabled=true&changed_since="+before, "", nil, &working, 200)
	if done.Restored != 1 || len(working.Data) != 1 || working.Data[0].ID != sibling.ID {
		t.Fatalf("restored %d keys and listed %v; want 1 and %s", done.Restored, working.Data, sibling.ID)
	}

	change("disable", sibling)
	change("revoke", madeByThief)
	for _, k := range []key{maker, change("rotate", stolen), change("rotate", sibling)} {
		change("enable", k)
		want(200, k)
	}
	want(401, leaked, stolen, sibling, madeByThief)
}
