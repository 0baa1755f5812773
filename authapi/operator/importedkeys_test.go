package operator_test

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/apitest/authtest/issuertest"
	"sluice/authapi/operator"
	"sluice/authapi/policy/route"
	"sluice/raftfsm/state"
)

// keyForms are secrets of imported keys. The last three characters are replaced to make several keys of one form.
var keyForms = map[string]string{
	"UUID":                     "3f2b8c1e-0000-4000-8000-000000000001",
	"base64":                   "c2VjcmV0LWtleS1pbi1iYXNlNjQtKy8+/AAA",
	"three parts":              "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",
	"JWT":                      "eyJhbGciOiJIUzI1NiJ9.eyJyb2xlIjoiYW5vbiJ9.c2lnbmF0dXJl" + strings.Repeat("x", 700),
	"JWT with an issuer":       "eyJhbGciOiJIUzI1NiJ9.eyJpc3MiOiJzdXBhYmFzZSJ9.c2lnbmF0dXJl",
	"short":                    "8-bytes!",
	"like a refresh token":     "rt_0123456789abcdef0123456789abcdef",
	"listed prefix":            "old_0123456789abcdef0123456789abcdef",
	"short with listed prefix": "old_123",
	"sk_":                      "sk_live_" + strings.Repeat("a", 24),
	"wrong checksum":           "sk_live_" + strings.Repeat("a", 38),
	"wrong checksum, test":     "sk_test_" + strings.Repeat("a", 38),
	"the cluster's prefix":     "acme_live_" + strings.Repeat("a", 38),
}

// keyPaths are the ways to present a key. Each reports whether the key was accepted.
func keyPaths(e *apitest.API, caller string) map[string]func(key string) bool {
	passes := func(a apitest.Answer) bool {
		if a.Status != 200 && a.Status != 401 {
			e.T.Errorf("got %d %s, want 200 or 401", a.Status, a.Body)
		}
		return a.Status == 200
	}
	token := func(id, secret string) bool {
		pair := base64.StdEncoding.EncodeToString([]byte(id + ":" + secret))
		return passes(e.Form("/oauth2/token", "", apitest.ClientGrant, "Authorization", "Basic "+pair))
	}
	paths := map[string]func(string) bool{
		"token, key as the secret": func(key string) bool { return token("my-app", key) },
		"token, key as the user":   func(key string) bool { return token(key, "") },
		"token, form": func(key string) bool {
			return passes(e.Form("/oauth2/token", "", apitest.ClientGrant+"&client_id=app&client_secret="+url.QueryEscape(key)))
		},
		"keys/verify":   func(key string) bool { return e.VerifyKey(caller, object{"credential": key})["valid"] == true },
		"introspection": func(key string) bool { return e.Introspect(caller, key).Object(e.T)["active"] == true },
		"operator": func(key string) bool {
			report, err := e.Server.Edge.CheckCredential(key)
			if err != nil {
				e.T.Error(err)
			}
			return report.Valid
		},
	}
	for _, path := range []string{apitest.CredentialCheck, "/api/v1/auth/me", "/app"} {
		paths[path+", X-API-Key"] = func(key string) bool { return passes(e.Do("GET", path, "", "X-API-Key", key)) }
		paths[path+", Authorization"] = func(key string) bool { return passes(e.Do("GET", path, "", "Authorization", "Bearer "+key)) }
	}
	return paths
}

func importedKey(org, secret string) state.APIKey {
	hash := sha256.Sum256([]byte(secret))
	return state.APIKey{ID: fmt.Sprintf("key_%x", hash[:13]), OrganizationID: org, Name: "k", Hash: hash[:], Scopes: []string{"*"}, Environment: "live", CreatedAt: 1}
}

