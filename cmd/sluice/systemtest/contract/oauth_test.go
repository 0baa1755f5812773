package contract

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"
	"golang.org/x/oauth2"

	"sluice/authapi/apitest/authtest/idp"
	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

const (
	returnPage = "https://app.example/signed-in"

	opBegin    = "GET /api/v1/auth/{provider}"
	opCallback = "GET /api/v1/auth/{provider}/callback"
	opExchange = "POST /api/v1/auth/exchange"
	opLink     = "POST /api/v1/auth/identities/{provider}/link"
	opUnlink   = "DELETE /api/v1/auth/identities/{provider}"
	opMe       = "GET /api/v1/auth/me"
)

// providerClient tests the rows about providers, with fake ones behind three nodes.
type providerClient struct {
	*contractClient
	google, github, silent *idp.Server
	people                 int
	reasons                map[string]bool // of failures that have to be in the audit log
}

// browser keeps cookies as one does.
type browser struct {
	w       *providerClient
	cookies map[string]string
}

func (w *providerClient) browser() *browser { return &browser{w, map[string]string{}} }

func (b *browser) do(k call, status int) harness.Response {
	b.w.t.Helper()
	if len(b.cookies) > 0 {
		var pairs []string
		for _, name := range slices.Sorted(maps.Keys(b.cookies)) {
			pairs = append(pairs, name+"="+b.cookies[name])
		}
		k.header = map[string]string{"Cookie": strings.Join(pairs, "; ")}
	}
	res := b.w.do(k, status)
	for _, c := range (&http.Response{Header: res.Header}).Cookies() {
		if c.MaxAge < 0 || !c.Expires.IsZero() && c.Expires.Before(time.Now()) {
			delete(b.cookies, c.Name)
		} else {
			b.cookies[c.Name] = c.Value
		}
	}
	return res
}

// somebody sits down at the providers' browsers: a new person unless one is given.
func (w *providerClient) somebody() idp.User {
	w.people++
	u := idp.User{Subject: fmt.Sprint(1000 + w.people), Name: harness.Unique("person")}
	u.Email = u.Name + "@example.org"
	w.google.Set(u)
	w.github.Set(u)
	return u
}

func (w *providerClient) server(provider string) *idp.Server {
	if provider == "github" {
		return w.github
	}
	return w.google
}

// agree is where the provider sends the browser: the query of the callback.
func (w *providerClient) agree(provider, authorization string) string {
	w.t.Helper()
	u, err := url.Parse(w.server(provider).Authorize(w.t, authorization))
	if err != nil || u.Host != "sluice.example" || u.Path != "/api/v1/auth/"+provider+"/callback" {
		w.t.Fatalf("sent back to %v, %v", u, err)
	}
	return "?" + u.RawQuery
}

// begin begins a sign-in at one node and gives the callback's query; mode "" is JSON.
func (b *browser) begin(provider, mode string) string {
	b.w.t.Helper()
	query := ""
	if mode != "" {
		query = "?" + url.Values{"redirect_uri": {returnPage}, "response_mode": {mode}}.Encode()
	}
	res := b.do(call{op: opBegin, args: []string{provider}, query: query}, 302)
	return b.w.agree(provider, res.Header.Get("Location"))
}

// link begins a link and gives the callback's query.
func (b *browser) link(provider string, user harness.Account) string {
	b.w.t.Helper()
	res := b.do(call{op: opLink, args: []string{provider}, token: user.Token, body: harness.Object{"password": user.Password}}, 200)
	return b.w.agree(provider, res.Field(b.w.t, "authorization_url"))
}

func (b *browser) finish(provider, query string, status int, code string) harness.Response {
	b.w.t.Helper()
	return b.do(call{op: opCallback, args: []string{provider}, query: query, code: code}, status)
}

// refused is a callback that opens nothing; reason is what the audit log says of it.
func (b *browser) refused(query string, status int, code, reason string) {
	b.w.t.Helper()
	res := b.finish("google", query, status, code)
	if res.Header.Get("Location") != "" || strings.Contains(string(res.Body), "token\"") {
		b.w.t.Errorf("%s: refused, and yet %v to %q", reason, res, res.Header.Get("Location"))
	}
	b.w.reasons[reason] = true
}

// with changes one parameter of a callback; "" removes it.
func with(t *testing.T, query, name, value string) string {
	t.Helper()
	v, err := url.ParseQuery(strings.TrimPrefix(query, "?"))
	if err != nil {
		t.Fatal(err)
	}
	v.Set(name, value)
	if value == "" {
		v.Del(name)
	}
	return "?" + v.Encode()
}

