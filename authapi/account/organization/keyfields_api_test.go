package organization_test

import (
	"bytes"
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/edge"
	"sluice/authapi/operator"
	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
	"sluice/authapi/replica"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// wantEntries checks that a list has exactly these entries, in order. It reads them one per page.
func wantEntries(e *apitest.API, by, list string, entries ...object) {
	e.T.Helper()
	var got, want []any
	for _, k := range entries {
		want = append(want, k["id"])
	}
	for cursor, more := "", true; more; {
		a := e.Send("GET", list+"&limit=1&cursor="+cursor, by, nil)
		e.Want(a, 200, "")
		for _, k := range a.Object(e.T)["data"].([]any) {
			got = append(got, k.(object)["id"])
		}
		cursor, more = a.Object(e.T)["next_cursor"].(string)
	}
	if apitest.Encode(got) != apitest.Encode(want) {
		e.T.Errorf("%s lists %v, want %v", list, got, want)
	}
}

func manyPairs(n int, value string) object {
	pairs := object{}
	for i := range n {
		pairs[fmt.Sprintf("%040d", i)] = value
	}
	return pairs
}

func TestKeyFields_Bounds(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	largest := object{"name": "k", "organization_id": p.Org, "scopes": []string{"*"}, "owner": strings.Repeat("😀", 200), "metadata": manyPairs(50, strings.Repeat("v", 500))}
	a := e.Send("POST", apitest.KeyListPath, p.Token, largest, "Idempotency-Key", "largest")
	e.Want(a, 201, "")
	key := a.Object(t)
	for field, values := range map[string][]any{
		"owner":   {"", " a", "a\r\nX-Auth-User: b", "a\x00", strings.Repeat("a", 201), 7},
		"enabled": {nil, "false", 0},
		"metadata": {
			"a", object{"a": 1}, object{"a": nil}, object{"": "b"}, object{"a": "\x00"}, manyPairs(51, ""), manyPairs(1, strings.Repeat("v", 501)),
			manyPairs(50, strings.Repeat("ü", 500)), object{strings.Repeat("n", 41): ""},
		},
		"allowed_networks": {"10.0.0.0/8", []any{nil}, []string{"10.0.0.1/8"}, []string{"example.com"}, []string{"fe80::1%eth0"}, strings.Fields(strings.Repeat("::1 ", 51))},
	} {
		for _, value := range values {
			body := object{"name": "changed", field: value}
			if !e.Fields(e.PostKey(p.Token, p.Org, body))[field] || !e.Fields(e.Send("PATCH", apitest.PathOf(key), p.Token, body))[field] {
				t.Errorf("%s = %v: the field is not named", field, value)
			}
		}
	}
	apitest.WantFields(t, e.Send("GET", apitest.PathOf(key), p.Token, nil).Object(t), largest)
	apitest.WantFields(t, e.PatchKey(p.Token, key, object{"allowed_networks": []string{"::ffff:192.0.2.1", "192.0.2.1", "2001:DB8::/32"}}),
		object{"allowed_networks": []string{"192.0.2.1/32", "2001:db8::/32"}, "metadata": largest["metadata"]})
	apitest.WantFields(t, e.PatchKey(p.Token, key, object{"owner": nil, "metadata": nil, "allowed_networks": nil}),
		object{"owner": nil, "metadata": object{}, "allowed_networks": []string{}, "enabled": true})
}

func TestKeyFields_Filters(t *testing.T) {
	t.Parallel()
	for _, change := range []func(*authapi.Config){nil, func(c *authapi.Config) { c.State = struct{ replica.State }{c.State} }} { // without the index
		e := apitest.StartAccounts(t, change)
		p := e.Register()
		a := e.KeyWith(p.Token, p.Org, object{"owner": "cus_1", "metadata": object{"url": "a:b"}})
		b := e.KeyWith(p.Token, p.Org, object{"owner": "cus_10", "enabled": false, "environment": "test"})
		c := e.KeyWith(p.Token, p.Org, object{"owner": "cus_1"})
		for query, want := range map[string][]object{
			"owner=cus_1": {a, c}, "owner=cus": nil, "enabled=false": {b}, "enabled=true&owner=cus_10": nil, "metadata=url:a:b": {a}, "metadata=url:a": nil,
			"prefix=sk_l": {a, c}, "prefix=" + apitest.SecretOf(b)[:12]: {b}, "prefix=" + apitest.SecretOf(b)[:15]: {b},
		} {
			wantEntries(e, p.Token, apitest.KeyListPath+"?"+query, want...)
		}
		e.PatchKey(p.Token, a, object{"owner": "cus_10"})
		e.Want(e.Send("DELETE", apitest.PathOf(c), p.Token, nil), 204, "")
		wantEntries(e, p.Token, apitest.KeyListPath+"?owner=cus_1")
		wantEntries(e, p.Token, apitest.KeyListPath+"?owner=cus_10", a, b)
		for _, query := range []string{"prefix=" + apitest.SecretOf(a), "owner=", "prefix=", "owner=a%00b", "enabled=yes", "metadata=url"} {
			e.Want(e.Send("GET", apitest.KeyListPath+"?"+query, p.Token, nil), 422, "invalid_input")
		}
	}
}

func TestKeyFields_Switch(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	f := e.Family(p)
	all := []object{f.Key, f.Child, f.Grandchild, {"key": e.KeyToken(f.Child, "")}}
	e.PatchKey(p.Token, f.Key, object{"enabled": false})
	e.WantKeys("disabled", 401, all...)
	apitest.WantFields(t, e.VerifyBearer(apitest.SecretOf(f.Key)).Object(t), object{"detail": "the API key is disabled"})
	apitest.WantFields(t, e.Events(p.Token, "?event=api_key.updated")[0]["detail"], object{"enabled": "false"})
	e.Want(e.Send("PATCH", apitest.PathOf(f.Child), p.Token, object{"enabled": true}), 409, "conflict")
	apitest.WantFields(t, e.Send("GET", apitest.PathOf(f.Child), p.Token, nil).Object(t), object{"enabled": false, "disabled_by": f.Key["id"]})
	all[0] = e.Send("POST", apitest.PathOf(f.Key)+"/rotate", p.Token, nil).Object(t)
	e.WantKeys("rotated", 401, all...)
	e.PatchKey(p.Token, f.Key, object{"enabled": true})
	e.WantKeys("enabled", 200, all...)

	operate := func(enabled bool) {
		if _, err := e.Server.Operator.SetKeyEnabled(t.Context(), operator.Operator{}, f.Key["id"].(string), enabled, ""); err != nil {
			t.Fatal(err)
		}
	}
	operate(false)
	apitest.WantFields(t, e.PatchKey(p.Token, f.Key, object{"enabled": false}), object{"disabled_by": "operator"})
	e.Want(e.Send("PATCH", apitest.PathOf(f.Key), p.Token, object{"enabled": true}), 403, "forbidden")
	e.Want(e.Send("DELETE", apitest.PathOf(f.Key)+"?keep_children=true", p.Token, nil), 403, "forbidden")
	if _, err := e.Server.Operator.SetKeyEnabled(t.Context(), operator.Operator{}, f.Child["id"].(string), true, ""); err == nil {
		t.Error("an operator was told that a key is enabled, although its maker is not")
	}
	e.WantKeys("disabled by an operator", 401, all...)
	operate(true)
	e.WantKeys("enabled by an operator", 200, all...)
}

func TestKeyFields_CloseWebSockets(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(*state.APIKey){
		"disabled": func(k *state.APIKey) { k.DisabledBy = state.ByOrganization },
		"networks": func(k *state.APIKey) { k.Networks = "192.0.2.0/24" },
		"owner":    func(k *state.APIKey) { k.Owner = "cus_2" },
	} {
		e, _ := apitest.StartSocketGateway(t, func(c *authapi.Config, _ *route.Route) { apitest.TrustLoopback(c) })
		secret, record := apitest.NewKey("events:read")
		e.PutOrganization(record.OrganizationID, "")
		e.Cluster.PutKey(record)
		other := e.MustSocket(e.PutKey(func(k *state.APIKey) { k.Owner, k.Networks = "cus_1", "6.6.6.0/24" }, "events:read"))
		conn := e.MustSocket(secret)
		change(&record)
		e.Cluster.PutKey(record)
		apitest.WantEnd(t, conn, name)
		if err := apitest.Echo(t, other, "another key's"); err != nil {
			t.Error(err)
		}
	}
}

func TestKeyFields_NetworksAndHeaders(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, func(c *authapi.Config) { c.Auth.ForwardedMetadata = []string{"plan", "long", "note", "absent"} })
	p := e.Register()
	fields := object{
		"owner": "Müller & Co", "allowed_networks": []string{"127.0.0.1/32", "2001:db8::/32"},
		"metadata": object{"plan": "pro", "note": "a\r\n&b=c", "private": "x", "long": strings.Repeat("ü", 500)},
	}
	key, asker := e.KeyWith(p.Token, p.Org, fields), e.KeyWith(p.Token, p.Org, nil)
	for i, secret := range []string{apitest.SecretOf(key), e.KeyToken(key, "")} {
		a := e.Send("GET", "/api/v1/auth/verify", secret, nil, apitest.ForwardedFor, "192.0.2.1")
		e.Want(a, 403, "network_not_allowed")
		if left := a.Header.Get("X-RateLimit-Remaining"); left != "1000000" {
			t.Errorf("the address has %s left", left)
		}
		for _, source := range []netip.Addr{{}, netip.MustParseAddr("192.0.2.1")} {
			d := edge.Description{Method: "GET", Host: "a", Path: "/", Source: source, Headers: []web.HeaderPair{{Name: "authorization", Value: "Bearer " + secret}}}
			if got := e.Server.Edge.CheckDescribed(&d); !bytes.Contains(got.Body, []byte("network_not_allowed")) {
				t.Errorf("described from %v: %s", source, got.Body)
			}
		}
		h := e.Send("GET", "/api/v1/auth/verify", secret, nil, apitest.ForwardedFor, "2001:db8::7").Header
		if h.Get("X-Auth-Owner") != fields["owner"] || h.Get("X-Auth-Metadata") != "plan=pro&note=a%0D%0A%26b%3Dc" || h.Get("X-RateLimit-Remaining") != fmt.Sprint(999_998-i) {
			t.Errorf("headers = %v", h)
		}
		apitest.WantFields(t, e.Form("/oauth2/introspect", apitest.SecretOf(asker), "token="+secret).Object(t), fields)
	}
	e.PatchKey(p.Token, key, object{"metadata": object{"plan": "free"}})
	if got := e.VerifyBearer(apitest.SecretOf(key)).Header.Get("X-Auth-Metadata"); got != "plan=free" {
		t.Errorf("after a change: %q", got)
	}
}