func TestImportedKey_AllPathsAgree(t *testing.T) {
	t.Parallel()
	app := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	t.Cleanup(app.Close)
	issuer := issuertest.Start(t, issuertest.Okta) // it is asked about every text that is not a key or a JWT
	for _, setup := range []string{"cache", "no cache", "issuer"} {
		e := apitest.StartAccounts(t, func(cfg *authapi.Config) {
			cfg.Auth.KeyPrefix, cfg.Auth.ImportedKeyPrefixes, cfg.Auth.NoCredentialCache = "acme", []string{"old_"}, setup == "no cache"
			cfg.Routes = []route.Route{{PathPrefix: "/app", Upstream: app.URL, Rules: []route.RouteRule{{Methods: []string{"*"}}}}}
			if setup == "issuer" {
				apitest.TrustIssuer(cfg, issuer)
			}
		})
		p := e.Register()
		paths := keyPaths(e, apitest.SecretOf(e.CreateKey(p.Token, p.Org, "tokens:introspect")))
		names := slices.Sorted(maps.Keys(paths))
		for form, text := range keyForms {
			// Each path is the first to see one key, so it meets a cold cache and warms it for the others.
			for i, first := range names {
				key := fmt.Sprintf("%s%03d", text[:len(text)-3], i)
				want := func(when string, accepted bool, names ...string) {
					t.Helper()
					for _, name := range names {
						if paths[name](key) != accepted {
							t.Errorf("%s, %s, %s: %s accepts the key: %v", setup, form, when, name, !accepted)
						}
					}
				}
				want("before the import", false, first)
				line := object{"type": "api_key", "name": "k", "owner": p.ID, "sha256": hex.EncodeToString(importedKey("", key).Hash), "scopes": []string{"*"}}
				if report, err := e.Server.Operator.Importer(operator.Operator{}).Import(t.Context(), strings.NewReader(apitest.Encode(line)), 1, false); err != nil || report.Keys != 1 {
					t.Fatalf("import: %+v, %v", report, err)
				}
				asked := issuer.Introspections.Load()
				want("cold", true, first)
				if i >= 2 {
					continue
				}
				want("warm", true, names...)
				if subject, err := e.Server.Operator.Subject(key); err != nil || subject.OrganizationID != p.Org {
					t.Errorf("%s, %s: subject %+v, %v", setup, form, subject, err)
				}
				if i == 0 {
					e.Want(e.Revoke("", key), 200, "")
					want("revoked", false, names...)
				} else {
					e.Want(e.Send("POST", apitest.LeaksPath, "", []object{{"token": key}}), 204, "")
					want("leaked", false, names...)
				}
				if issuer.Introspections.Load() != asked {
					t.Errorf("%s: the key was sent to the issuer", form)
				}
			}
		}
		// A token is not a key, whether it is remembered or not.
		e.Want(e.Do("GET", "/api/v1/auth/me", "", "Authorization", "Bearer "+p.Token), 200, "")
		e.Want(e.Do("GET", "/api/v1/auth/me", "", "X-API-Key", p.Token), 401, "invalid_credential")
	}
}

// A node that is behind the import catches up: to end a key of any form, and to accept one that does not look mistyped.
func TestImportedKey_OnANodeThatIsBehind(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, func(cfg *authapi.Config) { cfg.Auth.ImportedKeyPrefixes = []string{"sk_test_"} })
	p := e.Register()
	paths := keyPaths(e, apitest.SecretOf(e.CreateKey(p.Token, p.Org, "tokens:introspect")))
	count := 0
	coming := func(form string) string {
		count++
		key := fmt.Sprintf("%s%03d", keyForms[form][:len(keyForms[form])-3], count)
		e.Cluster.OnCatchUp = func() { e.Cluster.OnCatchUp = nil; e.Cluster.PutKey(importedKey(p.Org, key)) }
		return key
	}
	for _, form := range []string{"UUID", "three parts", "like a refresh token", "wrong checksum, test"} {
		for _, name := range []string{apitest.CredentialCheck + ", X-API-Key", apitest.CredentialCheck + ", Authorization", "token, form", "keys/verify", "introspection"} {
			if !paths[name](coming(form)) {
				t.Errorf("%s: %s refuses the key", form, name)
			}
		}
	}
	for form := range keyForms {
		revoked := coming(form)
		e.Want(e.Revoke("", revoked), 200, "")
		leaked := coming(form)
		e.Want(e.Send("POST", apitest.LeaksPath, "", []object{{"token": leaked}}), 204, "")
		for _, key := range []string{revoked, leaked} {
			if a := e.Do("GET", "/api/v1/auth/me", "", "X-API-Key", key); a.Status != 401 || a.Problem(t).Detail != "the API key has been revoked" {
				t.Errorf("%s: %d %s", form, a.Status, a.Body)
			}
		}
	}
}

func TestMadeUpKeys_CatchUpOnlyWithinTheAddressLimit(t *testing.T) {
	t.Parallel()
	e := apitest.Start(t, nil)
	for range 6 {
		for _, text := range keyForms {
			e.Do("GET", "/api/v1/auth/verify", "", "X-API-Key", text)
			e.VerifyBearer(text)
		}
	}
	if got := e.Cluster.CatchUps(); got > 20 {
		t.Errorf("%d catch-ups, want at most the 10 of the anonymous limit and the 10 for unknown credentials", got)
	}
}

func TestImport_RefusesTheHashOfNothing(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	line := object{"type": "api_key", "name": "k", "owner": e.Register().Name, "sha256": hex.EncodeToString(importedKey("", "").Hash), "scopes": []string{"*"}}
	if report, err := e.Server.Operator.Importer(operator.Operator{}).Import(t.Context(), strings.NewReader(apitest.Encode(line)), 1, true); err != nil || report.Failed != 1 {
		t.Errorf("%+v, %v", report, err)
	}
}
