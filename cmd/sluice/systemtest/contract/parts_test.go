package contract

import (
	"encoding/base64"
	"encoding/json"
	"maps"
	"net/http"
	"net/url"
	"strings"

	"sluice/cmd/sluice/systemtest/internal/harness"
)

// The parts of TestContract_Long, each about some rows of the API.

func (w *contractClient) accounts(who people) {
	const register, login, me = "POST /api/v1/auth/register", "POST /api/v1/auth/login", "GET /api/v1/auth/me"
	const refresh, password = "POST /api/v1/auth/refresh", "POST /api/v1/auth/password"
	pair := []string{"token", "token_type", "expires_at", "refresh_token", "refresh_expires_at"}
	name, secret := harness.Unique("walker"), "seven lamps by the tide"
	body := func(name, email string) harness.Object {
		return harness.Object{"username": name, "email": email, "password": secret}
	}
	res := w.once(call{op: register, body: body(name, name+"@example.com")}, 201, body(name+"x", name+"@example.com"))
	w.has(res, append(pair, "user", "organization")...)
	first := res.Field(w.t, "token")

	signIn := func(password string) harness.Response {
		return w.do(call{op: login, body: harness.Object{"username": name + "@example.com", "password": password}}, 200)
	}
	res = signIn(secret)
	w.has(res, pair...)

	spend := func(token string) harness.Response {
		return w.do(call{op: refresh, body: harness.Object{"refresh_token": token}}, 200)
	}
	zero := res.Field(w.t, "refresh_token")
	one := spend(zero)
	w.has(one, pair...)
	again := spend(zero)
	if one.Field(w.t, "refresh_token") != again.Field(w.t, "refresh_token") {
		w.t.Error("two successors of one refresh token")
	}
	two := spend(one.Field(w.t, "refresh_token"))
	if spend(zero).Field(w.t, "refresh_token") != two.Field(w.t, "refresh_token") {
		w.t.Error("a token that is two refreshes behind does not get the newest pair")
	}
	w.do(call{op: "POST /api/v1/auth/logout", token: two.Field(w.t, "token")}, 204)
	w.do(call{op: me, token: two.Field(w.t, "token"), code: "invalid_credential"}, 401)

	w.has(w.do(call{op: me, token: first}, 200), "user", "auth")
	if res := w.do(call{op: me, key: who.foreign}, 200); !strings.Contains(string(res.Body), `"user":null`) {
		w.t.Errorf("me of a key: %v", res)
	}

	const sessions, endSession = "GET /api/v1/auth/sessions", "DELETE /api/v1/auth/sessions/{id}"
	second := signIn(secret).Field(w.t, "token")
	w.has(w.do(call{op: sessions, token: first}, 200), "data", "next_cursor")
	page := w.do(call{op: sessions, token: first, query: "?limit=1"}, 200)
	next := w.do(call{op: sessions, token: first, query: "?limit=1&cursor=" + page.Field(w.t, "next_cursor")}, 200)
	var list struct{ Data []struct{ ID string } }
	if err := json.Unmarshal(next.Body, &list); err != nil || len(list.Data) != 1 {
		w.t.Fatalf("second page: %v", next)
	}
	w.do(call{op: endSession, args: []string{list.Data[0].ID}, token: first}, 204)
	w.do(call{op: me, token: second, code: "invalid_credential"}, 401)

	changed := secret + " and more"
	other := signIn(secret).Field(w.t, "token")
	w.do(call{op: password, token: first, body: harness.Object{"current_password": secret, "new_password": changed}}, 204)
	w.do(call{op: me, token: first}, 200)
	w.do(call{op: me, token: other, code: "invalid_credential"}, 401)

	other = signIn(changed).Field(w.t, "token")
	w.changedAtOnce()
	w.do(call{op: "POST /api/v1/auth/logout", token: other}, 204)
	w.do(call{op: me, token: other, code: "invalid_credential"}, 401)
	w.do(call{op: "POST /api/v1/auth/logout-all", token: first}, 204)
	w.do(call{op: me, token: first, code: "invalid_credential"}, 401)

	const end = "DELETE /api/v1/auth/me"
	last := signIn(changed).Field(w.t, "token")
	w.do(call{op: end, token: last, body: harness.Object{"password": changed}}, 204)
	w.do(call{op: me, token: last, code: "invalid_credential"}, 401)
	w.do(call{op: login, body: harness.Object{"username": name, "password": changed}, code: "invalid_credentials"}, 401)

	// A one-time password opens nothing but the way to another.
	once, _, _ := strings.Cut(w.c.Operate(w.t, 2, "user", "set-password", who.free.Username), "\n")
	w.do(call{op: login, body: harness.Object{"username": who.free.Username, "password": once}, code: "password_change_required"}, 403)
}

