package systemtest

import (
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"

	"sluice/authapi/apitest/authtest/issuertest"
	"sluice/limiter/longtest"
)

// startTokenNode is startProtectedNode with an issuer, and with forward_token below /tokens. It also returns a long token of that issuer.
func startTokenNode(t *testing.T) (p *protected, token string) {
	t.Helper()
	issuer := issuertest.Start(t, issuertest.Auth0)
	variables := append(slices.Clone(protectedRoutes),
		strings.Replace(protectedRoutes[0], "[", `[{ name = "tokens", path = "/tokens", forward_token = true, rules = [{ methods = ["*"], anonymous = true }] },`, 1),
		fmt.Sprintf(`SLUICE_AUTH__ISSUERS=[{ issuer = %q, audience = %q }]`, issuer.Name, issuertest.Audience))
	p = protect(t, startCluster(t, options{nodes: 1, variables: variables}))
	token = issuer.Token(issuertest.M{"padding": strings.Repeat("a", 1000)})
	eventually(t, readyWithin, "the node has the issuer's keys", func() error {
		res, err := send(p.cluster.urls[0], request{path: "/api/v1/auth/verify", token: token})
		if err == nil && res.status != http.StatusOK {
			err = fmt.Errorf("got %v, want 200", res)
		}
		return err
	})
	return p, token
}

// wantAuthorization sends a request that passes, and compares the application's header.
func (f *front) wantAuthorization(t *testing.T, what string, r request, want string) {
	t.Helper()
	r.method = "GET"
	_, s := f.want(t, r, http.StatusOK)
	if got := strings.Join(s.header.Values("Authorization"), "\n"); got != want {
		t.Errorf("%s: the application got Authorization %q, want %q", what, got, want)
	}
}

// TestForwardAuth_Tokens_Long follows "Tokens for your application" in docs/protect/proxies.md.
func TestForwardAuth_Tokens_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	p, token := startTokenNode(t)
	old := filesOf0100(t)
	verified := request{path: "/tokens", token: token}
	ownToken := request{path: "/keyed", key: p.writer.secret, token: "the application's own"}
	for _, proxy := range []*siteProxy{nginxSite, nginxWhole, caddySite, haproxySite, traefikSite} {
		t.Run(proxy.name, func(t *testing.T) {
			start := func(s site) *front { return &front{protected: p, url: s.start(t, p), client: "127.0.6.2"} }
			f := start(site{proxy: proxy, files: todaysFiles})
			f.wantAuthorization(t, "a verified token", verified, "Bearer "+token)
			inSubprotocol := map[string]string{"Sec-Websocket-Protocol": "chat, sluice.token." + token}
			f.wantAuthorization(t, "a token in a subprotocol", request{path: "/tokens", header: inSubprotocol}, "Bearer "+token)
			for what, r := range map[string]request{
				"a stranger":          {path: "/tokens"},
				"a key":               {path: "/tokens", token: p.writer.secret},
				"a token of Sluice":   {path: "/tokens", token: p.owner.token},
				"another route":       {path: "/open", token: token}, // the response has no such header, like all of 0.10.0
				"an unverified token": ownToken,
			} {
				f.wantAuthorization(t, what, r, "")
			}
			start(site{proxy: proxy, files: old}).wantAuthorization(t, "the files of 0.10.0", verified, "")
			recipe := start(site{proxy: proxy, files: todaysFiles, edit: func(text string) string { return keepingAuthorization(t, text) }})
			recipe.wantAuthorization(t, "the guide's recipe", ownToken, "Bearer "+ownToken.token)
		})
	}
}

// keepingAuthorization deletes the lines of a site that remove or set Authorization.
func keepingAuthorization(t *testing.T, text string) string {
	t.Helper()
	location := repositoryFile(t, "deploy/forward-auth/nginx-location.conf")
	text = regexp.MustCompile(`include \S*nginx-location.conf;`).ReplaceAllLiteralString(text, location)
	return regexp.MustCompile(`(?im)^.*(header |_param HTTP_|@all -|sluice_copy |authResponseHeaders: \[")authorization.*$`).ReplaceAllString(text, "")
}

// TestProxyFiles_ManyGroups_Long sends the largest token of Entra ID. The application gets the token, and its groups as scopes.
func TestProxyFiles_ManyGroups_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	issuer, application := issuertest.Start(t, issuertest.Entra), startApp(t)
	variables := append(slices.Clone(protectedRoutes), fmt.Sprintf(`SLUICE_ROUTES=[
	  { name = "open", path = "/open", upstreams = [%[1]q], rules = [{ methods = ["*"], anonymous = true }] },
	  { name = "tokens", path = "/tokens", upstreams = [%[1]q], forward_token = true, rules = [{ methods = ["*"] }] },
	]`, "http://"+application.address), "SLUICE_LIMITS__POLICIES=[]",
		fmt.Sprintf(`SLUICE_AUTH__ISSUERS=[{ issuer = %q, audience = %q, claims = { scopes = "groups" } }]`, issuer.Name, issuertest.Audience))
	p := &protected{app: application, cluster: startCluster(t, options{variables: variables})}
	groups := make([]string, 200)
	for i := range groups {
		groups[i] = fmt.Sprintf("%08d-0000-4000-8000-000000000000", i)
	}
	token := issuer.Token(issuertest.M{"groups": groups, "padding": strings.Repeat("a", 600)})
	wantPassed := func(t *testing.T, url string) {
		p.started(t, "the proxy", url)
		f := &front{protected: p, url: url, client: "127.0.6.3"}
		_, s := f.want(t, request{method: "GET", path: "/tokens", token: token}, http.StatusOK)
		if got := len(strings.Fields(s.header.Get("X-Auth-Scopes"))); got != len(groups) || s.header.Get("Authorization") != "Bearer "+token {
			t.Errorf("the application got %d scopes and %.20q, want %d and the token", got, s.header.Get("Authorization"), len(groups))
		}
	}
	for _, kind := range proxyFiles() {
		t.Run(kind.name, func(t *testing.T) { wantPassed(t, kind.start(t, p, false)) })
	}
	// nginx refuses a directive twice in one block, so the included files must leave this one to the site.
	for _, place := range []sitePlace{inHTTP, belowSluice} {
		t.Run("an older site with its own buffers "+string(place), func(t *testing.T) {
			own := siteLines{text: "large_client_header_buffers 4 32k; client_header_buffer_size 4k;"}
			wantPassed(t, site{proxy: nginxSite, files: todaysFiles, writtenFor: filesOf0100(t), lines: own, place: place}.start(t, p))
		})
	}
}