// landed reads what came back to the page behind separator.
func landed(t *testing.T, res harness.Response, separator string) url.Values {
	t.Helper()
	page, rest, _ := strings.Cut(res.Header.Get("Location"), separator)
	v, err := url.ParseQuery(rest)
	if err != nil || page != returnPage {
		t.Fatalf("landed at %q, want %s%s…", res.Header.Get("Location"), returnPage, separator)
	}
	return v
}

// TestContract_Providers_Long walks sign-in, link and unlink with providers over three nodes, with every request at another node
// than the one before. The tests of authapi/account/oauth have the attacks that need only one server.
func TestContract_Providers_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	w := &providerClient{contractClient: &contractClient{t: t, seen: map[string]map[int]bool{}}, reasons: map[string]bool{}}
	w.google = idp.Start(t, time.Now)
	w.github = idp.Start(t, time.Now, idp.GitHub())
	w.silent = idp.Start(t, time.Now, idp.Silent())
	w.c = harness.StartCluster(t, harness.Options{Variables: append([]string{
		"SLUICE_PUBLIC_URL=http://sluice.example", fmt.Sprintf("SLUICE_OAUTH__REDIRECT_URIS=[%q]", returnPage),
		"SLUICE_OAUTH__GOOGLE__CLIENT_ID=" + idp.ClientID, "SLUICE_OAUTH__GOOGLE__CLIENT_SECRET=" + idp.ClientSecret, "SLUICE_OAUTH__GOOGLE__ISSUER=" + w.google.URL,
		"SLUICE_OAUTH__GITHUB__CLIENT_ID=" + idp.ClientID, "SLUICE_OAUTH__GITHUB__CLIENT_SECRET=" + idp.ClientSecret,
		"SLUICE_OAUTH__GITHUB__AUTH_URL=" + w.github.URL + "/authorize", "SLUICE_OAUTH__GITHUB__TOKEN_URL=" + w.github.URL + "/token",
		"SLUICE_OAUTH__GITHUB__USERINFO_URL=" + w.github.URL + "/user",
		fmt.Sprintf("SLUICE_OAUTH__PROVIDERS={ silent = { client_id = %q, client_secret = %q, issuer = %q } }", idp.ClientID, idp.ClientSecret, w.silent.URL),
	}, harness.Wide...)})
	for _, base := range w.c.URLs {
		harness.Eventually(t, harness.ReadyWithin, "the provider is known", func() error {
			if res, err := harness.Send(base, harness.Request{Path: "/api/v1/auth/google", Address: harness.NewAddress()}); err != nil || res.Status != http.StatusFound {
				return fmt.Errorf("%v, %v", res, err)
			}
			return nil
		})
	}

	w.signIns()
	w.answers()
	w.disabled()
	w.links()
	w.pageLinks()
	w.races()

	w.onlyDocumented()
	w.audited()
	w.noSecrets()
	t.Logf("%d requests", w.n)
}

// signIns: each way back, each provider, and that what was spent at one node is spent at all.
func (w *providerClient) signIns() {
	for range w.c.URLs {
		for _, provider := range []string{"google", "github"} {
			who := w.somebody()
			b := w.browser()
			res := b.finish(provider, b.begin(provider, ""), 200, "")
			w.has(res, "token", "token_type", "expires_at", "refresh_token", "refresh_expires_at")
			if me := w.do(call{op: opMe, token: res.Field(w.t, "token")}, 200); me.Field(w.t, "user", "username") != who.Name {
				w.t.Errorf("%s: signed in as %v", provider, me)
			}
			v := landed(w.t, b.finish(provider, b.begin(provider, "fragment"), 302, ""), "#")
			for _, name := range []string{"token", "expires_at", "refresh_token"} {
				if v.Get(name) == "" {
					w.t.Errorf("%s: no %s in the fragment", provider, name)
				}
			}
			w.do(call{op: opMe, token: v.Get("token")}, 200)
		}
	}
	w.somebody()
	b := w.browser()
	query := b.begin("google", "code")
	cookies := maps.Clone(b.cookies)
	code := landed(w.t, b.finish("google", query, 302, ""), "?").Get("code")
	for range w.c.URLs { // with the cookie of before, as a thief of the address would have it
		b.cookies = maps.Clone(cookies)
		b.refused(query, 400, "invalid_state", "state_reused")
	}
	w.do(call{op: opExchange, body: harness.Object{"code": code, "organization_id": "org_none"}, code: "not_found"}, 404)
	w.has(w.do(call{op: opExchange, body: harness.Object{"code": code}}, 200), "token", "token_type", "expires_at", "refresh_token", "refresh_expires_at")
	for range w.c.URLs {
		w.do(call{op: opExchange, body: harness.Object{"code": code}, code: "invalid_code"}, 401)
	}
	for range w.c.URLs { // whose address no node could find out yet
		w.do(call{op: opBegin, args: []string{"silent"}, code: "provider_unavailable"}, 503)
	}
}

