package gateway_test

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/policy/route"
)

func TestHeaders_CookiesPassUnchanged(t *testing.T) {
	t.Parallel()
	e := newRoute(t, func(c *authapi.Config, _ *route.Route) { c.Auth.CookieSessions = true }, apitest.CookieEcho(t))
	const odd = `consent={"ads":false}; name="a b";tight=1;  list="x;y"; flag; ü=\; from=sluice`
	for sent, want := range map[string]string{
		odd:                                odd,
		"sluice=secret; " + odd:            odd,
		odd + ";sluice-csrf=secret; sid=1": odd + "; sid=1",
		odd + "\r\ncookie: sluice=secret\r\nCOOKIE: sid=1": odd + "; sid=1",
		"sluice=secret;": "",
	} {
		a, err := e.Raw("GET /x HTTP/1.1\r\nHost: a\r\nCookie: " + sent + "\r\n\r\n")
		if err != nil || a.Status != 200 || a.Body != want {
			t.Errorf("%q: %d %q, %v; want %q", sent, a.Status, a.Body, err, want)
		}
	}
}

func TestHeaders_OfAResponse(t *testing.T) {
	t.Parallel()
	// Each row has the value that a client gets from an application, and from a provider.
	rows := []struct{ name, sent, application, provider string }{
		{"Content-Encoding", ": deflate\r\nContent-Encoding: br", "deflate,br", "deflate,br"},
		{"X-A", " : 1", "1", "1"},
		{"Retry-After", ": 1", "1", "1"},
		{"RateLimit-Remaining", ": 1", "", ""},
		{"Alt-Svc", `: h3=":443"`, "", ""},
		{"Strict-Transport-Security", ": max-age=1", "max-age=1", ""},
		{"anthropic-ratelimit-tokens-remaining", ": 1", "1", ""},
		{"anthropic-organization-id", ": 1", "1", ""},
		{"openai-organization", ": 1", "1", ""},
		{"x-ms-RATELIMIT-remaining", ": 1", "1", ""},
		{"x-rate-limit-remaining", ": 1", "1", ""},
	}
	response := "HTTP/1.1 200 OK\r\n"
	for _, row := range rows {
		response += row.name + row.sent + "\r\n"
	}
	up := apitest.RawUpstream(t, response+"Content-Length: 0\r\n\r\n")
	application := newRoute(t, nil, up).Do("GET", "/x", "").Header
	provider := newRoute(t, func(_ *authapi.Config, r *route.Route) {
		r.UpstreamHeaders = map[string]string{"Authorization": "Bearer ours"}
	}, up).Do("GET", "/x", "").Header
	for _, row := range rows {
		if a, p := application.Get(row.name), provider.Get(row.name); a != row.application || p != row.provider {
			t.Errorf("%s: got %q and %q, want %q and %q", row.name, a, p, row.application, row.provider)
		}
	}
}

func TestHeaders_RepeatedLinesPass(t *testing.T) {
	t.Parallel()
	e := apitest.StartGateway(t, func(w http.ResponseWriter, r *http.Request) {
		io.WriteString(w, strings.Join(r.Header.Values("User-Agent"), "|"))
	}, nil)
	a, err := e.Raw("GET /api/v1/events HTTP/1.1\r\nHost: a\r\nUser-Agent: a\r\nuser-agent: b\r\n\r\n")
	if err != nil || a.Body != "a|b" {
		t.Errorf("the upstream got %q, %v", a.Body, err)
	}
}

// The gateway copies the raw lines of a request. No way of writing a line may carry an identity or a credential past it.
func TestHeaders_RawLinesHideNothing(t *testing.T) {
	t.Parallel()
	e := apitest.StartGateway(t, echoHeader, nil)
	key := e.PutKey(nil, "events:read")
	for name, value := range map[string]string{
		"X-Auth-User": key, "Remote-User": key, "X-Forwarded-For": key, "Proxy-Authorization": key,
		"X-API-Key": key, "Authorization": "Bearer " + key, "Cookie": "sluice-console=" + key,
	} {
		for start, status := range map[string]int{
			strings.ToLower(name) + ":":   200,
			strings.ToUpper(name) + ":\t": 200,
			name + " : ":                  400,
			name + "\t: ":                 400,
			name + ":\r\n ":               400,
			"X-A: b\r\n " + name + ": ":   400,
			"X-A: b\n" + name + ": ":      400,
			"X-A: b\r" + name + ": ":      400,
		} {
			a, err := e.Raw("GET /api/v1/events HTTP/1.1\r\nHost: a\r\n" + start + value + "\r\n\r\n")
			if err != nil || a.Status != status || strings.Contains(a.Body, key) {
				t.Errorf("%q: got %d %s, %v; want %d without the value", start, a.Status, a.Body, err, status)
			}
		}
	}
}
