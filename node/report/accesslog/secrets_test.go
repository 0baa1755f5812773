package accesslog_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"log/slog"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pquerna/otp/totp"

	"sluice/authapi"
	"sluice/authapi/account"
	"sluice/authapi/apitest"
	"sluice/authapi/password"
	"sluice/node/admin/consolesession"
	"sluice/node/datadir"
	"sluice/node/secret"
	"sluice/raftfsm/state"
)

// issuer has what makes secrets.
type issuer struct {
	*apitest.OAuth
	console *consolesession.Store
}

// secretSources lists each function whose random bytes end up in a secret that leaves the node, with a way to issue these secrets.
var secretSources = map[string]func(x issuer) []string{
	"authapi/credential appendRandomBase62": func(x issuer) []string {
		p := x.Register()
		key := x.CreateKey(p.Token, p.Org, "*")
		return []string{apitest.SecretOf(key), x.KeyToken(key, "events:read")}
	},
	"authapi/credential First": func(x issuer) []string {
		p := x.Register()
		_, csrf := x.CookieSession(p, "")
		return []string{p.Token, p.Refresh, csrf}
	},
	"authapi/credential SealOAuth": func(x issuer) []string {
		back := x.SignIn(x.Browser(), "google", apitest.SignInQuery(apitest.ReturnTo, "code"))
		return []string{parameter(x.T, back.Header.Get("Location"), "code")}
	},
	"authapi/account/oauth randomText": func(x issuer) []string {
		provider := x.Browser().Begin("google", "")
		return []string{parameter(x.T, provider, "state"), parameter(x.T, provider, "nonce")}
	},
	"authapi/account handleBeginEnrolment": func(x issuer) []string {
		seed, ticket := x.beginEnrolment(x.Register())
		return []string{seed, ticket}
	},
	"authapi/account newRecoveryCodes": func(x issuer) (codes []string) {
		p := x.Register()
		seed, ticket := x.beginEnrolment(p)
		code, _ := totp.GenerateCode(seed, x.Clock.Now())
		a := x.Send("PUT", "/api/v1/auth/me/totp", p.Token, apitest.Object{"ticket": ticket, "code": code})
		x.Want(a, 200, "")
		for _, code := range a.Object(x.T)["recovery_codes"].([]any) {
			codes = append(codes, code.(string))
		}
		return codes
	},
	"authapi/account newResetCode": func(x issuer) []string {
		code, _ := account.NewResetCode(&state.User{}, x.Clock.Now())
		return []string{code}
	},
	"authapi/password NewOneTime": func(issuer) []string { return []string{password.NewOneTime()} },
	"node/secret New":             func(issuer) []string { return []string{secret.New()} },
	"node/admin/consolesession Begin": func(x issuer) []string {
		_, cookie := x.console.Begin(consolesession.Grant{})
		return []string{cookie}
	},
	"node/admin/consolesession NewLink": func(x issuer) []string {
		code, _, err := x.console.NewLink(consolesession.Grant{})
		if err != nil {
			x.T.Fatal(err)
		}
		return []string{code}
	},
}

// otherSources lists the other functions that use crypto/rand. They make ids, salts, nonces, and keys that only nodes hold.
var otherSources = `
authapi/account randomEnding
authapi/account/oauth newSignIn
authapi/password Hash
authapi/password New
authapi/replica Propose
authapi/credential GenerateSigningKey
authapi/edge hold
authapi/edge/idempotency seal
authapi/operator initCluster
authapi/billing/prepaid hold
authapi/web NewID
cmd/sluice/internal/probecli begin
cmd/sluice/internal/probecli randomSibling
node/cluster/consensus NewRequestID
node/datadir Open
node/cluster/gossip NewKey
node/acme newKey
node/acme selfSign
node/membership OperatorEvent
node/cluster/peer RecoveredClusterID
node/cluster/peer certificate
node/cluster/peer deriveAuthority
node/cluster/peer issue
node/cluster/peer newSerial
node/report/webhook propose
`

func (x issuer) beginEnrolment(p apitest.Person) (seed, ticket string) {
	a := x.Send("POST", "/api/v1/auth/me/totp", p.Token, apitest.Object{"password": apitest.GoodPassword})
	x.Want(a, 200, "")
	return a.Object(x.T)["secret"].(string), a.Object(x.T)["ticket"].(string)
}