func (w *contractClient) organizations(who people, at *place) {
	const all, one, members = "POST /api/v1/organizations", "/api/v1/organizations/{id}", "/api/v1/organizations/{id}/members"
	const member = members + "/{user_id}"
	owner, admin := who.byRole["owner"], who.byRole["admin"]
	w.has(w.once(call{op: all, token: owner.Token, body: harness.Object{"name": "Once"}}, 201, harness.Object{"name": "Twice"}),
		"id", "name", "personal", "plan", "role", "created_at")
	w.atOnce(owner)
	page := w.do(call{op: "GET /api/v1/organizations", token: owner.Token, query: "?limit=1"}, 200)
	w.do(call{op: "GET /api/v1/organizations", token: owner.Token, query: "?cursor=" + page.Field(w.t, "next_cursor")}, 200)
	w.do(call{op: "PATCH " + one, args: []string{at.id}, token: owner.Token, body: harness.Object{"plan": "gold"}, code: "forbidden"}, 403)

	add := call{op: "POST " + members, args: []string{at.id}, token: owner.Token, body: harness.Object{"user_id": who.stranger.UserID, "role": "viewer"}}
	w.has(w.once(add, 201, harness.Object{"user_id": who.stranger.UserID, "role": "admin"}), "user_id", "username", "role", "created_at")
	add.code = "already_member"
	w.do(add, 409)
	page = w.do(call{op: "GET " + members, args: []string{at.id}, token: owner.Token, query: "?limit=2"}, 200)
	w.do(call{op: "GET " + members, args: []string{at.id}, token: owner.Token, query: "?cursor=" + page.Field(w.t, "next_cursor")}, 200)

	w.do(call{op: "DELETE " + member, args: []string{at.id, who.stranger.UserID}, token: who.stranger.Token}, 204) // leaves
	w.do(call{op: "GET " + one, args: []string{at.id}, token: who.stranger.Token, code: "not_found"}, 404)

	const transfer = "POST " + one + "/transfer"
	p := w.place(who)
	w.once(call{op: transfer, args: []string{p.id}, token: owner.Token, body: harness.Object{"user_id": admin.UserID}}, 200, harness.Object{"username": admin.Username})
}

