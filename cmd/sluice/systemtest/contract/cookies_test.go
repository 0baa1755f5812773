package contract

import (
	"maps"
	"net/http"
	"strings"

	"sluice/cmd/sluice/systemtest/internal/harness"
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
func (w *contractClient) kept(res harness.Response) cookieSession {
	w.t.Helper()
	var pairs []string
	for _, c := range (&http.Response{Header: res.Header}).Cookies() {
		if !c.HttpOnly && !strings.HasSuffix(c.Name, "csrf") || c.SameSite != http.SameSiteStrictMode {
			w.t.Errorf("cookie %s is open to scripts or to other sites", c.Name)
		}
		pairs = append(pairs, c.Name+"="+c.Value)
	}
	if len(pairs) != 3 || strings.Contains(string(res.Body), "token\":\"eyJ") || strings.Contains(string(res.Body), "rt_") {
		w.t.Fatalf("cookies %d, body %v", len(pairs), res)
	}
	return cookieSession{strings.Join(pairs, "; "), res.Field(w.t, "csrf_token")}
}

// cookies checks that every node accepts, renews and ends a session in cookies.
func (w *contractClient) cookies() {
	const refresh, csrf = "POST /api/v1/auth/refresh", "X-CSRF-Token"
	a := harness.Register(w.t, w.c.URLs[0])
	signIn := func() cookieSession {
		w.t.Helper()
		return w.kept(w.do(call{op: opLogin, body: harness.Object{"username": a.Username, "password": a.Password}, header: map[string]string{"X-Session-Mode": "cookie"}}, 200))
	}
	s, other := signIn(), signIn()
	for range w.c.URLs {
		if me := w.do(s.with(call{op: opMe}), 200); me.Field(w.t, "user", "id") != a.UserID {
			w.t.Errorf("me by cookie: %v", me)
		}
	}
	w.do(s.with(call{op: "POST /api/v1/organizations", body: harness.Object{"name": "By cookie"}}, csrf, s.csrf, "Origin", webPage), 201)

	renew := call{op: refresh, header: map[string]string{"X-Session-Mode": "cookie"}}
	next := w.kept(w.do(s.with(renew, csrf, s.csrf), 200))
	if next.csrf != s.csrf {
		w.t.Error("a refresh changes the session's proof")
	}
	w.do(next.with(call{op: "POST /api/v1/auth/logout"}, csrf, next.csrf), 204)
	w.do(next.with(call{op: opMe, code: "invalid_credential"}), 401)
	w.do(other.with(call{op: opMe}), 200)
}
