package applications

import (
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/oauth2"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// What testdata/oauth/provider.js knows.
const (
	oidcSecret   = "a+secret/of:the%client"
	oidcRedirect = "https://app.example/back"
)

var oidcAlgorithms = []string{"RS256", "PS256", "ES256", "EdDSA", "Ed25519"}

// oidcProvider is a running oidc-provider, and a cluster that trusts it.
type oidcProvider struct {
	t      *testing.T
	issuer string
	cmd    *exec.Cmd
	c      *harness.Cluster
}

func startOIDCProvider(t *testing.T, publicURL string) *oidcProvider {
	t.Helper()
	cmd := harness.InstallPrograms(t, "testdata/oauth")("provider.js", publicURL)
	return &oidcProvider{t: t, issuer: harness.StartListening(t, cmd), cmd: cmd}
}

// post calls the provider as the client "web".
func (p *oidcProvider) post(path string, form url.Values) harness.Response {
	p.t.Helper()
	return harness.Must(p.t, p.issuer, harness.Request{Method: "POST", Path: path, Raw: form.Encode(), Header: map[string]string{
		"Content-Type":  "application/x-www-form-urlencoded",
		"Authorization": "Basic " + base64.StdEncoding.EncodeToString([]byte("web:"+url.QueryEscape(oidcSecret))),
	}}, 200)
}

// browse follows an authorization URL with a new browser. It returns the first redirect that leaves the provider.
func (p *oidcProvider) browse(address string) *url.URL {
	p.t.Helper()
	jar, _ := cookiejar.New(nil) // never fails
	browser := &http.Client{Jar: jar, Timeout: harness.ReadyWithin, CheckRedirect: func(next *http.Request, _ []*http.Request) error {
		if "http://"+next.URL.Host != p.issuer {
			return http.ErrUseLastResponse
		}
		return nil
	}}
	res, err := browser.Get(address)
	if err != nil {
		p.t.Fatal(err)
	}
	defer res.Body.Close()
	back, err := res.Location()
	if err != nil || back.Query().Get("code") == "" {
		p.t.Fatalf("the provider answered %s with %s and %v", address, res.Status, back)
	}
	return back
}

// tokens signs ada in at the client "web", and returns the token endpoint's answer. resource may be "".
func (p *oidcProvider) tokens(resource string) harness.Response {
	p.t.Helper()
	return p.tokensOf("ada", resource, "events:read")
}

// addUser creates a user whose access tokens have these further claims, which are the members of a JSON object.
func (p *oidcProvider) addUser(name, claims string) {
	p.t.Helper()
	p.post("/test/users?"+url.Values{"name": {name}, "claims": {"{" + claims + "}"}}.Encode(), nil)
}

// tokensOf is tokens for any user and scope.
func (p *oidcProvider) tokensOf(user, resource, scope string) harness.Response {
	p.t.Helper()
	verifier := oauth2.GenerateVerifier()
	back := p.browse(p.issuer + "/auth?" + url.Values{
		"client_id": {"web"}, "response_type": {"code"}, "redirect_uri": {oidcRedirect}, "scope": {"openid " + scope}, "resource": {resource},
		"code_challenge": {oauth2.S256ChallengeFromVerifier(verifier)}, "code_challenge_method": {"S256"}, "login_hint": {user},
	}.Encode())
	return p.post("/token", url.Values{
		"grant_type": {"authorization_code"}, "code": {back.Query().Get("code")}, "redirect_uri": {oidcRedirect}, "code_verifier": {verifier},
	})
}

func (p *oidcProvider) accessToken(resource string) string {
	p.t.Helper()
	return p.tokens(resource).Field(p.t, "access_token")
}

// check returns an error unless every node answers with status. A 200 must name the user want, and a 401 must contain want.
func (p *oidcProvider) check(token string, status int, want string) error {
	for _, base := range p.c.URLs {
		res, err := harness.Send(base, harness.Request{Path: "/api/v1/auth/verify?anonymous=deny", Token: token, Address: harness.NewAddress()})
		switch {
		case err != nil:
			return err
		case res.Status != status, status == 401 && !strings.Contains(string(res.Body), want),
			status == 200 && (res.Header.Get("X-Auth-User") != want || res.Header.Get("X-Auth-Issuer") != p.issuer):
			return fmt.Errorf("%s: got %v for the user %q, want %d and %q", base, res, res.Header.Get("X-Auth-User"), status, want)
		}
	}
	return nil
}

func (p *oidcProvider) want(what, token string, status int, want string) {
	p.t.Helper()
	if err := p.check(token, status, want); err != nil {
		p.t.Errorf("%s: %v", what, err)
	}
}

func (p *oidcProvider) await(what, token string, status int, want string) {
	p.t.Helper()
	harness.Eventually(p.t, 2*harness.ReadyWithin, what, func() error { return p.check(token, status, want) })
}

// signIn begins a sign-in at one node, finishes it at the next, and uses its token at the third.
func (p *oidcProvider) signIn(provider string, first int) {
	p.t.Helper()
	node := func(n int) string { return p.c.URLs[(first+n)%len(p.c.URLs)] }
	for _, base := range p.c.URLs {
		harness.Eventually(p.t, harness.ReadyWithin, "the provider is discovered", func() error {
			if res, err := harness.Send(base, harness.Request{Path: "/api/v1/auth/" + provider, Address: harness.NewAddress()}); err != nil || res.Status != 302 {
				return fmt.Errorf("%v, %w", res, err)
			}
			return nil
		})
	}
	begun := harness.Must(p.t, node(0), harness.Request{Path: "/api/v1/auth/" + provider, Address: harness.NewAddress()}, 302)
	cookie, _, _ := strings.Cut(begun.Header.Get("Set-Cookie"), ";")
	callback := harness.Request{Path: p.browse(begun.Header.Get("Location")).RequestURI(), Address: harness.NewAddress(), Header: map[string]string{"Cookie": cookie}}
	token := harness.Must(p.t, node(1), callback, 200).Field(p.t, "token")
	if me := harness.Must(p.t, node(2), harness.Request{Path: "/api/v1/auth/me", Token: token}, 200); me.Field(p.t, "user", "email") != "ada-"+provider+"@example.com" {
		p.t.Errorf("%s: signed in as %v", provider, me)
	}
	harness.Must(p.t, node(2), callback, 400) // what one node has spent is spent at all
}

// TestOIDCProvider_Long runs a certified OpenID provider against three nodes.
func TestOIDCProvider_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	const publicURL = "http://sluice.example"
	p, secretFile := startOIDCProvider(t, publicURL), filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(secretFile, []byte(oidcSecret), 0o600); err != nil {
		t.Fatal(err)
	}
	entry := func(more string) string {
		return fmt.Sprintf(`[{ issuer = %q, refresh_interval = "1s", %s, introspection = { url = %q, client_id = "sluice", client_secret_file = %q, cache_time = "1s" } }]`,
			p.issuer, more, p.issuer+"/token/introspection", secretFile)
	}
	var providers []string
	for _, alg := range oidcAlgorithms {
		providers = append(providers, fmt.Sprintf("%s = { client_id = %q, client_secret = %q, issuer = %q }", strings.ToLower(alg), alg, oidcSecret, p.issuer))
	}
	p.c = harness.StartCluster(t, harness.Options{Variables: []string{
		"SLUICE_PUBLIC_URL=" + publicURL, "SLUICE_OAUTH__PROVIDERS={ " + strings.Join(providers, ", ") + " }",
		"SLUICE_AUTH__ISSUERS=" + entry(`audience = "api"`), "SLUICE_LIMITS__USER__LIMIT=100000",
	}})
	apply := func(more string) {
		t.Helper()
		file := filepath.Join(t.TempDir(), "settings.toml")
		if err := os.WriteFile(file, []byte("auth.issuers = "+entry(more)), 0o600); err != nil {
			t.Fatal(err)
		}
		p.c.Operate(t, 1, "settings", "apply", file, "--yes", "--prune")
	}

	for n, alg := range oidcAlgorithms {
		p.want("a JWT with "+alg, p.accessToken("urn:api:"+alg), 200, "ada")
		p.signIn(strings.ToLower(alg), n)
	}
	p.want("a JWT for another API", p.accessToken("urn:other:ES256"), 401, "audience is")
	p.want("an opaque token for another API", p.accessToken("urn:other:opaque"), 401, "audience is")
	aimed, plain := p.tokens("urn:api:opaque"), p.tokens("")
	p.want("an opaque token", aimed.Field(t, "access_token"), 200, "ada")
	harness.Must(t, p.c.URLs[0], harness.Request{Path: "/api/v1/auth/verify?scope=events:read", Token: aimed.Field(t, "access_token")}, 200)
	harness.Must(t, p.c.URLs[0], harness.Request{Path: "/api/v1/auth/verify?scope=events:write", Token: aimed.Field(t, "access_token")}, 403)
	p.want("its refresh token", aimed.Field(t, "refresh_token"), 401, "no audience")
	p.want("its ID token", aimed.Field(t, "id_token"), 401, "audience is")
	p.want("an opaque token without an audience", plain.Field(t, "access_token"), 401, "no audience")
	machine := p.post("/token", url.Values{"grant_type": {"client_credentials"}, "resource": {"urn:api:opaque"}, "scope": {"events:read"}}).Field(t, "access_token")
	p.want("a machine's opaque token", machine, 401, "claims.machine")

	// Made-up tokens use up their address's allowance on all nodes, and no other address's.
	stranger, unseen := harness.NewAddress(), p.accessToken("urn:api:opaque")
	for _, base := range p.c.URLs {
		harness.Eventually(t, harness.ReadyWithin, "made-up tokens are not sent to the issuer", func() error {
			for range 10 {
				res, err := harness.Send(base, harness.Request{Path: "/api/v1/auth/verify?anonymous=deny", Token: harness.Unique("made-up-"), Address: stranger})
				if err != nil || strings.Contains(string(res.Body), "issuer.invalid_tokens") {
					return err
				}
			}
			return errors.New("the allowance is not used up")
		})
	}
	p.want("a new token from another address", unseen, 200, "ada")

	apply(`audience = "web", claims = { audience = "client_id", machine = "client_id" }`)
	p.await("the client is the audience", plain.Field(t, "access_token"), 200, "ada")
	p.want("the refresh token of that client", plain.Field(t, "refresh_token"), 401, "may be a refresh token")
	p.want("the ID token of that client", plain.Field(t, "id_token"), 401, "no audience")
	p.want("a machine", machine, 200, "web")
	p.post("/token/revocation", url.Values{"token": {plain.Field(t, "access_token")}})
	p.await("a revoked token ends", plain.Field(t, "access_token"), 401, "not active")

	apply(`audience = ["api", "web"], routes = ["*"], require = { typ = "at+jwt", sub = "ad*" }`)
	p.await("an ID token is not declared as an access token", plain.Field(t, "id_token"), 401, "typ must be at+jwt")
	p.want("another subject", p.post("/token", url.Values{"grant_type": {"client_credentials"}, "resource": {"urn:api:ES256"}}).Field(t, "access_token"), 401, "sub claim")

	old := p.accessToken("urn:api:Ed25519")
	p.post("/test/keys?publish=second,first", nil)
	renewed := p.accessToken("urn:api:Ed25519")
	p.await("a new key works", renewed, 200, "ada")
	p.want("the previous key", old, 200, "ada")
	p.post("/test/keys?publish=second", nil)
	p.await("a withdrawn key ends", old, 401, "not among")
	p.want("the remaining key", renewed, 200, "ada")
	p.post("/test/keys?publish=", nil)
	p.await("the last key ends", renewed, 401, "not among")
}
