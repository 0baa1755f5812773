package systemtest

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	authv3 "github.com/envoyproxy/go-control-plane/envoy/service/auth/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"sluice/authapi/apitest/authtest/issuertest"
	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
	"sluice/node"
	"sluice/node/config"
	"sluice/node/config/issuers"
	"sluice/node/nodetest"
)

// issuersCluster asks three nodes about tokens in every way.
type issuersCluster struct {
	*nodetest.Cluster
	t     *testing.T
	authz map[*node.Node]authv3.AuthorizationClient
}

// ask returns the status, and the headers that an application would get. The client sends its own copies of two.
func (c *issuersCluster) ask(n *node.Node, way, token string) (int, http.Header) {
	c.t.Helper()
	sent := map[string]string{"authorization": "Bearer " + token, "x-mail": "spoofed", "x_mail": "spoofed", "x-auth-issuer": "spoofed", "content-type": "application/json"}
	if strings.Contains(way, "/verify") {
		delete(sent, "x-mail") // a check refuses both spellings, because the shipped proxy files would pass them on
		delete(sent, "x_mail")
	}
	if way == "gRPC" {
		return c.askGRPC(n, sent)
	}
	req, _ := http.NewRequest("POST", "http://"+n.HTTPAddr().String()+way, strings.NewReader(`{"key":"k","limit":1000,"window_seconds":60}`))
	for name, value := range sent {
		req.Header.Set(name, value)
	}
	resp, err := harness.PlainClient.Do(req)
	if err != nil {
		c.t.Fatal(err)
	}
	defer resp.Body.Close()
	var echoed http.Header
	if json.NewDecoder(resp.Body).Decode(&echoed); way == "/events" {
		return resp.StatusCode, echoed
	}
	return resp.StatusCode, resp.Header
}

