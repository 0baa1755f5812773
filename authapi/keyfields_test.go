package authapi_test

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"net/netip"
	"strings"
	"testing"

	"sluice/authapi"
	"sluice/authapi/credential"
	"sluice/raftfsm/state"
)

const (
	keyListPath = "/api/v1/api-keys"
	forwarded   = "X-Forwarded-For"
)

func secretOf(key object) string { return key["key"].(string) }
func pathOf(key object) string   { return keyListPath + "/" + key["id"].(string) }

// postKey asks for a key with all scopes and these fields.
func (e *edge) postKey(by, org string, fields object) answer {
	e.t.Helper()
	body := object{"name": "k", "organization_id": org, "scopes": []string{"*"}}
	maps.Copy(body, fields)
	return e.send("POST", keyListPath, by, body)
}

func (e *edge) keyWith(by, org string, fields object) object {
	e.t.Helper()
	a := e.postKey(by, org, fields)
	e.want(a, 201, "")
	return a.object(e.t)
}

func (e *edge) patchKey(by string, key, fields object) object {
	e.t.Helper()
	a := e.send("PATCH", pathOf(key), by, fields)
	e.want(a, 200, "")
	return a.object(e.t)
}

// wantEntries checks that a list has exactly these entries, in order. It reads them one per page.
func (e *edge) wantEntries(by, list string, entries ...object) {
	e.t.Helper()
	var got, want []any
	for _, k := range entries {
		want = append(want, k["id"])
	}
	for cursor, more := "", true; more; {
		a := e.send("GET", list+"&limit=1&cursor="+cursor, by, nil)
		e.want(a, 200, "")
		for _, k := range a.object(e.t)["data"].([]any) {
			got = append(got, k.(object)["id"])
		}
		cursor, more = a.object(e.t)["next_cursor"].(string)
	}
	if encode(got) != encode(want) {
		e.t.Errorf("%s lists %v, want %v", list, got, want)
	}
}

// wantFields checks some fields of an object.
func wantFields(t *testing.T, got any, want object) {
	t.Helper()
	for name, value := range want {
		if encode(got.(object)[name]) != encode(value) {
			t.Errorf("%s is not %s in %s", name, encode(value), encode(got))
		}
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
	e := newAccounts(t, nil)
	p := e.register()
	largest := object{"name": "k", "organization_id": p.org, "scopes": []string{"*"}, "owner": strings.Repeat("😀", 200), "metadata": manyPairs(50, strings.Repeat("v", 500))}
	a := e.send("POST", keyListPath, p.token, largest, "Idempotency-Key", "largest")
	e.want(a, 201, "")
	key := a.object(t)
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
			if !e.fields(e.postKey(p.token, p.org, body))[field] || !e.fields(e.send("PATCH", pathOf(key), p.token, body))[field] {
				t.Errorf("%s = %v: the field is not named", field, value)
			}
		}
	}
	wantFields(t, e.send("GET", pathOf(key), p.token, nil).object(t), largest)
	wantFields(t, e.patchKey(p.token, key, object{"allowed_networks": []string{"::ffff:192.0.2.1", "192.0.2.1", "2001:DB8::/32"}}),
		object{"allowed_networks": []string{"192.0.2.1/32", "2001:db8::/32"}, "metadata": largest["metadata"]})
	wantFields(t, e.patchKey(p.token, key, object{"owner": nil, "metadata": nil, "allowed_networks": nil}),
		object{"owner": nil, "metadata": object{}, "allowed_networks": []string{}, "enabled": true})
}

func TestKeyFields_Filters(t *testing.T) {
	t.Parallel()
	for _, change := range []func(*authapi.Config){nil, func(c *authapi.Config) { c.State = struct{ authapi.State }{c.State} }} { // without the index
		e := newAccounts(t, change)
		p := e.register()
		a := e.keyWith(p.token, p.org, object{"owner": "cus_1", "metadata": object{"url": "a:b"}})
		b := e.keyWith(p.token, p.org, object{"owner": "cus_10", "enabled": false, "environment": "test"})
		c := e.keyWith(p.token, p.org, object{"owner": "cus_1"})
		for query, want := range map[string][]object{
			"owner=cus_1": {a, c}, "owner=cus": nil, "enabled=false": {b}, "enabled=true&owner=cus_10": nil, "metadata=url:a:b": {a}, "metadata=url:a": nil,
			"prefix=sk_l": {a, c}, "prefix=" + secretOf(b)[:12]: {b}, "prefix=" + secretOf(b)[:15]: {b},
		} {
			e.wantEntries(p.token, keyListPath+"?"+query, want...)
		}
		e.patchKey(p.token, a, object{"owner": "cus_10"})
		e.want(e.send("DELETE", pathOf(c), p.token, nil), 204, "")
		e.wantEntries(p.token, keyListPath+"?owner=cus_1")
		e.wantEntries(p.token, keyListPath+"?owner=cus_10", a, b)
		for _, query := range []string{"prefix=" + secretOf(a), "owner=", "prefix=", "owner=a%00b", "enabled=yes", "metadata=url"} {
			e.want(e.send("GET", keyListPath+"?"+query, p.token, nil), 422, "invalid_input")
		}
	}
}