func (w *contractClient) keys(who people, at *place) {
	const all, one = "/api/v1/api-keys", "/api/v1/api-keys/{id}"
	owner := who.byRole["owner"]
	body := harness.Object{"name": "walked", "organization_id": at.id, "scopes": []string{"triggers:read"}, "environment": "test",
		"expires_at": "2099-01-01T00:00:00Z", "rate_limit": harness.Object{"limit": 7, "window_seconds": 60}}
	other := maps.Clone(body)
	other["name"] = "another"
	res := w.once(call{op: "POST " + all, token: owner.Token, body: body}, 201, other)
	w.has(res, "id", "key", "prefix", "name", "organization_id", "scopes", "environment", "created_at", "expires_at", "last_used_at")
	id, secret := res.Field(w.t, "id"), res.Field(w.t, "key")
	if !strings.HasPrefix(secret, "sk_test_") || len(secret) != len("sk_test_")+38 {
		w.t.Errorf("the key is %d long", len(secret))
	}
	if res := w.do(call{op: "GET " + one, args: []string{id}, token: owner.Token}, 200); strings.Contains(string(res.Body), secret) {
		w.t.Error("the secret is shown again")
	}
	page := w.do(call{op: "GET " + all, token: owner.Token, query: "?limit=2&organization_id=" + at.id}, 200)
	w.do(call{op: "GET " + all, token: owner.Token, query: "?organization_id=" + at.id + "&cursor=" + page.Field(w.t, "next_cursor")}, 200)

	edit := call{op: "PATCH " + one, args: []string{id}, token: owner.Token, body: harness.Object{"name": "renamed", "rate_limit": nil}}
	if res := w.do(edit, 200); res.Field(w.t, "name") != "renamed" {
		w.t.Errorf("renamed: %v", res)
	}

	rotate := call{op: "POST " + one + "/rotate", args: []string{id}, token: owner.Token, body: harness.Object{"grace_period_seconds": 600}}
	rotated := w.once(rotate, 200, harness.Object{"grace_period_seconds": 601})
	w.has(rotated, "id", "key", "name", "rotated_at", "previous_key_valid_until")
	w.do(call{op: "GET /api/v1/auth/me", key: secret}, 200)
	w.do(call{op: "GET /api/v1/auth/me", key: rotated.Field(w.t, "key")}, 200)
	rotate.body = nil
	last := w.do(rotate, 200).Field(w.t, "key")
	for _, old := range []string{secret, rotated.Field(w.t, "key")} {
		w.do(call{op: "GET /api/v1/auth/me", key: old, code: "invalid_credential"}, 401)
	}
	w.do(call{op: "GET /api/v1/auth/me", key: last}, 200)
	// Two at once swap the same secret: one does.
	w.race(id, owner)

	remove := call{op: "DELETE " + one, args: []string{id}, token: owner.Token}
	w.do(remove, 204)
	remove.code = "not_found"
	w.do(remove, 404)
	w.do(call{op: "GET " + one, args: []string{id}, token: owner.Token, code: "not_found"}, 404)
	log := w.do(call{op: "GET /api/v1/audit-logs", key: at.keys["audit-logs:read"], query: "?event=api_key.*&subject=" + id}, 200)
	for _, event := range []string{"created", "updated", "rotated", "revoked"} {
		if !strings.Contains(string(log.Body), `"api_key.`+event+`"`) {
			w.t.Errorf("no api_key.%s in %v", event, log)
		}
	}
}

// atOnce sends one request with an Idempotency-Key several times at the same moment: whatever is answered, it happened once. It does
// so until a node has answered that the first is in flight.
func (w *contractClient) atOnce(owner harness.Account) {
	w.t.Helper()
	for turn := range w.c.URLs {
		here, next := w.c.URLs[turn], w.c.URLs[(turn+1)%len(w.c.URLs)]
		met := false
		for tries := 0; tries < 20 && !met; tries++ {
			r := harness.Request{Method: "POST", Path: "/api/v1/organizations", Token: owner.Token, Address: harness.NewAddress(),
				Body: harness.Object{"name": "At once"}, Header: map[string]string{"Idempotency-Key": harness.Unique("once")}}
			made := ""
			for _, res := range harness.AnswersOf(w.t, []string{here, here, next, next}, r, r, r, r) {
				switch {
				case res.Status == http.StatusConflict && res.Field(w.t, "code") == "idempotency_key_in_use":
					met = true
				case res.Status == http.StatusCreated && (made == "" || made == string(res.Body)):
					made = string(res.Body)
				default:
					w.t.Errorf("at once: %v, and %s", res, made)
				}
			}
			if made == "" {
				w.t.Error("none of four happened")
			}
		}
		if !met {
			w.t.Errorf("none of many requests met its twin in flight at %s or %s", here, next)
		}
	}
}