func (c *issuersCluster) askGRPC(n *node.Node, sent map[string]string) (int, http.Header) {
	if c.authz[n] == nil {
		conn, err := grpc.NewClient(n.GRPCAddr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
		if err != nil {
			c.t.Fatal(err)
		}
		c.t.Cleanup(func() { conn.Close() })
		c.authz[n] = authv3.NewAuthorizationClient(conn)
	}
	ctx, cancel := context.WithTimeout(c.t.Context(), harness.GiveUpAfter)
	defer cancel()
	resp, err := c.authz[n].Check(ctx, &authv3.CheckRequest{Attributes: &authv3.AttributeContext{Request: &authv3.AttributeContext_Request{
		Http: &authv3.AttributeContext_HttpRequest{Method: "POST", Host: "a", Path: "/events", Headers: sent},
	}}})
	ok, h := resp.GetOkResponse(), http.Header{}
	if err != nil || ok == nil {
		return int(resp.GetDeniedResponse().GetStatus().GetCode()), nil
	}
	for name, value := range sent {
		h.Set(name, value)
	}
	for _, set := range ok.GetHeaders() {
		h.Set(set.GetHeader().GetKey(), set.GetHeader().GetValue())
	}
	for _, name := range ok.GetHeadersToRemove() {
		h.Del(name)
	}
	return http.StatusOK, h
}

// everywhere returns an error unless all nodes answer with status in all ways. If by is not nil, the caller must be its user alice.
func (c *issuersCluster) everywhere(token string, status int, by *issuertest.Issuer) error {
	const checkAPI = "/api/v1/limits/check"
	for i, m := range c.Members {
		for _, way := range []string{"/api/v1/auth/verify?scope=events:read", "/events", checkAPI, "gRPC"} {
			got, h := c.ask(m.Node, way, token)
			who := strings.Join([]string{h.Get("X-Auth-Method"), h.Get("X-Auth-User"), h.Get("X-Auth-Organization"), h.Get("X-Mail"), h.Get("X-Auth-Issuer")}, " ")
			switch {
			case got != status, strings.Contains(fmt.Sprint(h), "spoofed"),
				by != nil && way == checkAPI && h.Get("X-RateLimit-Limit") != "777777",
				by != nil && way != checkAPI && who != "jwt alice acme alice@example.com "+by.Name:
				return fmt.Errorf("node %d, %s: %d, want %d; %v", i, way, got, status, h)
			}
		}
	}
	return nil
}

func (c *issuersCluster) await(what, token string, status int, by *issuertest.Issuer) {
	c.t.Helper()
	harness.Eventually(c.t, harness.GiveUpAfter, what, func() error { return c.everywhere(token, status, by) })
}

// command runs the program against the second node.
func (c *issuersCluster) command(stdin string, code int, says string, args ...string) {
	c.t.Helper()
	cmd := exec.Command(harness.Binary(), append(args, "--admin", c.Members[1].Node.AdminAddr().String())...)
	cmd.Env, cmd.Stdin = harness.CleanEnvironment(), strings.NewReader(stdin)
	if out, err := cmd.CombinedOutput(); cmd.ProcessState.ExitCode() != code || !strings.Contains(string(out), says) {
		c.t.Fatalf("sluice %v: %v\n%s\nwant code %d and %q", args, err, out, code, says)
	}
}

// TestIssuers_Long uses fake issuers for what oidc-provider cannot show: the claims of other products, forged tokens and outages.
func TestIssuers_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	auth0, keycloak := issuertest.Start(t, issuertest.Auth0), issuertest.Start(t, issuertest.Keycloak)
	entra, okta := issuertest.Start(t, issuertest.Entra), issuertest.Start(t, issuertest.Okta)
	wrong := auth0.Wrong(okta)
	wrong["opaque, unknown"], wrong["opaque, for others"] = "op_unknown", okta.Opaque(issuertest.M{"aud": "web"})
	upstream := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { json.NewEncoder(w).Encode(r.Header) }))
	t.Cleanup(upstream.Close)
	own := issuers.Entry{Issuer: okta.Name, Audience: []string{issuertest.Audience}}
	in := &own.Introspection
	in.URL, in.ClientID, in.ClientSecretFile = okta.IntrospectionURL, issuertest.ClientID, filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(in.ClientSecretFile, []byte(issuertest.ClientSecret), 0o600); err != nil {
		t.Fatal(err)
	}
	c := &issuersCluster{t: t, authz: map[*node.Node]authv3.AuthorizationClient{}}
	c.Cluster = nodetest.Start(t, 3, nodetest.WithConfig(func(_ int, cfg *config.Config) {
		cfg.Admin.Listen, cfg.GRPC.Listen, cfg.Auth.Issuers, cfg.Limits.Anonymous.Limit = "127.0.0.1:0", "127.0.0.1:0", []issuers.Entry{own}, 1e6
	}))
	c.command(auth0.Token(nil), 1, "is not configured", "token", "check", "-")

	settings := fmt.Sprintf(`plans.gold = { limit = 777777, window = "1m" }
routes = [{ path = "/events", upstream = %q, rules = [{ methods = ["POST"], scopes = ["events:read"] }, { methods = ["GET"], scopes = ["Orders.Read"] }] }]
`, upstream.URL)
	entries := map[*issuertest.Issuer]string{
		auth0:    `claims = { organization = "org_id", plan = "https://example.com/plan" }`,
		keycloak: `claims = { organization = "organization", plan = "realm_access.roles" }`,
		entra:    `claims = { user = "oid", organization = "tid", scopes = ["scp", "roles"], plan = "roles" }`,
		okta: `claims = { organization = "org", scopes = "scp", plan = "plan" }` +
			fmt.Sprintf("\nintrospection = { url = %q, client_id = %q, client_secret_file = %q }", in.URL, in.ClientID, in.ClientSecretFile),
	}
	for i, more := range entries {
		settings += fmt.Sprintf("[[auth.issuers]]\nissuer = %q\naudience = %q\nroutes = ['*']\nheaders = { X-Mail = 'email' }\n%s\n", i.Name, issuertest.Audience, more)
	}
	c.command(settings, 0, "auth.issuers", "settings", "apply", "--yes", "--prune", "-")
	for i := range entries {
		c.await(i.Name+" is accepted", i.Token(nil), 200, i)
	}
	c.await("an opaque token passes", okta.Opaque(nil), 200, okta)
	c.await("a machine passes", auth0.Token(issuertest.M{"sub": "abc@clients", "gty": "client-credentials", "email": nil, "org_id": nil}), 200, nil)
	c.await("scopes count", okta.Token(issuertest.M{"scp": nil}), 403, nil)
	long := okta.Token(issuertest.M{"groups": strings.Repeat("g", 8000)})
	c.await("a long token passes", long, 200, okta)
	c.command(long, 0, "no: the credential lacks the scope Orders.Read", "token", "check", "-")

	if t.Logf("%d wrong tokens", len(wrong)); len(wrong) < 60 {
		t.Error("want at least 60")
	}
	for name, token := range wrong {
		if err := c.everywhere(token, 401, nil); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}

	c.command(long, 0, "token AT.", "token", "revoke", "-")
	c.command("", 2, "--issuer", "token", "revoke", "--subject", "alice")
	c.command("", 0, "until it is undone", "token", "revoke", "--issuer", entra.Name, "--subject", "alice")
	c.command("", 0, "subject alice", "token", "revoked")
	c.command("", 0, "foreign_user:alice", "audit", "--event", "token.denied")
	c.await("the token is revoked", long, 401, nil)

	auth0.Down.Store(true)
	entra.Hangs.Store(true)
	c.Stop(2)
	c.Start(2)
	c.WaitReady()
	c.await("the keys have survived the restart", auth0.Token(nil), 200, auth0)
	c.await("the subject is still revoked", entra.Token(nil), 401, nil)
	c.command("", 0, "no longer revoked", "token", "revoke", "--issuer", entra.Name, "--subject", "alice", "--undo")
	began := time.Now()
	status, _ := c.ask(c.Members[0].Node, "/events", entra.Sign("RS256", okta.Key, issuertest.M{"kid": "next"}, entra.JSON(entra.Claims(nil))))
	if took := time.Since(began); status != 401 || took > 8*time.Second {
		t.Errorf("a new key of an issuer that hangs: %d after %v", status, took)
	}
	known := entra.Token(nil)
	c.await("known keys work while the issuer hangs", known, 200, entra)

	okta.Hangs.Store(true)
	if status, _ := c.ask(c.Members[0].Node, "/events", okta.Opaque(nil)); status != 401 {
		t.Errorf("a new opaque token of an issuer that hangs: %d", status)
	}

	c.command(strings.ReplaceAll(settings, entra.Name, entra.Name+"/other"), 0, "auth.issuers", "settings", "apply", "--yes", "--prune", "-")
	c.await("the issuer is removed", known, 401, nil)
	if log := c.Log(); strings.Contains(log, issuertest.ClientSecret) || strings.Contains(log, "eyJ") {
		t.Error("the log has a secret or a token")
	}
}
