package config

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"sluice/node/config/issuers"
)

func TestIssuers_Problems(t *testing.T) {
	t.Parallel()
	const head = "[[auth.issuers]]\n"
	const entry = head + "issuer = 'https://a.example/'\naudience = 'api'\n"
	base, file := Default(), write(t, "a secret of a client\n")
	base.Auth.Issuers = []issuers.Entry{{Introspection: issuers.Introspection{URL: "https://a.example/i", ClientSecretFile: file}}}
	token := write(t, "token\n")
	base.Auth.Issuers[0].JWKSURL, base.Auth.Issuers[0].JWKSTokenFile = "https://a.example/k", token
	guarded := func(url, file string) string {
		return entry + fmt.Sprintf("jwks_url = %q\njwks_token_file = %q", url, file)
	}
	opaque := func(url, file string) string {
		return fmt.Sprintf("introspection = { url = %q, client_id = 'c', client_secret_file = %q }\n", url, file)
	}
	paired := entry + opaque("https://a.example/i", file)
	for text, want := range map[string]string{
		paired: "",
		entry + "[[routes]]\npath = '/a'\nrules = [{ methods = ['*'], scopes = ['Orders.Read', 'read:orders'] }]": "",

		head + "audience = 'api'":            "issuer: is missing",
		head + "issuer = 'https://a'":        "audience: is missing",
		head + "issuer = 'http://a.example'": "issuer: want an https URL",
		head + "issuer = 'sluice'":           "this cluster itself",
		entry + entry:                        "configured twice",
		entry + "jwks_url = 'http://a/keys'": "jwks_url: want an https URL",
		entry + "algorithms = ['HS256']":     "algorithms: want some of",
		entry + "refresh_interval = '1ms'":   "refresh_interval: want 1s",
		entry + "ca_file = '" + file + "'":   "ca_file",
		entry + "headers = { Host = 'a' }":   "begins with X-",

		entry + "jwks_url = 'http://a/keys'\njwks_allow_http = true": "",
		entry + "jwks_url = 'ftp://a/keys'\njwks_allow_http = true":  "jwks_url: want an https URL",
		entry + "jwks_allow_http = true":                             "needs jwks_url",
		guarded("http://a/k", token) + "\njwks_allow_http = true":    "not sent unencrypted",

		entry + "seller = 'org_1'\nclaims.owner = 'c'":                   "",
		entry + "seller = 'shop'\nclaims.owner = 'c'":                    "seller: want the id",
		entry + "claims.owner = 'c'":                                     "seller: want the id",
		entry + "seller = 'org_1'":                                       "needs claims.owner",
		entry + "seller = 'org_1'\nclaims = { owner = 'c', plan = 'p' }": "claims.plan: cannot be used",

		entry + "[[routes]]\npath = '/a'\nrules = [{ methods = ['*'], scopes = ['Site Admins'] }]": "Site%20Admins",

		entry + "require = { a = [] }":        "require: want a claim's name with at least one value",
		entry + "require = { a = '' }":        "no empty one",
		entry + "require = { a.b = 'c' }":     "put a name with dots in quotes",
		entry + "require = { a = 1.5 }":       "want a text",
		guarded("https://a.example/k", token): "",
		guarded("https://b.example/k", token): "jwks_token_file: does not change live",
		guarded("https://a.example/k", file):  "jwks_token_file: does not change live",
		guarded("", token):                    "needs jwks_url",

		entry + "claims.headers = { x-auth-user = 'a' }":              "in use already",
		entry + opaque("https://a.example/i", ""):                     "client_secret_file: is missing",
		entry + opaque("https://b.example/i", file):                   "does not change live",
		entry + opaque("https://a.example/i", file+"2"):               "does not change live",
		paired + strings.Replace(paired, "a.example", "b.example", 1): "prefix: another issuer has the same",
	} {
		if _, err := base.WithSettings("settings", text); (err == nil) != (want == "") || !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s\ngot %v, want %q", text, err, want)
		}
	}
}

func TestIssuers_ExamplesOfThePage(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../docs/identify/issuers.md")
	providers, providersErr := os.ReadFile("../../docs/reference/providers.md")
	if err != nil || providersErr != nil {
		t.Fatal(err, providersErr)
	}
	text := strings.ReplaceAll(string(page)+string(providers), "/etc/sluice/introspection.secret", write(t, "a secret of a client\n"))
	text = strings.ReplaceAll(text, "/var/run/secrets/kubernetes.io/serviceaccount/token", write(t, "token\n"))
	for _, block := range regexp.MustCompile("(?s)```toml\n(.*?)```").FindAllStringSubmatch(text, -1) {
		if strings.Contains(block[1], `parent = "app"`) { // the reader's file has that route
			block[1] += "[[routes]]\nname = 'app'\npath = '/'\nupstream = 'http://127.0.0.1:1'\nrules = [{ methods = ['*'] }]\n"
		}
		cfg, problems, err := readConfig(write(t, block[1]), nil)
		if err != nil || len(problems) > 0 {
			t.Fatal(block[1], err, problems)
		}
		empty := Default()
		if live, err := cfg.WithSettings("page", block[1]); err != nil || len(empty.LiveChanges(&live.Config)) == 0 {
			t.Errorf("%s\nchanges nothing: %v", block[1], err)
		}
	}
}

func TestIssuers_ProxiesReplaceTheHeadersOfThePage(t *testing.T) {
	t.Parallel()
	// Each pattern finds what a file replaces or removes: names, or regular expressions for them.
	for file, pattern := range map[string]string{
		"nginx-location.conf": `proxy_set_header (\S+) +\$sluice_`,
		"traefik/dynamic.yml": `authResponseHeadersRegex: "(.+)"`,
		"envoy.yaml":          `remove_on_match: .* regex: "(.+)"`,
	} {
		text, err := os.ReadFile("../../deploy/forward-auth/" + file)
		if err != nil {
			t.Fatal(err)
		}
		replaced := regexp.MustCompile(pattern).FindAllStringSubmatch(string(text), -1)
		for _, name := range []string{"X-Auth-Email", "X-Auth-Client"} {
			if !slices.ContainsFunc(replaced, func(m []string) bool { return regexp.MustCompile("(?i)" + m[1]).MatchString(name) }) {
				t.Errorf("%s passes on a client's %s", file, name)
			}
		}
	}
}