// race rotates a key at all nodes at the same moment. Each of these either happens or is a 409.
func (w *contractClient) race(id string, owner harness.Account) {
	const op = "POST /api/v1/api-keys/{id}/rotate"
	for range 50 {
		r := harness.Request{Method: "POST", Path: "/api/v1/api-keys/" + id + "/rotate", Token: owner.Token, Address: harness.NewAddress()}
		good := 0
		for _, res := range harness.AnswersOf(w.t, w.c.URLs, r, r, r) {
			w.seen[op][res.Status] = true
			switch res.Status {
			case http.StatusOK:
				good++
			case http.StatusConflict:
			default:
				w.t.Fatalf("rotated at once: %v", res)
			}
		}
		if good == 0 {
			w.t.Fatal("none of three rotations happened")
		}
		if w.seen[op][http.StatusConflict] {
			return
		}
	}
}

// changedAtOnce gives an account three new passwords at the same moment, at a node each: one of them holds, and no other.
func (w *contractClient) changedAtOnce() {
	w.t.Helper()
	a := harness.Register(w.t, w.c.URLs[0])
	current := a.Password
	for round := range 8 {
		var requests []harness.Request
		for range w.c.URLs {
			requests = append(requests, harness.Request{Method: "POST", Path: "/api/v1/auth/password", Token: a.Token, Address: harness.NewAddress(),
				Body: harness.Object{"current_password": current, "new_password": harness.Unique("the tide by seven lamps ")}})
		}
		changed := ""
		for i, res := range harness.AnswersOf(w.t, w.c.URLs, requests...) {
			w.seen[opPassword][res.Status] = true
			switch {
			case res.Status == http.StatusNoContent && changed == "":
				changed = requests[i].Body.(harness.Object)["new_password"].(string)
			case res.Status != http.StatusConflict && res.Status != http.StatusUnauthorized: // who came later has the old one no more
				w.t.Fatalf("round %d: changed at once: %v, after %q", round, res, changed)
			}
		}
		if changed == "" {
			w.t.Fatalf("round %d: none of three changes happened", round)
		}
		w.do(call{op: opLogin, body: harness.Object{"username": a.Username, "password": changed}}, 200)
		w.do(call{op: opLogin, body: harness.Object{"username": a.Username, "password": current}, code: "invalid_credentials"}, 401)
		if current = changed; w.seen[opPassword][http.StatusConflict] {
			return
		}
	}
}

// checks asks about keys of the callers' own, each time at another node: a token bucket of five has five units, wherever they
// are asked for.
func (w *contractClient) checks(who people, at *place) {
	const check = "POST /api/v1/limits/check"
	res := w.do(call{op: "POST /api/v1/api-keys", token: who.byRole["owner"].Token,
		body: harness.Object{"name": "c", "organization_id": at.id, "scopes": []string{"limits:check"}}}, 201)
	key := res.Field(w.t, "key")
	body := harness.Object{"key": harness.Unique("tenant"), "limit": 5, "window_seconds": 3600, "algorithm": "token_bucket", "burst": 5}
	for i := range 8 {
		res := w.do(call{op: check, key: key, body: body}, 200)
		if got := strings.Contains(string(res.Body), `"allowed":true`); got != (i < 5) {
			w.t.Errorf("check %d of a burst of 5: %v", i+1, res)
		}
	}

	const many = "POST /api/v1/limits/check-many"
	for range 2 {
		if res := w.do(call{op: many, key: key, body: harness.Object{"checks": []harness.Object{body}}}, 200); !strings.Contains(string(res.Body), `"allowed":false`) {
			w.t.Errorf("a used burst in a batch: %v", res)
		}
	}

	const gubernator = "POST /v1/GetRateLimits"
	hit := func(hits, limit int) harness.Object {
		return harness.Object{"requests": []harness.Object{{"name": "walk", "uniqueKey": at.id, "hits": hits, "limit": limit, "duration": 3_600_000}}}
	}
	for i := range 8 {
		res := w.do(call{op: gubernator, key: key, body: hit(1, 5)}, 200)
		if got := strings.Contains(string(res.Body), "OVER_LIMIT"); got != (i >= 5) {
			w.t.Errorf("hit %d of 5: %v", i+1, res)
		}
	}
}

