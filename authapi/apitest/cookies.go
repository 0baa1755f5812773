package apitest

import (
	"net/http"
	"strings"
	"testing"

	"sluice/authapi"
)

// PageOrigin is the origin that [StartForPages] allows.
const PageOrigin = "https://app.example.com"

// StartForPages is [StartAccounts] with CORS for [PageOrigin] and with cookie sessions.
func StartForPages(t *testing.T, change func(*authapi.Config)) *API {
	t.Helper()
	return StartAccounts(t, func(cfg *authapi.Config) {
		cfg.PublicURL = "https://api.example.com"
		cfg.CORS.Origins = []string{PageOrigin}
		cfg.Auth.CookieSessions = true
		if change != nil {
			change(cfg)
		}
	})
}

// Jar holds a browser's cookies by name.
type Jar map[string]*http.Cookie

func (j Jar) take(a Answer) {
	for _, c := range (&http.Response{Header: a.Header}).Cookies() {
		if c.MaxAge < 0 || c.Value == "" {
			delete(j, c.Name)
			continue
		}
		j[c.Name] = c
	}
}

func (j Jar) header(path string) string {
	var parts []string
	for _, c := range j {
		if strings.HasPrefix(path, c.Path) {
			parts = append(parts, c.Name+"="+c.Value)
		}
	}
	return strings.Join(parts, "; ")
}

// Browse sends a request with the cookies of j, and stores the answer's cookies in j.
func (e *API) Browse(j Jar, method, path, body string, headers ...string) Answer {
	e.T.Helper()
	if body != "" {
		headers = append(headers, "Content-Type", "application/json")
	}
	if cookies := j.header(path); cookies != "" {
		headers = append(headers, "Cookie", cookies)
	}
	a := e.Do(method, path, body, headers...)
	j.take(a)
	return a
}

// CookieSession signs in as a page does, and returns the Cookie header and the CSRF token. The organization may be empty.
func (e *API) CookieSession(p Person, organization string) (cookie, csrf string) {
	e.T.Helper()
	body := Object{"username": p.Name, "password": GoodPassword}
	if organization != "" {
		body["organization_id"] = organization
	}
	j := Jar{}
	a := e.Browse(j, "POST", "/api/v1/auth/login", Encode(body), "X-Session-Mode", "cookie")
	e.Want(a, 200, "")
	return j.header("/"), a.Object(e.T)["csrf_token"].(string)
}
