package proxies

import (
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"

	"sluice/authapi/apitest/authtest/issuertest"
	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// startTokenNode is startProtectedNode with an issuer, and with forward_token below /tokens. It also returns a long token of that issuer.
func startTokenNode(t *testing.T) (p *harness.Protected, token string) {
	t.Helper()
	issuer := issuertest.Start(t, issuertest.Auth0)
	variables := append(slices.Clone(protectedRoutes),
		strings.Replace(protectedRoutes[0], "[", `[{ name = "tokens", path = "/tokens", forward_token = true, rules = [{ methods = ["*"], anonymous = true }] },`, 1),
		fmt.Sprintf(`SLUICE_AUTH__ISSUERS=[{ issuer = %q, audience = %q }]`, issuer.Name, issuertest.Audience))
	p = harness.Protect(t, harness.StartCluster(t, harness.Options{Nodes: 1, Variables: variables}))
	token = issuer.Token(issuertest.M{"padding": strings.Repeat("a", 1000)})
	harness.Eventually(t, harness.ReadyWithin, "the node has the issuer's keys", func() error {
		res, err := harness.Send(p.Cluster.URLs[0], harness.Request{Path: "/api/v1/auth/verify?anonymous=deny", Token: token})
		if err == nil && res.Status != http.StatusOK {
			err = fmt.Errorf("got %v, want 200", res)
		}
		return err
	})
	return p, token
}

// wantAuthorization sends a request that passes, and compares the application's header.
func wantAuthorization(t *testing.T, f *harness.Front, what string, r harness.Request, want string) {
	t.Helper()
	r.Method = "GET"
	_, s := f.Want(t, r, http.StatusOK)
	if got := strings.Join(s.Header.Values("Authorization"), "\n"); got != want {
		t.Errorf("%s: the application got Authorization %q, want %q", what, got, want)
	}
}

// TestForwardAuth_Tokens_Long follows "Tokens for your application" in docs/protect/proxies.md.
func TestForwardAuth_Tokens_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	p, token := startTokenNode(t)
	old := filesOf0100(t)
	verified := harness.Request{Path: "/tokens", Token: token}
	ownToken := harness.Request{Path: "/keyed", Key: p.Writer.Secret, Token: "the application's own"}
	for _, proxy := range []*siteProxy{nginxSite, nginxWhole, caddySite, haproxySite, traefikSite} {
		t.Run(proxy.name, func(t *testing.T) {
			start := func(s site) *harness.Front {
				return &harness.Front{Protected: p, URL: s.start(t, p), Client: "127.0.6.2"}
			}
			f := start(site{proxy: proxy, files: harness.TodaysFiles})
			wantAuthorization(t, f, "a verified token", verified, "Bearer "+token)
			inSubprotocol := map[string]string{"Sec-Websocket-Protocol": "chat, sluice.token." + token}
			wantAuthorization(t, f, "a token in a subprotocol", harness.Request{Path: "/tokens", Header: inSubprotocol}, "Bearer "+token)
			for what, r := range map[string]harness.Request{
				"a stranger":          {Path: "/tokens"},
				"a key":               {Path: "/tokens", Token: p.Writer.Secret},
				"a token of Sluice":   {Path: "/tokens", Token: p.Owner.Token},
				"another route":       {Path: "/open", Token: token}, // the response has no such header, like all of 0.10.0
				"an unverified token": ownToken,
			} {
				wantAuthorization(t, f, what, r, "")
			}
			wantAuthorization(t, start(site{proxy: proxy, files: old}), "the files of 0.10.0", verified, "")
			recipe := start(site{proxy: proxy, files: harness.TodaysFiles, edit: func(text string) string { return keepingAuthorization(t, text) }})
			wantAuthorization(t, recipe, "the guide's recipe", ownToken, "Bearer "+ownToken.Token)
		})
	}
}

// keepingAuthorization deletes the lines of a site that remove or set Authorization.
func keepingAuthorization(t *testing.T, text string) string {
	t.Helper()
	location := harness.RepositoryFile(t, "deploy/forward-auth/nginx-location.conf")
	text = regexp.MustCompile(`include \S*nginx-location.conf;`).ReplaceAllLiteralString(text, location)
	return regexp.MustCompile(`(?im)^.*(header |_param HTTP_|@all -|sluice_copy |authResponseHeaders: \[")authorization.*$`).ReplaceAllString(text, "")
}

// TestProxyFiles_ManyGroups_Long sends the largest token of Entra ID. The application gets the token, and its groups as scopes.
func TestProxyFiles_ManyGroups_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	issuer, application := issuertest.Start(t, issuertest.Entra), harness.StartApp(t)
	variables := append(slices.Clone(protectedRoutes), fmt.Sprintf(`SLUICE_ROUTES=[
	  { name = "open", path = "/open", upstreams = [%[1]q], rules = [{ methods = ["*"], anonymous = true }] },
	  { name = "tokens", path = "/tokens", upstreams = [%[1]q], forward_token = true, rules = [{ methods = ["*"] }] },
	]`, "http://"+application.Address), "SLUICE_LIMITS__POLICIES=[]",
		fmt.Sprintf(`SLUICE_AUTH__ISSUERS=[{ issuer = %q, audience = %q, claims = { scopes = "groups" } }]`, issuer.Name, issuertest.Audience))
	p := &harness.Protected{App: application, Cluster: harness.StartCluster(t, harness.Options{Variables: variables})}
	groups := make([]string, 200)
	for i := range groups {
		groups[i] = fmt.Sprintf("%08d-0000-4000-8000-000000000000", i)
	}
	token := issuer.Token(issuertest.M{"groups": groups, "padding": strings.Repeat("a", 600)})
	wantPassed := func(t *testing.T, url string) {
		p.Started(t, "the proxy", url)
		f := &harness.Front{Protected: p, URL: url, Client: "127.0.6.3"}
		_, s := f.Want(t, harness.Request{Method: "GET", Path: "/tokens", Token: token}, http.StatusOK)
		if got := len(strings.Fields(s.Header.Get("X-Auth-Scopes"))); got != len(groups) || s.Header.Get("Authorization") != "Bearer "+token {
			t.Errorf("the application got %d scopes and %.20q, want %d and the token", got, s.Header.Get("Authorization"), len(groups))
		}
	}
	for _, kind := range harness.ProxyFiles() {
		t.Run(kind.Name, func(t *testing.T) { wantPassed(t, kind.Start(t, p, false)) })
	}
	// nginx refuses a directive twice in one block, so the included files must leave this one to the site.
	for _, place := range []sitePlace{inHTTP, belowSluice} {
		t.Run("an older site with its own buffers "+string(place), func(t *testing.T) {
			own := siteLines{text: "large_client_header_buffers 4 32k; client_header_buffer_size 4k;"}
			wantPassed(t, site{proxy: nginxSite, files: harness.TodaysFiles, writtenFor: filesOf0100(t), lines: own, place: place}.start(t, p))
		})
	}
}