// answers makes the provider fail in the ways that could put its secrets into a node's log.
func (w *providerClient) answers() {
	who := w.somebody()
	b := w.browser()
	fails := func(f idp.Faults, status int, code, reason string) {
		w.t.Helper()
		w.google.Fail(f)
		b.refused(b.begin("google", ""), status, code, reason)
	}
	fails(idp.Faults{Claims: func(c jwt.MapClaims) { c["aud"] = "another-client" }}, 502, "provider_error", "id_token")
	fails(idp.Faults{TokenStatus: 500, TokenBody: "<html>"}, 502, "provider_error", "token_request")
	fails(idp.Faults{TokenDelay: 20 * time.Second}, 504, "provider_timeout", "token_request")

	// A denied sign-in is spent at all nodes.
	w.google.Fail(idp.Faults{Error: "access_denied"})
	query := b.begin("google", "")
	cookies := maps.Clone(b.cookies)
	b.refused(query, 403, "provider_denied", "denied")
	b.cookies = cookies
	w.google.Fail(idp.Faults{})
	b.refused(with(w.t, with(w.t, query, "error", ""), "code", "x"), 400, "invalid_state", "state_reused")
	// Nothing of all that has opened an account; now one is.
	res := b.finish("google", b.begin("google", ""), 200, "")
	if me := w.do(call{op: opMe, token: res.Field(w.t, "token")}, 200); me.Field(w.t, "user", "username") != who.Name {
		w.t.Errorf("signed in as %v", me)
	}
}

// disabled checks that a disabled account stays shut, although a provider vouches for its user.
func (w *providerClient) disabled() {
	b := w.browser()
	who := w.somebody()
	code := landed(w.t, b.finish("google", b.begin("google", "code"), 302, ""), "?").Get("code")
	w.c.Operate(w.t, 1, "user", "disable", who.Name)
	w.do(call{op: opExchange, body: harness.Object{"code": code}, code: "forbidden"}, 403)
	if v := landed(w.t, b.finish("google", b.begin("google", "code"), 302, ""), "?"); v.Get("code") != "" || v.Get("error") == "" {
		w.t.Errorf("a disabled user signs in: %v", v)
	}
}

// pageLinks links one identity with a code, and then tries the same for a second account.
func (w *providerClient) pageLinks() {
	w.somebody()
	for _, want := range []struct {
		status int
		code   string
	}{{204, ""}, {409, "identity_taken"}} {
		user, b, verifier := harness.Register(w.t, w.c.URLs[0]), w.browser(), oauth2.GenerateVerifier()
		link := call{op: opLink, args: []string{"google"}, token: user.Token, body: harness.Object{
			"password": user.Password, "redirect_uri": returnPage, "response_mode": "code", "code_challenge": oauth2.S256ChallengeFromVerifier(verifier),
		}}
		_, ticket, _ := strings.Cut(w.do(link, 200).Field(w.t, "authorization_url"), "?")
		atProvider := b.do(call{op: opBegin, args: []string{"google"}, query: "?" + ticket}, 302).Header.Get("Location")
		back := landed(w.t, b.finish("google", w.agree("google", atProvider), 302, ""), "?")
		link.body, link.code = harness.Object{"code": back.Get("code"), "code_verifier": verifier}, want.code
		w.do(link, want.status)
	}
}

