package config

import (
	"fmt"
	"strings"
	"testing"

	"sluice/node/base/finding"
	"sluice/raftfsm/state"
)

// strangerFindings returns the findings of settings about issuers that serve strangers too.
func strangerFindings(t *testing.T, text string) []Finding {
	t.Helper()
	c := &mustOverlay(t, Default(), text).Config
	set, err := c.Compile()
	if err != nil {
		t.Fatal(err)
	}
	return c.sharedIssuerLeaks(set).found
}

func TestSharedIssuers_OnlyATenantOrAClusterCanBeAdmittedWhole(t *testing.T) {
	t.Parallel()
	const everybody = `require = { sub = "*" }`
	for name, want := range map[string]struct{ accepted, suggested bool }{
		"https://token.actions.githubusercontent.com":   {},
		"https://gitlab.com":                            {},
		"https://accounts.google.com":                   {accepted: true},
		"https://login.microsoftonline.com/TENANT/v2.0": {true, true},
		"https://kubernetes.default.svc.cluster.local":  {true, true},
	} {
		entry := fmt.Sprintf("[[auth.issuers]]\nissuer = %q\naudience = 'api'\n", name)
		found := strangerFindings(t, entry)
		if len(found) != 1 || !found[0].Refused || strings.Contains(found[0].Cure, everybody) != want.suggested {
			t.Errorf("%s: got %+v, want an error, which suggests %s: %v", name, found, everybody, want.suggested)
		}
		if accepted := strangerFindings(t, entry+everybody) == nil; accepted != want.accepted {
			t.Errorf("%s with %s is accepted: %v, want %v", name, everybody, accepted, want.accepted)
		}
	}
}

func TestSharedIssuers_AreRefusedUnlessAClaimNamesTheAccount(t *testing.T) {
	t.Parallel()
	type requires struct{ own, anybodys []string }
	hosted := requires{[]string{"sub = 'system:serviceaccount:shop:*'"}, []string{"sub = 'system:serviceaccount:*'"}}
	for name, claims := range map[string]requires{
		"https://token.actions.githubusercontent.com": {
			[]string{"repository_id = 74", "repository_owner = 'acme'", "repository = 'acme/*'", "sub = 'repo:acme/*'", "sub = 'repo:acme@65/shop@74:*'", "enterprise = 'acme', ref = '*'"},
			[]string{"ref = 'refs/heads/main'", "repository_id = '74*'", "repository = 'acme*'", "sub = 'repo:*'", "sub = 'repo:acme*'", "sub = 'environment:live'", "repository_owner = ['acme', '*']"},
		},
		"https://gitlab.com": {
			[]string{"project_id = '74'", "namespace_path = 'acme'", "sub = 'project_path:acme/*'"},
			[]string{"ref_protected = true", "sub = 'project_path:*'", "repository_id = '74'"},
		},
		"https://accounts.google.com": {
			[]string{"hd = 'acme.example'", "email = 'job@acme.example'"},
			[]string{"email_verified = true", "hd = '*'", "email = 'admin@*'", "azp = '1-a.apps.googleusercontent.com'"},
		},
		"https://login.microsoftonline.com/TENANT/v2.0":                         {[]string{"azp = 'web'", "roles = 'Reader'"}, []string{"ver = '2.0'", "azp = '*'", "tid = 'TENANT'"}},
		"https://oidc.eks.eu-west-1.amazonaws.com/id/ABC":                       hosted,
		"https://container.googleapis.com/v1/projects/p/locations/l/clusters/c": hosted,
		"https://westeurope.oic.prod-aks.azure.com/TENANT/CLUSTER/":             hosted,
		"https://shop-1a.hcp.westeurope.azmk8s.io":                              hosted,
		"https://kubernetes.default.svc.cluster.local": {
			[]string{"sub = 'system:serviceaccount:shop:*'", "'kubernetes.io.namespace' = 'shop'"},
			[]string{"sub = 'system:serviceaccount:*'", "'kubernetes.io.serviceaccount.name' = 'default'"},
		},
		"https://gitlab.company.example":                   {own: []string{"ref = 'main'"}},
		"https://token.actions.githubusercontent.com/acme": {own: []string{"ref = 'main'"}},
	} {
		entry := fmt.Sprintf("[[auth.issuers]]\nissuer = %q\naudience = 'api'\n", name)
		want := func(claim string, warnings int) {
			for _, text := range []string{
				entry + "require = { " + claim + " }" + routeRequiring("deploy", ""),
				entry + "routes = ['deploy']" + routeRequiring("deploy", fmt.Sprintf("{ iss = %q, %s }", name, claim)) + routeRequiring("app", ""),
			} {
				if got := strangerFindings(t, text); len(got) != warnings {
					t.Errorf("%s\ngot %q, want %d warnings", text, finding.Texts(got), warnings)
				}
			}
		}
		for _, claim := range claims.own {
			want(claim, 0)
		}
		for _, claim := range claims.anybodys {
			want(claim, 1)
		}
	}
}