func (w *contractClient) tokens(who people, at *place) {
	const introspect, revoke = "POST /oauth2/introspect", "POST /oauth2/revoke"
	form := map[string]string{"Content-Type": "application/x-www-form-urlencoded"}
	of := func(token string) string { return url.Values{"token": {token}}.Encode() }
	owner := who.byRole["owner"]
	res := w.do(call{op: "POST /api/v1/api-keys", token: owner.Token, body: harness.Object{"name": "i", "organization_id": at.id, "scopes": []string{"tokens:introspect"}}}, 201)
	key := res.Field(w.t, "key")
	member := who.byRole["member"]
	login := harness.Object{"username": member.Username, "password": member.Password, "organization_id": at.id}
	session := w.do(call{op: "POST /api/v1/auth/login", body: login}, 200).Field(w.t, "token")
	for _, token := range []string{session, at.keys["events:read"], key} {
		if res := w.do(call{op: introspect, key: key, raw: of(token), header: form}, 200); !strings.Contains(string(res.Body), `"active":true`) {
			w.t.Errorf("introspected: %v", res)
		}
	}

	a := harness.Register(w.t, w.c.URLs[1])
	w.do(call{op: revoke, raw: of(a.Token), header: form}, 200)
	w.do(call{op: "GET /api/v1/auth/me", token: a.Token, code: "invalid_credential"}, 401)
	w.do(call{op: revoke, raw: of(key), token: owner.Token, header: form}, 200)
	w.do(call{op: introspect, key: key, raw: of("x"), header: form, code: "invalid_credential"}, 401)
	client := base64.StdEncoding.EncodeToString([]byte("key_none:" + key)) // which has just been revoked
	w.do(call{op: revoke, raw: of("nothing"), header: map[string]string{"Content-Type": form["Content-Type"], "Authorization": "Basic " + client}}, 401)
}

// providers begins a sign-in at the built-in address of GitHub. The redirect is not followed.
func (w *contractClient) providers() {
	res := w.do(call{op: opBegin, args: []string{"github"}}, 302)
	to, err := url.Parse(res.Header.Get("Location"))
	if err != nil || to.Host != "github.com" || to.Query().Get("code_challenge_method") != "S256" || to.Query().Get("state") == "" {
		w.t.Errorf("sent to %v (%v)", to, err)
	}
	cookie := res.Header.Get("Set-Cookie")
	if !strings.Contains(cookie, "HttpOnly") || !strings.Contains(cookie, "SameSite=Lax") || strings.Contains(cookie, to.Query().Get("state")) {
		w.t.Errorf("cookie %s", cookie)
	}
	w.do(call{op: opBegin, args: []string{"github"}, query: "?link_code=made-up", code: "invalid_code"}, 401)
}

func (w *contractClient) documents() {
	for _, op := range documents {
		if strings.HasPrefix(op, opResource) { // which is never cached
			for range w.c.URLs {
				w.has(w.do(call{op: op, args: []string{"api/v1/events"}}, 200), "resource", "authorization_servers")
			}
			continue
		}
		res := w.do(call{op: op}, 200)
		w.do(call{op: op, header: map[string]string{"If-None-Match": res.Header.Get("ETag")}}, 304) // of another node's answer
		w.do(call{op: op}, 200)
	}
	for _, op := range []string{"GET /livez", "GET /readyz", "GET /api/v1/health"} {
		for range w.c.URLs {
			w.do(call{op: op}, 200)
		}
	}
}