func TestKeyFields_Switch(t *testing.T) {
	t.Parallel()
	e := newAccounts(t, nil)
	p := e.register()
	f := e.family(p)
	all := []object{f.key, f.child, f.grandchild, {"key": e.keyToken(f.child, "")}}
	e.patchKey(p.token, f.key, object{"enabled": false})
	e.wantKeys("disabled", 401, all...)
	wantFields(t, e.verifyBearer(secretOf(f.key)).object(t), object{"detail": "the API key is disabled"})
	wantFields(t, e.events(p.token, "?event=api_key.updated")[0]["detail"], object{"enabled": "false"})
	e.want(e.send("PATCH", pathOf(f.child), p.token, object{"enabled": true}), 409, "conflict")
	wantFields(t, e.send("GET", pathOf(f.child), p.token, nil).object(t), object{"enabled": false, "disabled_by": f.key["id"]})
	all[0] = e.send("POST", pathOf(f.key)+"/rotate", p.token, nil).object(t)
	e.wantKeys("rotated", 401, all...)
	e.patchKey(p.token, f.key, object{"enabled": true})
	e.wantKeys("enabled", 200, all...)

	operate := func(enabled bool) {
		if _, err := e.srv.SetKeyEnabled(t.Context(), authapi.Operator{}, f.key["id"].(string), enabled, ""); err != nil {
			t.Fatal(err)
		}
	}
	operate(false)
	wantFields(t, e.patchKey(p.token, f.key, object{"enabled": false}), object{"disabled_by": "operator"})
	e.want(e.send("PATCH", pathOf(f.key), p.token, object{"enabled": true}), 403, "forbidden")
	e.want(e.send("DELETE", pathOf(f.key)+"?keep_children=true", p.token, nil), 403, "forbidden")
	if _, err := e.srv.SetKeyEnabled(t.Context(), authapi.Operator{}, f.child["id"].(string), true, ""); err == nil {
		t.Error("an operator was told that a key is enabled, although its maker is not")
	}
	e.wantKeys("disabled by an operator", 401, all...)
	operate(true)
	e.wantKeys("enabled by an operator", 200, all...)
}

func TestKeyFields_CloseWebSockets(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(*state.APIKey){
		"disabled": func(k *state.APIKey) { k.DisabledBy = state.ByOrganization },
		"networks": func(k *state.APIKey) { k.Networks = "192.0.2.0/24" },
		"owner":    func(k *state.APIKey) { k.Owner = "cus_2" },
	} {
		e, _ := newSocketRoute(t, nil)
		secret, record := newKey("events:read")
		e.organization(record.OrganizationID, "")
		e.cluster.PutKey(record)
		other := e.mustSocket(e.key(func(k *state.APIKey) { k.Owner, k.Networks = "cus_1", "127.0.0.0/8" }, "events:read"))
		conn := e.mustSocket(secret)
		change(&record)
		e.cluster.PutKey(record)
		wantEnd(t, conn, name)
		if err := echo(t, other, "another key's"); err != nil {
			t.Error(err)
		}
	}
}