// links: identities come and go, and an account keeps a way in.
func (w *providerClient) links() {
	mine := w.somebody()
	user := harness.Register(w.t, w.c.URLs[1])
	b := w.browser()
	res := b.finish("google", b.link("google", user), 200, "")
	if res.Field(w.t, "provider") != "google" || res.Field(w.t, "subject") != mine.Subject {
		w.t.Errorf("linked %v", res)
	}
	for range w.c.URLs {
		if list := w.do(call{op: "GET /api/v1/auth/identities", token: user.Token}, 200); !strings.Contains(string(list.Body), mine.Email) {
			w.t.Errorf("identities %v", list)
		}
	}
	res = b.finish("google", b.begin("google", ""), 200, "")
	if me := w.do(call{op: opMe, token: res.Field(w.t, "token")}, 200); me.Field(w.t, "user", "id") != user.UserID {
		w.t.Errorf("signed in as %v", me)
	}
	// It is one account's at a time, and the account has one of a provider.
	thief := harness.Register(w.t, w.c.URLs[2])
	t := w.browser()
	t.refused(t.link("google", thief), 409, "identity_taken", "identity_taken")
	w.somebody()
	b.refused(b.link("google", user), 409, "conflict", "conflict")
	w.google.Set(mine)
	// A link is finished by the browser, and for the session, that began it.
	w.browser().refused(b.link("google", user), 400, "invalid_state", "state_foreign")
	ended := harness.Register(w.t, w.c.URLs[0])
	query := b.link("google", ended)
	w.do(call{op: "POST /api/v1/auth/logout", token: ended.Token}, 204)
	b.refused(query, 401, "session_ended", "session_ended")

	w.do(call{op: opUnlink, args: []string{"google"}, token: user.Token, body: harness.Object{"password": user.Password}}, 204)
	w.do(call{op: opUnlink, args: []string{"google"}, token: user.Token, code: "not_found"}, 404)
	// An account that a provider made has no password to fall back on.
	w.somebody()
	token := b.finish("google", b.begin("google", ""), 200, "").Field(w.t, "token")
	for range w.c.URLs {
		w.do(call{op: opUnlink, args: []string{"google"}, token: token, code: "last_sign_in"}, 409)
	}
	w.do(call{op: "POST /api/v1/auth/password", token: token, body: harness.Object{"new_password": "nine lamps by the tide", "unlink_identities": false}}, 200)
	w.do(call{op: opUnlink, args: []string{"google"}, token: token, body: harness.Object{"password": "nine lamps by the tide"}}, 204)
}

// races: of one sign-in's callbacks at all nodes at once one wins, and of one code's exchanges.
func (w *providerClient) races() {
	won := func(r harness.Request, good int) harness.Response {
		w.t.Helper()
		var (
			mu     sync.Mutex
			racers sync.WaitGroup
			wins   []harness.Response
		)
		for i := range 2 * len(w.c.URLs) {
			racers.Go(func() {
				r := r
				r.Address = harness.NewAddress()
				res, err := harness.Send(w.c.URLs[i%len(w.c.URLs)], r)
				mu.Lock()
				defer mu.Unlock()
				switch {
				case err != nil:
					w.t.Error(err)
				case res.Status == good:
					wins = append(wins, res)
				case res.Status != http.StatusBadRequest && res.Status != http.StatusUnauthorized:
					w.t.Errorf("one of many: %v", res)
				}
			})
		}
		racers.Wait()
		if len(wins) != 1 {
			w.t.Fatalf("%d won", len(wins))
		}
		return wins[0]
	}
	for range 5 {
		w.somebody()
		b := w.browser()
		query := b.begin("google", "code")
		var cookie string
		for name, value := range b.cookies {
			cookie = name + "=" + value
		}
		res := won(harness.Request{Path: "/api/v1/auth/google/callback" + query, Header: map[string]string{"Cookie": cookie}}, http.StatusFound)
		code := landed(w.t, res, "?").Get("code")
		won(harness.Request{Method: "POST", Path: "/api/v1/auth/exchange", Body: harness.Object{"code": code}}, http.StatusOK)
	}
}

// audited finds every reason of a refusal in the audit log.
func (w *providerClient) audited() {
	w.t.Helper()
	harness.Eventually(w.t, harness.ReadyWithin, "every refusal is audited", func() error {
		log := w.c.Operate(w.t, 2, "audit", "--event", "oauth.failed", "--limit", "1000", "--output", "json")
		found := map[string]bool{}
		for line := range strings.Lines(log) {
			var e struct{ Detail map[string]string }
			if err := json.Unmarshal([]byte(line), &e); err != nil {
				return fmt.Errorf("%s: %w", line, err)
			}
			found[e.Detail["reason"]] = true
		}
		for _, reason := range slices.Sorted(maps.Keys(w.reasons)) {
			if !found[reason] {
				return fmt.Errorf("no %s among %v", reason, slices.Sorted(maps.Keys(found)))
			}
		}
		return nil
	})
}

// noSecrets looks for what the providers gave, and got, in the nodes' logs and the audit log.
func (w *providerClient) noSecrets() {
	w.t.Helper()
	text := w.c.Logs() + w.c.Operate(w.t, 1, "audit", "--limit", "2000", "--output", "json")
	for _, server := range []*idp.Server{w.google, w.github} {
		for _, secret := range server.Secrets() {
			if secret != "" && strings.Contains(text, secret) {
				w.t.Error("a provider's secret is in a log")
			}
		}
	}
}