func TestSharedIssuers_NameWhereStrangersPass(t *testing.T) {
	t.Parallel()
	const (
		entry = "[[auth.issuers]]\nissuer = 'https://gitlab.com'\naudience = ['api', 'ci']\n"
		ours  = "{ iss = 'https://gitlab.com', project_id = '74' }"
	)
	for text, want := range map[string]string{
		"routes = ['a', 'b']" + routeRequiring("a", ours) + routeRequiring("b", ""):                                    "they pass at b:",
		"routes = ['a']" + routeRequiring("a", "["+ours+", { iss = 'https://gitlab.com', ref = 'main' }]"):             "they pass at a:",
		"routes = ['a']" + routeRequiring("a", "["+ours+", { iss = 'sluice' }]"):                                       "",
		"routes = ['a']\n[[routes]]\nname = 'a'\npath = '/a'\nrules = [{ methods = ['*'], anonymous = true }]":         "",
		"routes = { api = ['a'], ci = ['b'] }" + routeRequiring("a", "{ iss = 'sluice' }") + routeRequiring("b", ours): "",
		"routes = { api = ['a'] }" + routeRequiring("a", ours):                                                         "they pass in checks without a route",
	} {
		got := strings.Join(finding.Texts(strangerFindings(t, entry+text)), "\n")
		if !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("%s\ngot %q, want %q", text, got, want)
		}
	}
}

func TestJWKS_AnUnusableKeyKeepsItsSubject(t *testing.T) {
	t.Parallel()
	const short = `{"kty": "OKP", "crv": "Ed25519", "x": "11qY"}`
	only := func(text string) Finding {
		found := mustOverlay(t, Default(), text).Config.pastedKeyFindings()
		if len(found) != 1 || !found[0].Refused {
			t.Fatalf("%s\ngot %+v, want one finding that is refused", text, found)
		}
		return found[0]
	}
	first := only(pastedKeys("[" + publicJWK + ", " + short + "]"))
	if want := `auth.issuers[0].jwks: key 2 of the issuer "jobs" cannot be used`; !strings.HasPrefix(first.Cause, want) {
		t.Errorf("got %q, want %q", first.Cause, want)
	}
	if moved := only(ciIssuer + pastedKeys("["+strings.ReplaceAll(short, " ", "\n")+", "+publicJWK+"]")); moved.Subject != first.Subject {
		t.Errorf("the moved key has the subject %q, want %q", moved.Subject, first.Subject)
	}
	if other := only(pastedKeys("[" + publicJWK + ", " + strings.Replace(short, "11", "22", 1) + "]")); other.Subject == first.Subject {
		t.Errorf("another key has the same subject %q", other.Subject)
	}
}

func TestJWKS_TakesPEM(t *testing.T) {
	t.Parallel()
	const key = "-----BEGIN PUBLIC KEY-----\nMCowBQYDK2VwAyEAKbfGFdjW3A+q51TnxOscTkFfumNVAtcmbtosHwwtgWs=\n-----END PUBLIC KEY-----"
	if got := mustOverlay(t, Default(), pastedKeys(key)).Level(); got != state.Floor {
		t.Errorf("got level %d, want the floor", got)
	}
}