func TestKeyFields_NetworksAndHeaders(t *testing.T) {
	t.Parallel()
	e := newAccounts(t, func(c *authapi.Config) { c.Auth.ForwardedMetadata = []string{"plan", "long", "note", "absent"} })
	p := e.register()
	fields := object{
		"owner": "Müller & Co", "allowed_networks": []string{"127.0.0.1/32", "2001:db8::/32"},
		"metadata": object{"plan": "pro", "note": "a\r\n&b=c", "private": "x", "long": strings.Repeat("ü", 500)},
	}
	key, asker := e.keyWith(p.token, p.org, fields), e.keyWith(p.token, p.org, nil)
	for i, secret := range []string{secretOf(key), e.keyToken(key, "")} {
		a := e.send("GET", "/api/v1/auth/verify", secret, nil, forwarded, "192.0.2.1")
		e.want(a, 403, "network_not_allowed")
		if left := a.header.Get("X-RateLimit-Remaining"); left != "1000000" {
			t.Errorf("the address has %s left", left)
		}
		for _, source := range []netip.Addr{{}, netip.MustParseAddr("192.0.2.1")} {
			d := authapi.Description{Method: "GET", Host: "a", Path: "/", Source: source, Headers: []authapi.HeaderPair{{Name: "authorization", Value: "Bearer " + secret}}}
			if got := e.srv.CheckDescribed(&d); !bytes.Contains(got.Body, []byte("network_not_allowed")) {
				t.Errorf("described from %v: %s", source, got.Body)
			}
		}
		h := e.send("GET", "/api/v1/auth/verify", secret, nil, forwarded, "2001:db8::7").header
		if h.Get("X-Auth-Owner") != fields["owner"] || h.Get("X-Auth-Metadata") != "plan=pro&note=a%0D%0A%26b%3Dc" || h.Get("X-RateLimit-Remaining") != fmt.Sprint(999_998-i) {
			t.Errorf("headers = %v", h)
		}
		wantFields(t, e.form("/oauth2/introspect", secretOf(asker), "token="+secret).object(t), fields)
	}
	e.patchKey(p.token, key, object{"metadata": object{"plan": "free"}})
	if got := e.verifyBearer(secretOf(key)).header.Get("X-Auth-Metadata"); got != "plan=free" {
		t.Errorf("after a change: %q", got)
	}
}

