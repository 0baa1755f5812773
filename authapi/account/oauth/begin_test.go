package oauth_test

import (
	"io"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"sluice/authapi/apitest"
)

func TestBegin_PassesOnlyHintsOn(t *testing.T) {
	t.Parallel()
	x := apitest.StartOAuth(t, nil).Ready("google")
	location, err := url.Parse(x.Browser().Begin("google", "?utm_source=a&utm_source=b&prompt=select_account&login_hint=a%26b@example.com"))
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]string{"utm_source": "", "prompt": "select_account", "login_hint": "a&b@example.com"} {
		if got := location.Query().Get(name); got != want {
			t.Errorf("the provider gets %s=%q, want %q", name, got, want)
		}
	}
}

func TestBegin_MovesToThePublicHostOnce(t *testing.T) {
	t.Parallel()
	x := apitest.StartOAuth(t, nil).Ready("google")
	a := x.Do("GET", "/api/v1/auth/google?state=mine", "", "Host", "other.example.com")
	moved, ok := strings.CutPrefix(a.Header.Get("Location"), apitest.PublicURL)
	if !ok || !strings.Contains(moved, "state=mine") || a.Header.Get("Set-Cookie") != "" {
		t.Fatalf("the headers are %v, want the same request at the public URL, and no cookie", a.Header)
	}
	for host, path := range map[string]string{"rewritten.by.proxy": moved, "API.example.com:8443": "/api/v1/auth/google"} {
		if got := x.Do("GET", path, "", "Host", host).Header.Get("Location"); !strings.HasPrefix(got, x.IDP.URL) {
			t.Errorf("%s%s leads to %q, want the provider", host, path, got)
		}
	}
}

func TestCallback_SendsALongCodeToTheProvider(t *testing.T) {
	t.Parallel()
	x := apitest.StartOAuth(t, nil).Ready("google")
	b := x.Browser()
	b.Get(withCode(t, callbackFor(x, b, ""), strings.Repeat("x", 2400)))
	if got := x.IDP.Requests("/token"); got != 1 {
		t.Errorf("the provider got %d requests for a token, want 1", got)
	}
}

func TestBrowsers_GetFailuresAsPages(t *testing.T) {
	t.Parallel()
	x := apitest.StartOAuth(t, nil).Ready("google")
	for path, want := range map[string]string{
		"google/callback?state=x": "<p>Open the application again.",
		"google?take_email=yes":   "take_email must be true or false.</p>",
		"sessions":                `"status":401`, // only programs call this
	} {
		req, _ := http.NewRequest("GET", "http://"+x.Addr+"/api/v1/auth/"+path, nil)
		req.Header.Set("Accept", "text/html,application/xhtml+xml,*/*;q=0.8")
		res, err := x.Client.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		body, _ := io.ReadAll(res.Body)
		res.Body.Close()
		if res.StatusCode < 400 || !strings.Contains(string(body), want) {
			t.Errorf("%s: got %d %s, want a failure with %q", path, res.StatusCode, body, want)
		}
	}
}
