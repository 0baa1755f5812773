package config

import (
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"sluice/limiter/base/longtest"
)

// literalsText has a right value for every setting that is compared with something. « and » enclose the part that the test replaces.
const literalsText = `
initial_members = ["127.0.0.1:7100"]
peer.listen = "127.0.0.1:7100"
gossip.listen = "127.0.0.1:7101"
public_url = "https://auth.example.com"
trusted_proxies = ["«10.0.0.0/8»"]
api_hosts = ["«auth».example.com", "fd00::1"]
console.host = "«console».example.com"
cors.origins = ["https://«app».example.com", "http://[::1]:3000", "https://xn--bcher-kva.example.:8443"]
scopes.resources = ["«other»", "things"]
[auth]
introspectors = ["org_«01hqzzzzzzzzzzzzzzzzzzzzzz»"]
forwarded_metadata = ["«region»", "cost centre"]
imported_key_prefixes = ["«old_»"]
[[auth.issuers]]
issuer = "https://login.example.com/«tenant»/v2.0"
jwks_url = "https://login.example.com/keys"
audience = ["api://«orders»", "My API"]
algorithms = ["«ES256»"]
headers = { "X-«Team»" = "«team»" }
require = { "«repository»" = ["«acme»/*", "*", "auth0|123", "cn=ada,ou=staff"] }
claims = { user = "«email»", machine = "«azp»", audience = "«aud»", organization = "«org»", plan = "«tier»", scopes = ["«roles»", "https://example.com/roles"], headers = { "X-Shift" = "«shift»" } }
[[auth.issuers]]
issuer = "«urn:shop»"
jwks_url = "https://shop.example.com/keys"
audience = "«orders»"
seller = "org_«01hqzzzzzzzzzzzzzzzzzzzzzz»"
claims.owner = "«customer»"
introspection = { url = "https://shop.example.com/introspect", client_id = "c", client_secret_file = "secret", prefix = "«shop_»" }
[oauth]
redirect_uris = ["https://«app».example.com/«in»?next=«home»&a=b,c", "com.example.app:/signed-in", "http://[::1]:3000/in"]
[oauth.providers.work]
issuer = "https://login.example.com/«tenant»"
previous_issuers = ["https://old.example.com/«tenant»", "unknown"]
client_id = "c"
client_secret_file = "secret"
[[webhooks]]
url = "https://hooks.example.com"
secret_file = "secret"
events = ["quota.«reached»"]
organizations = ["org_«01hqzzzzzzzzzzzzzzzzzzzzzz»"]
[plans.gold]
limit = 5
[limits]
exempt_networks = ["«192.0.2.0/24»"]
key_ceiling = { exempt_environments = ["«test»"], exempt_organizations = ["org_«01hqzzzzzzzzzzzzzzzzzzzzzz»"] }
[[limits.policies]]
name = "tokens"
by = ["key"]
limit = 1000
window = "month"
layers = ["«api_key»"]
routes = ["«chat»"]
plans = ["«gold»"]
plan_limits = { "«gold»" = 2000 }
environments = ["«live»"]
methods = ["«POST»", "PROPFIND"]
refund = ["«5xx»"]
cost_header = "X-«Cost»"
cost_fields = ["«usage».«total_tokens»|usage.tokens"]
prices = [{ routes = ["«chat»"], tags = ["«small»-*", "«large»-1", "large-2[1m]"], cost_fields = ["usage.«input»"] }]
[[limits.policies]]
name = "tenants"
by = ["header:X-«Tenant»", "path:«model»"]
routes = ["chat"]
limit = 10
window = "1m"
[[limits.policies]]
name = "envoy"
by = ["descriptor"]
limit = 10
window = "1m"
[[limits.descriptors]]
domain = "«edge»"
entries = [{ key = "«path»", value = "/api/*/«users»" }]
policy = "«envoy»"
[[routes]]
name = "chat"
host = "*.«api».example.com"
path = "/«v1»/{model}"
upstream = "https://model.example.com"
credentials = ["header:X-«Token»", "query:«key»", "scheme:«Token»"]
tag_header = "X-«Model»"
tag_field = "«model»"
cors = { origins = ["https://«app».example.com"], headers = ["X-«Trace»"], expose = ["X-«Trace»", "*"] }
rules = [{ methods = ["«DELETE»"], scopes = ["things:«delete»", "things:*"], plans = ["«gold»"], environments = ["«live»"] }, { methods = ["*"] }]
`

var literalPart = regexp.MustCompile(`«([^»]*)»`)

