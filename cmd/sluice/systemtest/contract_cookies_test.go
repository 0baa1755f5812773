package systemtest

import (
	"maps"
	"net/http"
	"strings"
)

const webPage = "https://app.example"

// cookieSession is a session that a browser keeps.
type cookieSession struct{ cookie, csrf string }

// with adds the session to a call, and the proof that a page makes it, as its headers say.
func (s cookieSession) with(k call, headers ...string) call {
	header := map[string]string{"Cookie": s.cookie}
	maps.Copy(header, k.header)
	for i := 0; i+1 < len(headers); i += 2 {
		header[headers[i]] = headers[i+1]
	}
	k.header = header
	return k
}

// kept is what a browser has after an answer that set a session's cookies.
func (w *contractClient) kept(res response) cookieSession {
	w.t.Helper()
	var pairs []string
	for _, c := range (&http.Response{Header: res.header}).Cookies() {
		if !c.HttpOnly && !strings.HasSuffix(c.Name, "csrf") || c.SameSite != http.SameSiteStrictMode {
			w.t.Errorf("cookie %s is open to scripts or to other sites", c.Name)
		}
		pairs = append(pairs, c.Name+"="+c.Value)
	}
	if len(pairs) != 3 || strings.Contains(string(res.body), "token\":\"eyJ") || strings.Contains(string(res.body), "rt_") {
		w.t.Fatalf("cookies %d, body %v", len(pairs), res)
	}
	return cookieSession{strings.Join(pairs, "; "), res.field(w.t, "csrf_token")}
}

// cookies checks that every node accepts, renews and ends a session in cookies.
func (w *contractClient) cookies() {
	const refresh, csrf = "POST /api/v1/auth/refresh", "X-CSRF-Token"
	a := register(w.t, w.c.urls[0])
	signIn := func() cookieSession {
		w.t.Helper()
		return w.kept(w.do(call{op: opLogin, body: object{"username": a.username, "password": a.password}, header: map[string]string{"X-Session-Mode": "cookie"}}, 200))
	}
	s, other := signIn(), signIn()
	for range w.c.urls {
		if me := w.do(s.with(call{op: opMe}), 200); me.field(w.t, "user", "id") != a.userID {
			w.t.Errorf("me by cookie: %v", me)
		}
	}
	w.do(s.with(call{op: "POST /api/v1/organizations", body: object{"name": "By cookie"}}, csrf, s.csrf, "Origin", webPage), 201)

	renew := call{op: refresh, header: map[string]string{"X-Session-Mode": "cookie"}}
	next := w.kept(w.do(s.with(renew, csrf, s.csrf), 200))
	if next.csrf != s.csrf {
		w.t.Error("a refresh changes the session's proof")
	}
	w.do(next.with(call{op: "POST /api/v1/auth/logout"}, csrf, next.csrf), 204)
	w.do(next.with(call{op: opMe, code: "invalid_credential"}), 401)
	w.do(other.with(call{op: opMe}), 200)
}
