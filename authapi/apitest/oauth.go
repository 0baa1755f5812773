package apitest

import (
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/account/oauth"
	"sluice/authapi/apitest/authtest/idp"
)

// PublicURL is the server's address in [StartOAuth]. ReturnTo is the application's address after a sign-in.
const (
	PublicURL = "https://api.example.com"
	ReturnTo  = "https://app.example.com/signed-in"
)

// OAuth is an API with a fake identity provider.
type OAuth struct {
	*API
	IDP *idp.Server
}

// StartOAuth is [StartAccounts] with two providers: "google", which is found by discovery, and "github".
func StartOAuth(t *testing.T, change func(*authapi.Config), opts ...idp.Option) *OAuth {
	t.Helper()
	x := &OAuth{}
	x.IDP = idp.Start(t, func() time.Time { return x.Clock.Now() }, opts...)
	x.API = StartAccounts(t, func(cfg *authapi.Config) {
		cfg.PublicURL = PublicURL
		cfg.OAuth = oauth.Settings{
			RedirectURIs: []string{ReturnTo, ReturnTo + "?from=sluice"},
			Providers: []oauth.Provider{
				{Name: "google", ClientID: idp.ClientID, ClientSecret: idp.ClientSecret, Issuer: x.IDP.URL},
				{Name: "github", ClientID: idp.ClientID, ClientSecret: idp.ClientSecret,
					AuthURL: x.IDP.URL + "/authorize", TokenURL: x.IDP.URL + "/token", UserInfoURL: x.IDP.URL + "/user"},
			},
		}
		if change != nil {
			change(cfg)
		}
	})
	return x
}

// Ready waits until the server has read the provider's discovery document.
func (x *OAuth) Ready(provider string) *OAuth {
	x.T.Helper()
	Eventually(x.T, "the provider is known", func() bool { return x.Do("GET", "/api/v1/auth/"+provider, "").Status == 302 })
	return x
}

// SignIn goes to the provider and back, and returns the answer to the callback.
func (x *OAuth) SignIn(b *Browser, provider, query string) Answer {
	x.T.Helper()
	return b.Get(CallbackPath(x.T, x.IDP.Authorize(x.T, b.Begin(provider, query))))
}

// ReasonAudited waits until a failed sign-in with this reason is in the audit log.
func (e *API) ReasonAudited(provider, reason string) {
	e.T.Helper()
	Eventually(e.T, "audited: "+provider+" "+reason, func() bool {
		for _, ev := range e.OperatorEvents("oauth.failed") {
			detail := map[string]string{}
			for _, p := range ev.Detail {
				detail[p.Name] = p.Value
			}
			if detail["provider"] == provider && detail["reason"] == reason && ev.Result == "failure" && ev.IP != "" {
				return true
			}
		}
		return false
	})
}

// Browser navigates and keeps cookies.
type Browser struct {
	API     *API
	Cookies map[string]string
}

// Browser returns a browser without cookies.
func (e *API) Browser() *Browser { return &Browser{e, map[string]string{}} }

// CookieHeader returns the value of the Cookie header.
func (b *Browser) CookieHeader() string {
	var parts []string
	for name, value := range b.Cookies {
		parts = append(parts, name+"="+value)
	}
	return strings.Join(parts, "; ")
}

// Keep stores the cookies of an answer, and returns the answer.
func (b *Browser) Keep(a Answer) Answer {
	for _, c := range (&http.Response{Header: a.Header}).Cookies() {
		if c.MaxAge < 0 || !c.Expires.IsZero() && c.Expires.Before(Epoch) {
			delete(b.Cookies, c.Name)
		} else {
			b.Cookies[c.Name] = c.Value
		}
	}
	return a
}

// Get navigates to a path.
func (b *Browser) Get(path string) Answer {
	b.API.T.Helper()
	b.API.Clock.Advance(time.Millisecond)
	return b.Keep(b.API.Do("GET", path, "", "Cookie", b.CookieHeader()))
}

// Post is [API.Send] with the browser's cookies.
func (b *Browser) Post(path, credential string, body any, headers ...string) Answer {
	b.API.T.Helper()
	return b.Keep(b.API.Send("POST", path, credential, body, append(headers, "Cookie", b.CookieHeader())...))
}

// Begin begins a sign-in, and returns the address at the provider to which the server redirects.
func (b *Browser) Begin(provider, query string) string {
	b.API.T.Helper()
	a := b.Get("/api/v1/auth/" + provider + query)
	b.API.Want(a, 302, "")
	return a.Header.Get("Location")
}

// CallbackPath returns the path and the query of a callback's address.
func CallbackPath(t *testing.T, location string) string {
	t.Helper()
	u, err := url.Parse(location)
	if err != nil || !strings.HasPrefix(location, PublicURL+"/") {
		t.Fatalf("callback %q is not of %s", location, PublicURL)
	}
	return u.RequestURI()
}

// SignInQuery returns the query that begins a sign-in. Empty arguments are left out.
func SignInQuery(redirect, mode string) string {
	v := url.Values{}
	if redirect != "" {
		v.Set("redirect_uri", redirect)
	}
	if mode != "" {
		v.Set("response_mode", mode)
	}
	return "?" + v.Encode()
}