func parameter(t *testing.T, address, name string) string {
	u, err := url.Parse(address)
	if err != nil || u.Query().Get(name) == "" {
		t.Fatalf("%q lacks the parameter %s", address, name)
	}
	return u.Query().Get(name)
}

func TestSecrets_AppearInNoRecordOrLog(t *testing.T) {
	t.Parallel()
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { log.Close() })
	logger := slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelDebug}))
	data, err := datadir.Open(filepath.Join(t.TempDir(), "data"), time.Now())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { data.Close() })
	x := issuer{
		apitest.StartOAuth(t, func(c *authapi.Config) { c.Logger, c.Auth.CookieSessions = logger, true }).Ready("google"),
		consolesession.New(consolesession.Config{Clock: time.Now, Log: logger, Data: data}),
	}
	tail := x.Server.Edge.RequestLog().Tail("")
	for source, issue := range secretSources {
		for range 3 {
			for _, s := range issue(x) {
				paths := []string{"/" + s, "/reset/" + s + "/", "/a/code-" + s + ".html", "/a%3Fcode%3D" + s + "%20", "/a?code=" + s}
				for _, path := range paths {
					x.Do("GET", path, "")
					x.Verify("X-Forwarded-Method", "GET", "X-Forwarded-Uri", path, "X-Forwarded-Host", s+".example", "X-API-Key", s)
				}
				records, _ := tail.AppendLines(nil, false)
				if n := strings.Count(string(records), "\n"); n < 2*len(paths) {
					t.Fatalf("%s: %d requests have left %d records", source, 2*len(paths), n)
				}
				lines, err := os.ReadFile(log.Name())
				if err != nil {
					t.Fatal(err)
				}
				for line := range strings.Lines(string(records) + string(lines)) {
					if strings.Contains(strings.ToLower(line), strings.ToLower(s)) {
						t.Errorf("%s: the secret %s is in %s", source, s, line)
						break
					}
				}
			}
		}
	}
}

// A new kind of secret needs random bytes, so it fails here until it is in secretSources.
func TestSecrets_EverySourceIsListed(t *testing.T) {
	t.Parallel()
	found := map[string]bool{}
	root := os.DirFS("../../..")
	for _, folder := range []string{"authapi", "cmd", "node"} {
		err := fs.WalkDir(root, folder, func(path string, d fs.DirEntry, err error) error {
			switch {
			case err != nil:
				return err
			case d.IsDir() && strings.HasSuffix(path, "test"):
				return fs.SkipDir
			case !strings.HasSuffix(path, ".go"), strings.HasSuffix(path, "_test.go"):
				return nil
			}
			text, err := fs.ReadFile(root, path)
			for _, name := range randomFunctions(t, string(text)) {
				found[filepath.Dir(path)+" "+name] = true
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	for source := range secretSources {
		if !found[source] {
			t.Errorf("%s is in secretSources, but uses no random bytes", source)
		}
	}
	for source := range found {
		if secretSources[source] == nil && !strings.Contains(otherSources, "\n"+source+"\n") {
			t.Errorf("%q uses random bytes. If it makes a secret, add it to secretSources, and otherwise to otherSources", source)
		}
	}
}

// randomFunctions returns the functions of a file that use crypto/rand, or a library that makes a secret with it.
func randomFunctions(t *testing.T, text string) (names []string) {
	usesCrypto := strings.Contains(text, `"crypto/rand"`)
	if !usesCrypto && !strings.Contains(text, ".Generate") {
		return nil
	}
	file, err := parser.ParseFile(token.NewFileSet(), "", text, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	for _, declaration := range file.Decls {
		name := "(top level)"
		if f, ok := declaration.(*ast.FuncDecl); ok {
			name = f.Name.Name
		}
		for node := range ast.Preorder(declaration) {
			selector, ok := node.(*ast.SelectorExpr)
			if !ok {
				continue
			}
			from, _ := selector.X.(*ast.Ident)
			direct := usesCrypto && from != nil && from.Name == "rand"
			if direct || selector.Sel.Name == "Generate" || selector.Sel.Name == "GenerateVerifier" {
				names = append(names, name)
			}
		}
	}
	return names
}