func TestKeyFields_OwnersShareALimit(t *testing.T) {
	t.Parallel()
	for _, by := range [][]authapi.Dimension{{authapi.ByOwner}, {authapi.ByOwner, authapi.ByAddress}} {
		e := newAccounts(t, func(c *authapi.Config) {
			c.Limit.Policies = []authapi.Policy{{Name: "customer", By: by, Rule: rule(2)}}
		})
		p, q := e.register(), e.register()
		key := func(p person, owner any) object { return e.keyWith(p.token, p.org, object{"owner": owner}) }
		want := func(status int, keys ...object) {
			t.Helper()
			for i, k := range keys {
				if got := e.verifyBearer(secretOf(k)).status; got != status {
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
	e := newAccounts(t, nil)
	p := e.register()
	fields := object{"owner": "a", "metadata": object{"plan": "free"}, "allowed_networks": []string{"127.0.0.0/8"}}
	key := e.keyWith(p.token, p.org, fields)
	self := secretOf(key)
	child := e.keyWith(self, p.org, object{"owner": nil, "enabled": false})
	wantFields(t, child, fields)
	e.patchKey(self, key, fields) // a form repeats what it does not change
	for _, wider := range []object{{"owner": "b"}, {"metadata": object{"plan": "pro"}}, {"allowed_networks": []string{"0.0.0.0/0"}}} {
		e.want(e.postKey(self, p.org, wider), 403, "forbidden")
		e.want(e.send("PATCH", pathOf(key), self, wider), 403, "forbidden")
	}
	for _, wider := range []object{{"owner": nil}, {"metadata": nil}, {"allowed_networks": nil}, {"enabled": true}, {"rate_limit": object{"limit": 9, "window_seconds": 1}}} {
		e.want(e.send("PATCH", pathOf(child), self, wider), 403, "forbidden")
	}
	open := e.keyWith(p.token, p.org, object{"owner": "a", "metadata": fields["metadata"], "scopes": []string{"events:read"}})
	e.want(e.send("POST", pathOf(open)+"/rotate", self, nil), 403, "forbidden")
	e.want(e.send("PATCH", pathOf(open), self, object{"scopes": []string{"*"}}), 403, "forbidden")
	e.want(e.send("POST", pathOf(child)+"/rotate", self, nil), 200, "")
	admin := object{"user_id": e.register().id, "role": "admin"}
	for _, bound := range []string{"owner", "allowed_networks"} {
		by := secretOf(e.keyWith(p.token, p.org, object{bound: fields[bound]}))
		e.want(e.send("POST", "/api/v1/organizations/"+p.org+"/members", by, admin), 403, "forbidden")
	}
}

func TestKeyFields_OwnersKeepTheirTerms(t *testing.T) {
	t.Parallel()
	e := newAccounts(t, nil)
	p := e.register()
	limited := func(limit, seconds int) object {
		return object{"owner": "a", "rate_limit": object{"limit": limit, "window_seconds": seconds}}
	}
	self := secretOf(e.keyWith(p.token, p.org, limited(50, 60)))
	wantFields(t, e.keyWith(self, p.org, nil), limited(50, 60))
	e.keyWith(self, p.org, limited(49, 60))
	for _, better := range []object{limited(51, 60), limited(50, 1), {"owner": "a", "metadata": object{"plan": "trial"}}} {
		e.want(e.postKey(self, p.org, better), 403, "forbidden")
		better["expires_at"] = "2040-01-01T00:00:00Z"
		trial := e.keyWith(p.token, p.org, better)
		e.want(e.send("POST", pathOf(trial)+"/rotate", self, nil), 403, "forbidden")
		e.want(e.send("PATCH", pathOf(trial), self, object{"expires_at": nil}), 403, "forbidden")
		e.patchKey(self, trial, object{"expires_at": "2039-01-01T00:00:00Z"})
	}
}

func TestKeyFields_NothingWidensBeyondTheNetworks(t *testing.T) {
	t.Parallel()
	e := newAccounts(t, nil)
	p := e.register()
	self := secretOf(e.keyWith(p.token, p.org, object{"allowed_networks": []string{"127.0.0.0/8"}}))
	fields := object{
		"owner": "a", "metadata": object{"a": "b"}, "enabled": false, "expires_at": "2040-01-01T00:00:00Z", "rate_limit": object{"limit": 1, "window_seconds": 1},
	}
	inside, outside := e.keyWith(self, p.org, fields), e.keyWith(p.token, p.org, fields)
	for _, wider := range []object{{"owner": nil}, {"metadata": nil}, {"enabled": true}, {"expires_at": nil}, {"rate_limit": nil}} {
		e.want(e.send("PATCH", pathOf(outside), self, wider), 403, "forbidden")
		e.patchKey(self, inside, wider)
	}
	e.patchKey(self, outside, fields)
}

func TestKeyFields_Organizations(t *testing.T) {
	t.Parallel()
	const path = "/api/v1/organizations"
	e := newAccounts(t, nil)
	p, q := e.register(), e.register()
	key := e.createKey(p.token, p.org, "organizations:manage")
	body := object{"name": "Acme", "owner_id": q.id, "metadata": object{"customer": "cus_1"}}
	e.want(e.send("POST", path, secretOf(key), body), 404, "not_found")
	e.join(q, p.org, "viewer")
	e.want(e.send("POST", path, secretOf(key), object{"name": "Acme"}), 403, "forbidden")
	e.want(e.send("POST", path, p.token, body), 422, "invalid_input")
	e.want(e.send("POST", path, e.keyToken(key, ""), body), 403, "forbidden")
	e.want(e.send("POST", path, secretOf(e.createKey(p.token, p.org, "organizations:read")), body), 403, "insufficient_scope")
	e.want(e.send("POST", path, secretOf(key), body, "Idempotency-Key", "acme"), 201, "")
	org := e.send("POST", path, secretOf(key), body, "Idempotency-Key", "acme").object(t)
	e.wantEntries(q.token, path+"?metadata=customer:cus_1", org)
	at := path + "/" + org["id"].(string)
	e.want(e.send("GET", at, secretOf(key), nil), 404, "not_found")
	e.want(e.send("PATCH", at, q.token, object{"name": "New"}), 200, "")
	wantFields(t, e.send("GET", at, q.token, nil).object(t), object{"role": "owner", "metadata": body["metadata"]})
	e.want(e.send("PATCH", at, q.token, object{"metadata": nil}), 200, "")
	wantFields(t, e.send("GET", at, q.token, nil).object(t), object{"name": "New", "metadata": object{}})
	if _, err := e.srv.SetUserDisabled(t.Context(), authapi.Operator{}, q.id, true, ""); err != nil {
		t.Fatal(err)
	}
	e.want(e.send("POST", path, secretOf(key), body), 404, "not_found")
}

func (x clusterExport) Metadata(id string) (state.Metadata, error) {
	org, err := x.c.Organization(id)
	if org == nil {
		return "", err
	}
	return org.Metadata, nil
}

func TestKeyFields_ExportAndImport(t *testing.T) {
	t.Parallel()
	e := newAccounts(t, nil)
	p := e.register()
	fields := object{"owner": "cus_1", "metadata": object{"plan": "pro"}, "allowed_networks": []string{"192.0.2.0/24"}, "enabled": false}
	e.keyWith(p.token, p.org, fields)
	e.want(e.send("PATCH", organizationsPath+p.org, p.token, object{"metadata": object{"crm": "7"}}), 200, "")
	var out bytes.Buffer
	if err := authapi.WriteExport(&out, clusterExport{c: e.cluster}); err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(strings.TrimSpace(out.String()), "\n")
	other := newAccounts(t, nil)
	if _, err := other.srv.Import(t.Context(), &out, 1, false); err != nil {
		t.Fatal(err)
	}
	if org, err := other.cluster.Organization(p.org); org == nil || encode(org.Metadata) != `{"crm":"7"}` {
		t.Errorf("the imported organization: %+v, %v", org, err)
	}
	var line object
	if err := json.Unmarshal([]byte(lines[len(lines)-1]), &line); err != nil {
		t.Fatal(err)
	}
	const short = "old-0123456789abcdef"
	line["id"], line["prefix"], line["sha256"] = nil, "old-01", fmt.Sprintf("%x", sha256.Sum256([]byte(short)))
	if report := e.imports(line); report.Keys != 1 {
		t.Fatalf("import: %+v", report)
	}
	wantFields(t, e.send("GET", keyListPath+"?owner=cus_1&prefix=old-", p.token, nil).object(t)["data"].([]any)[0], fields)
	e.want(e.send("GET", keyListPath+"?prefix="+short, p.token, nil), 422, "invalid_input")
}

// Nodes of the previous version would stop at a log entry with the new fields, and would refuse keys with another prefix.
func TestKeyFields_WhileUpgrading(t *testing.T) {
	t.Parallel()
	e := newAccounts(t, func(c *authapi.Config) { c.Auth.KeyPrefix = "acme" })
	p := e.register()
	e.cluster.SetLevel(3)
	old := e.keyWith(p.token, p.org, nil)
	for _, f := range []object{{"owner": "a"}, {"metadata": object{"a": "b"}}, {"enabled": false}, {"allowed_networks": []string{"::1"}}} {
		e.want(e.postKey(p.token, p.org, f), 409, "conflict")
		e.want(e.send("PATCH", pathOf(old), p.token, f), 409, "conflict")
		maps.Copy(f, object{"type": "api_key", "name": "k", "organization_id": p.org, "scopes": []string{"*"}, "sha256": strings.Repeat("a", 64)})
		if report := e.imports(f); !strings.Contains(encode(report), "until all nodes") {
			t.Errorf("import: %+v", report)
		}
	}
	e.want(e.send("POST", "/api/v1/organizations", secretOf(old), object{"name": "n", "owner_id": p.id}), 409, "conflict")
	e.want(e.send("POST", "/api/v1/organizations", p.token, object{"name": "n", "metadata": object{"a": "b"}}), 409, "conflict")
	e.want(e.send("PATCH", "/api/v1/organizations/"+p.org, p.token, object{"metadata": nil}), 409, "conflict")
	if _, err := e.srv.RotateKey(t.Context(), authapi.Operator{}, old["id"].(string), 0, ""); err == nil {
		t.Error("an operator rotated a key")
	}

	e.cluster.SetLevel(4)
	key := e.keyWith(p.token, p.org, nil)
	secret := secretOf(key)
	if !strings.HasPrefix(secretOf(old), "sk_live_") || !strings.HasPrefix(secret, "acme_live_") || key["prefix"] != secret[:14] || !credential.KeyForm([]byte(secret)) {
		t.Errorf("keys %v and %v", old, key)
	}
	e.wantKeys("both prefixes", 200, old, key)
	wantFields(t, e.verifyBearer(secret[:40]).object(t), object{"detail": "the API key is mistyped"})
	renamed := newEdge(t, func(c *authapi.Config) { c.State, c.Auth.KeyPrefix = e.cluster, "globex" })
	renamed.wantKeys("after the next change of the prefix", 200, old, key)
}
