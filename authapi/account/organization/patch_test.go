package organization_test

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"sluice/authapi/apitest"
	"sluice/raftfsm/state"
)

func TestUpdateKey_IfMatch(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	maker := e.KeyWith(p.Token, p.Org, object{"owner": "a", "rate_limit": perMonth(50)})
	path := apitest.PathOf(e.KeyWith(apitest.SecretOf(maker), p.Org, nil))
	tag := func() string { return e.Send("GET", path, p.Token, nil).Header.Get("ETag") }
	patch := func(ifMatch string, body object) apitest.Answer {
		return e.Send("PATCH", path, p.Token, body, "If-Match", ifMatch)
	}

	// The key inherits each of these.
	for field, value := range (object{
		"metadata": object{"a": "b"}, "rate_limit": perMonth(40), "enabled": false, "expires_at": "2040-01-01T00:00:00Z",
	}) {
		old := tag()
		e.PatchKey(p.Token, maker, object{field: value})
		e.Want(patch(old, object{"name": field}), 412, "precondition_failed")
		e.Want(patch(old, object{}), 412, "precondition_failed")
		a := patch(old+", "+tag(), object{"name": field})
		if e.Want(a, 200, ""); a.Header.Get("ETag") != tag() {
			t.Errorf("after %s, PATCH has the ETag %s and GET has %s", field, a.Header.Get("ETag"), tag())
		}
	}
	e.Want(patch("W/"+tag(), object{"name": "weak"}), 412, "precondition_failed")
	e.Want(patch("", object{"name": "empty"}), 400, "invalid_request")
	e.Want(patch("*", object{"name": "any"}), 200, "")

	var writers sync.WaitGroup
	var won atomic.Int32
	read := tag()
	for i := range 8 {
		writers.Go(func() {
			if patch(read, object{"name": fmt.Sprint("writer ", i)}).Status == 200 {
				won.Add(1)
			}
		})
	}
	if writers.Wait(); won.Load() != 1 {
		t.Errorf("%d writers succeeded with one ETag", won.Load())
	}
}

func TestChanges_ConflictsKeepTheirCodes(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	key := e.KeyWith(p.Token, p.Org, object{})
	e.Cluster.SetUnavailable(&state.Refusal{Code: state.CodeStorageLimit})
	e.Want(e.Send("PATCH", "/api/v1/organizations/"+p.Org, p.Token, object{"metadata": object{"a": "b"}}), 409, state.CodeStorageLimit)
	e.Cluster.SetUnavailable(&state.Refusal{Code: state.CodeChangeTooLarge})
	e.Want(e.Send("DELETE", apitest.PathOf(key), p.Token, nil), 409, state.CodeChangeTooLarge)
}

func TestUpdateKey_MetadataPatch(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	key := e.KeyWith(p.Token, p.Org, object{"owner": "a", "metadata": object{"stays": "1", "goes": "2"}})
	patch := func(by string, pairs any) apitest.Answer {
		return e.Send("PATCH", apitest.PathOf(key), by, object{"metadata_patch": pairs})
	}
	var writers sync.WaitGroup
	want := object{"stays": "1"}
	for i := range 8 {
		want[fmt.Sprint(i)] = "set"
		writers.Go(func() { patch(p.Token, object{fmt.Sprint(i): "set", "goes": nil}) })
	}
	writers.Wait()

	many := object{}
	for i := range 42 {
		many[fmt.Sprint("more", i)] = ""
	}
	e.Want(patch(p.Token, many), 409, "metadata_limit")
	e.Want(patch(apitest.SecretOf(key), object{"stays": "pro"}), 403, "forbidden")
	for _, wrong := range []any{nil, "text", object{"a": 1}, object{"": nil}, object{"a": strings.Repeat("x", 501)}} {
		e.Want(patch(p.Token, wrong), 422, "invalid_input")
	}
	e.Want(e.Send("PATCH", apitest.PathOf(key), p.Token, object{"metadata": nil, "metadata_patch": object{}}), 422, "invalid_input")
	apitest.WantFields(t, patch(p.Token, object{}).Object(t), object{"metadata": want})
}

func TestCreateKey_AKeyNeedsNoOrganization(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	body := object{"name": "k", "scopes": []string{"events:read"}}
	a := e.Send("POST", apitest.KeyListPath, apitest.SecretOf(e.KeyWith(p.Token, p.Org, nil)), body)
	e.Want(a, 201, "")
	apitest.WantFields(t, a.Object(t), object{"organization_id": p.Org})
	e.Want(e.Send("POST", apitest.KeyListPath, p.Token, body), 422, "invalid_input")
}