// loadLiterals loads literalsText with one part changed, or with none if part is -1. It returns the notes.
func loadLiterals(t *testing.T, path string, part int, change func(string) string) ([]string, error) {
	t.Helper()
	text := literalPart.ReplaceAllStringFunc(literalsText, func(marked string) string {
		value := literalPart.FindStringSubmatch(marked)[1]
		if part--; part == -1 {
			quoted := strconv.Quote(change(value))
			return quoted[1 : len(quoted)-1]
		}
		return value
	})
	writeFile(t, path, text)
	c, err := Load(path, secretVariables())
	if err != nil {
		return nil, err
	}
	return c.Notes(), nil
}

func literalsPath(t *testing.T) string {
	dir := t.TempDir()
	writeFile(t, filepath.Join(dir, "secret"), "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSwMfKQ9r8GKYqr")
	return filepath.Join(dir, "node.toml")
}

// TestLiterals_NoPatternPassesInSilence_Long writes each kind of pattern into each setting. Sluice must refuse it, or warn.
func TestLiterals_NoPatternPassesInSilence_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	path := literalsPath(t)
	usual, err := loadLiterals(t, path, -1, nil)
	if err != nil {
		t.Fatal(err)
	}
	if i := slices.IndexFunc(usual, func(note string) bool { return strings.Contains(note, "match") || strings.Contains(note, "literally") }); i >= 0 {
		t.Errorf("a right value gets a warning: %s", usual[i])
	}
	// The stars of a descriptor's value and the braces of a path do match.
	matches := map[string][]string{"users": {"%s*x"}, "v1": {"{%s}"}}
	for part, found := range literalPart.FindAllStringSubmatchIndex(literalsText, -1) {
		value := literalsText[found[2]:found[3]]
		for _, pattern := range []string{"%s*x", "{%s}", "${%s}", "<%s>", "(%s|other)", "%s[0-9]", `%s\d+`, "%s.+x", "%s\u200b", "%s\u2013x"} {
			notes, err := loadLiterals(t, path, part, func(value string) string { return strings.Replace(pattern, "%s", value, 1) })
			if err == nil && len(notes) <= len(usual) && !slices.Contains(matches[value], pattern) {
				line, _, _ := strings.Cut(literalsText[strings.LastIndexByte(literalsText[:found[0]], '\n')+1:], "\n")
				t.Errorf("no word about %q for %s in: %s", pattern, value, line)
			}
		}
	}
}

func TestLiterals_ValuesThatNoRequestHas(t *testing.T) {
	t.Parallel()
	const quota = "[[limits.policies]]\nname = 'q'\nby = ['key']\nlimit = 5\nwindow = 'month'\n"
	const gateway = "[[routes]]\npath = '/a'\nupstream = 'http://127.0.0.1:1'\n"
	const open = gateway + "rules = [{ methods = ['*'] }]\n"
	for text, want := range map[string]string{
		quota + "methods = ['ANY']": `limits.policies[0].methods: "ANY" is not a registered HTTP method`,
		gateway + "rules = [{ methods = ['DELTE'], scopes = ['a:b'] }, { methods = ['*'] }]":    "DELETE",
		open + "cors.origins = ['https://*.example.com']":                                       `routes[0].cors.origins: "https://*.example.com" is compared literally`,
		open + "cors.origins = ['https://.example.com']":                                        "matches no origin",
		open + "cors.origins = ['https://bücher.example']":                                      "matches no origin",
		open + "cors.origins = ['https://a.example:08443']":                                     "matches no origin",
		open + "cors.origins = ['https://a.example:']":                                          "matches no origin",
		open + "cors.origins = ['https://a.example,b.example']":                                 `"," matches only itself`,
		open + "cors = { origins = ['https://a.example'], expose = ['*'], credentials = true }": "cors.expose",
		open + "host = 'a..example'":                                                            "empty label",
		"limits.exempt_networks = ['::ffff:10.0.0.0/104']":                                      "matches no client",
		"limits.exempt_networks = ['127.0.20.5/3']":                                             "matches all of 96.0.0.0/3",
		"limits.key_ceiling.exempt_organizations = ['org_acme']":                                "matches no organization",
		"[[auth.issuers]]\nissuer = 'https://a.example'\naudience = 'one, two'":                 "audience",
	} {
		live, err := Default().WithSettings("s.toml", text)
		if err != nil {
			t.Fatal(err)
		}
		if got := strings.Join(live.Config.Notes(), "\n"); !strings.Contains(got, want) {
			t.Errorf("%s\ngot %q, want %q", text, got, want)
		}
	}
}

func TestLiterals_HostBitsOfProxies(t *testing.T) {
	t.Parallel()
	for value, want := range map[string]string{
		"10.0.0.9/3": "matches all of 0.0.0.0/3", "2001:db8::1/32": "matches all of 2001:db8::/32", "10.0.0.0/8": "", "10.0.0.9/32": "", "10.0.0.9": "",
	} {
		c := Default()
		c.TrustedProxies = []string{value}
		if got := strings.Join(c.LiteralNotes(), "\n"); !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("%s: got %q, want %q", value, got, want)
		}
	}
}