func TestKeyFields_OwnersShareALimit(t *testing.T) {
	t.Parallel()
	for _, by := range [][]policy.Dimension{{policy.ByOwner}, {policy.ByOwner, policy.ByAddress}} {
		e := apitest.StartAccounts(t, func(c *authapi.Config) {
			c.Limit.Policies = []policy.Policy{{Name: "customer", By: by, Rule: apitest.Rule(2)}}
		})
		p, q := e.Register(), e.Register()
		key := func(p apitest.Person, owner any) object { return e.KeyWith(p.Token, p.Org, object{"owner": owner}) }
		want := func(status int, keys ...object) {
			t.Helper()
			for i, k := range keys {
				if got := e.VerifyBearer(apitest.SecretOf(k)).Status; got != status {
					t.Errorf("by %v, key %d: got %d, want %d", by, i, got, status)
				}
			}
		}
		want(200, key(p, "a"), key(p, "a"))
		want(429, key(p, "a"))
		want(200, key(p, "b"), key(q, "a"), key(p, nil), key(p, nil), key(p, nil))
	}
}

func TestKeyFields_NoKeyWidensItself(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	fields := object{"owner": "a", "metadata": object{"plan": "free"}, "allowed_networks": []string{"127.0.0.0/8"}}
	key := e.KeyWith(p.Token, p.Org, fields)
	self := apitest.SecretOf(key)
	child := e.KeyWith(self, p.Org, object{"owner": nil, "enabled": false})
	apitest.WantFields(t, child, fields)
	e.PatchKey(self, key, fields) // a form repeats what it does not change
	for _, wider := range []object{{"owner": "b"}, {"metadata": object{"plan": "pro"}}, {"allowed_networks": []string{"0.0.0.0/0"}}} {
		e.Want(e.PostKey(self, p.Org, wider), 403, "forbidden")
		e.Want(e.Send("PATCH", apitest.PathOf(key), self, wider), 403, "forbidden")
	}
	for _, wider := range []object{{"owner": nil}, {"metadata": nil}, {"allowed_networks": nil}, {"enabled": true}, {"rate_limit": object{"limit": 9, "window_seconds": 1}}} {
		e.Want(e.Send("PATCH", apitest.PathOf(child), self, wider), 403, "forbidden")
	}
	open := e.KeyWith(p.Token, p.Org, object{"owner": "a", "metadata": fields["metadata"], "scopes": []string{"events:read"}})
	e.Want(e.Send("POST", apitest.PathOf(open)+"/rotate", self, nil), 403, "forbidden")
	e.Want(e.Send("PATCH", apitest.PathOf(open), self, object{"scopes": []string{"*"}}), 403, "forbidden")
	e.Want(e.Send("POST", apitest.PathOf(child)+"/rotate", self, nil), 200, "")
	admin := object{"user_id": e.Register().ID, "role": "admin"}
	for _, bound := range []string{"owner", "allowed_networks"} {
		by := apitest.SecretOf(e.KeyWith(p.Token, p.Org, object{bound: fields[bound]}))
		e.Want(e.Send("POST", "/api/v1/organizations/"+p.Org+"/members", by, admin), 403, "forbidden")
	}
}

func TestKeyFields_OwnersKeepTheirTerms(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	limited := func(limit, seconds int) object {
		return object{"owner": "a", "rate_limit": object{"limit": limit, "window_seconds": seconds}}
	}
	self := apitest.SecretOf(e.KeyWith(p.Token, p.Org, limited(50, 60)))
	apitest.WantFields(t, e.KeyWith(self, p.Org, nil), limited(50, 60))
	e.KeyWith(self, p.Org, limited(49, 60))
	for _, better := range []object{limited(51, 60), limited(50, 1), {"owner": "a", "metadata": object{"plan": "trial"}}} {
		e.Want(e.PostKey(self, p.Org, better), 403, "forbidden")
		better["expires_at"] = "2040-01-01T00:00:00Z"
		trial := e.KeyWith(p.Token, p.Org, better)
		e.Want(e.Send("POST", apitest.PathOf(trial)+"/rotate", self, nil), 403, "forbidden")
		e.Want(e.Send("PATCH", apitest.PathOf(trial), self, object{"expires_at": nil}), 403, "forbidden")
		e.PatchKey(self, trial, object{"expires_at": "2039-01-01T00:00:00Z"})
	}
}

func TestKeyFields_NothingWidensBeyondTheNetworks(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	self := apitest.SecretOf(e.KeyWith(p.Token, p.Org, object{"allowed_networks": []string{"127.0.0.0/8"}}))
	fields := object{
		"owner": "a", "metadata": object{"a": "b"}, "enabled": false, "expires_at": "2040-01-01T00:00:00Z", "rate_limit": object{"limit": 1, "window_seconds": 1},
	}
	inside, outside := e.KeyWith(self, p.Org, fields), e.KeyWith(p.Token, p.Org, fields)
	for _, wider := range []object{{"owner": nil}, {"metadata": nil}, {"enabled": true}, {"expires_at": nil}, {"rate_limit": nil}} {
		e.Want(e.Send("PATCH", apitest.PathOf(outside), self, wider), 403, "forbidden")
		e.PatchKey(self, inside, wider)
	}
	e.PatchKey(self, outside, fields)
}

func TestKeyFields_Organizations(t *testing.T) {
	t.Parallel()
	const path = "/api/v1/organizations"
	e := apitest.StartAccounts(t, nil)
	p, q := e.Register(), e.Register()
	key := e.CreateKey(p.Token, p.Org, "organizations:manage")
	body := object{"name": "Acme", "owner_id": q.ID, "metadata": object{"customer": "cus_1"}}
	e.Want(e.Send("POST", path, apitest.SecretOf(key), body), 404, "not_found")
	e.Join(q, p.Org, "viewer")
	e.Want(e.Send("POST", path, apitest.SecretOf(key), object{"name": "Acme"}), 403, "forbidden")
	e.Want(e.Send("POST", path, p.Token, body), 422, "invalid_input")
	e.Want(e.Send("POST", path, e.KeyToken(key, ""), body), 403, "forbidden")
	e.Want(e.Send("POST", path, apitest.SecretOf(e.CreateKey(p.Token, p.Org, "organizations:read")), body), 403, "insufficient_scope")
	e.Want(e.Send("POST", path, apitest.SecretOf(key), body, "Idempotency-Key", "acme"), 201, "")
	org := e.Send("POST", path, apitest.SecretOf(key), body, "Idempotency-Key", "acme").Object(t)
	wantEntries(e, q.Token, path+"?metadata=customer:cus_1", org)
	at := path + "/" + org["id"].(string)
	e.Want(e.Send("GET", at, apitest.SecretOf(key), nil), 404, "not_found")
	e.Want(e.Send("PATCH", at, q.Token, object{"name": "New"}), 200, "")
	apitest.WantFields(t, e.Send("GET", at, q.Token, nil).Object(t), object{"role": "owner", "metadata": body["metadata"]})
	e.Want(e.Send("PATCH", at, q.Token, object{"metadata": nil}), 200, "")
	apitest.WantFields(t, e.Send("GET", at, q.Token, nil).Object(t), object{"name": "New", "metadata": object{}})
	if _, err := e.Server.Operator.SetUserDisabled(t.Context(), operator.Operator{}, q.ID, true, ""); err != nil {
		t.Fatal(err)
	}
	e.Want(e.Send("POST", path, apitest.SecretOf(key), body), 404, "not_found")
}
