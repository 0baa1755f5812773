package cli_test

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	gocmp "github.com/google/go-cmp/cmp"

	"sluice/cmd/sluice/internal/cli"
	"sluice/cmd/sluice/internal/clitest"
	"sluice/node/adminapi"
	"sluice/node/config"
	"sluice/node/nodetest"
	"sluice/node/secret"
)

// checkSample is settings in which one check finds something.
type checkSample struct {
	says      string // a part of the message
	file      string // node.toml
	variables []string
	// live is the document that causes the finding. If it is "", the node's own configuration does, and no apply repeats the finding.
	live string
	// before has the versions that are applied first. If it is not nil, the check compares versions, so only a change has its inputs.
	before []string
	edited string // node.toml after the apply; "" leaves it
	// refused means that live is an error.
	refused bool
}

const (
	sampleRoute    = "[[routes]]\nname = 'app'\npath = '/app'\nupstream = 'http://127.0.0.1:1'\nrules = [{ methods = ['*'] }]\n"
	sampleTLSRoute = "[[routes]]\npath = '/app'\nupstream = 'https://127.0.0.1:1'\nrules = [{ methods = ['*'] }]\n"
	sampleIssuer   = "[[auth.issuers]]\nissuer = 'https://127.0.0.1:1'\naudience = 'api'\n"
	sampleKey      = `{"kty": "OKP", "crv": "Ed25519", "x": "KbfGFdjW3A-q51TnxOscTkFfumNVAtcmbtosHwwtgWs"}`
	samplePolicy   = "[[limits.policies]]\nname = 'p'\nlimit = 5\nwindow = '1m'\n"
	sampleQuota    = "[[limits.policies]]\nname = 'p'\nlimit = 5\nwindow = 'month'\nby = ['key']\n"
	sampleACME     = "http.acme = { domains = ['api.example.com'], directory = 'https://127.0.0.1:1/' }\n"
)

// checkSamples has a sample for the title of each check in node/config/checks.go.
var checkSamples = map[string]checkSample{
	"a section of the node's configuration is replaced": {
		says: "These settings replace limits.user in", file: "limits.user.limit = 5", before: []string{}, live: "limits.user.limit = 6",
	},
	"counters change": {says: "limits.user restart at zero", before: []string{}, live: "limits.user.window = '1h'"},
	"live settings lack fields of the node's configuration": {
		says: "The route app loses what only", file: sampleRoute + "websocket = true", before: []string{}, live: sampleRoute,
	},
	"a path in the live settings depends on the working directory": {
		says: "is read from the node's working directory", live: sampleTLSRoute + "upstream_ca_file = 'testdata/upstream-ca.crt'",
	},
	"a limit is never reached": {says: "limits.api_key (100) refuses first", live: "[[limits.policies]]\nname = 'p'\nlimit = 5000\nwindow = '1m'\nby = ['key']\n"},
	"resources change":         {says: "still exist without an entry", before: []string{}, live: "scopes.resources = ['notes']"},
	"live settings override sections of this node's configuration": {
		says: "has no effect, because the live settings override", live: "limits.user.limit = 6", edited: "limits.user.limit = 7",
	},
	"an environment variable is empty":        {says: "SLUICE_PUBLIC_URL is empty", variables: []string{"SLUICE_PUBLIC_URL="}},
	"an election outlasts auth.max_staleness": {says: "a failover may take longer", variables: []string{"SLUICE_AUTH__MAX_STALENESS=2s"}},
	"a restart invalidates the certificate for peers": {
		says: "remove leave_on_stop", file: "leave_on_stop = true\npeer = { tls_cert = 'peer.crt', tls_key = 'peer.key', tls_ca = 'peer-ca.crt' }",
	},
	"public_url does not fit": {says: "public_url has the path", file: "public_url = 'https://a.example/auth'"},
	"a sign-in provider does not work": {
		says: "sign-ins there fail",
		// With all endpoints, the node does not ask the issuer for them.
		file: "[oauth.providers.apple]\nissuer = 'https://appleid.apple.com'\nclient_id = 'a'\nclient_secret = 'b'\nauth_url = 'https://127.0.0.1:1'\n" +
			"token_url = 'https://127.0.0.1:1'\nuserinfo_url = 'https://127.0.0.1:1'\njwks_url = 'https://127.0.0.1:1'",
	},
	"every user of this machine is an operator": {says: "can take over any account", file: "restrict_local_operators = false"},
	"a route may surprise":                      {says: "proxies log queries", live: sampleRoute + "credentials = ['query:key']"},
	"routes turn the console off": {
		says: "(/console) is off", before: []string{}, live: strings.Replace(sampleRoute, "['*']", "['*'], anonymous = true", 1),
	},
	"a host has no certificate": {says: "no certificate covers auth.example.com", file: sampleACME + "public_url = 'https://auth.example.com'"},
	"forward-auth proxies must name their sites": {
		says: "api.example, www.example",
		live: "[[routes]]\nname = 'api'\nhost = 'api.example'\npath = '/'\nrules = [{ methods = ['*'] }]\n" +
			"[[routes]]\nname = 'www'\nhost = 'www.example'\npath = '/'\nrules = [{ methods = ['*'], anonymous = true }]\n",
	},
	"a route leads around a guard": {
		says: "reaches your application through app, without the scopes of", refused: true,
		live: sampleRoute + "[[routes]]\npath = '/'\nrules = [{ methods = ['*'], scopes = ['admin:write'] }]\n",
	},
	"strangers can get in": {
		says: "create a key with any limit", file: "limits.key_ceiling.exempt_environments = ['test']", live: "auth.registration = 'open'",
	},
	"accounts have other scopes than it seems": {
		says: "Sluice knows no such resource", live: "scopes.self_service = ['nothing:read']",
	},
	"a route takes fewer tokens than it seems to": {
		says: "which are not valid there",
		live: strings.Replace(sampleRoute, "['*']", "['*'], require = { iss = 'https://127.0.0.1:1' }", 1) +
			"[[routes]]\nname = 'other'\npath = '/other'\nrules = [{ methods = ['*'] }]\n" + sampleIssuer + "routes = ['other']",
	},
	"a route takes the tokens of several issuers or audiences": {
		says: "several issuers or audiences alike: app", refused: true, live: sampleRoute + strings.Replace(sampleIssuer, "'api'", "['api', 'staff']", 1),
	},
	"a method is misspelled": {says: "does not match the method DELETE", refused: true, live: strings.Replace(sampleRoute, "'*'", "'DELTE'", 1)},
	"a route for some tokens takes every key": {
		says: "but also every API key and user", refused: true, live: sampleRoute + sampleIssuer + "routes = ['app']\nrequire.team = 'ours'",
	},
	"an issuer serves strangers too": {
		// With pasted keys, the node does not ask the issuer for them.
		says: "to others too", refused: true, live: "[[auth.issuers]]\nissuer = 'https://gitlab.com'\naudience = 'api'\nrequire.ref = 'main'\njwks = '" + sampleKey + "'",
	},
	"a pasted key cannot be used": {says: "key 2 of the issuer", refused: true, live: sampleIssuer + "jwks = '[" + sampleKey + ", {}]'"},
	"allowed networks contain a proxy": {
		says: "overlaps 10.0.0.0/8 in trusted_proxies", file: "trusted_proxies = ['10.0.0.0/8']", live: sampleRoute + "allowed_networks = ['10.1.0.0/16']",
	},
	"requests reach the node unprotected":   {says: "match no route", file: "routes_default = 'allow'"},
	"an audience or a claim proves nothing": {says: "which users can edit", refused: true, live: sampleIssuer + "claims.plan = 'user_metadata.plan'"},
	"users cannot verify their addresses":   {says: "whoever registers is locked", file: "auth = { require_verified_email = true, registration = 'open' }"},
	"new accounts are locked until they are verified": {
		says: "[mail] is set, so whoever registers",
		file: "auth.registration = 'open'\npublic_url = 'https://a.example'\nmail = { url = 'smtp://127.0.0.1:1', from = 'a@a.example' }",
	},
	"sticky callers move": {
		says: "About 50 % of the callers", before: []string{sampleRoute + "sticky = true"},
		live: strings.Replace(sampleRoute, "upstream = 'http://127.0.0.1:1'", "upstreams = ['http://127.0.0.1:1', 'http://127.0.0.1:2']", 1) + "sticky = true",
	},
	"the credentials for mail look wrong": {
		says: "is also the password",
		file: "public_url = 'https://a.example'\nmail = { url = 'smtp://secret@127.0.0.1:1', password_file = 'token', from = 'a@a.example' }",
	},
	"a 0 does not mean unlimited":                      {says: "has a limit of 0", live: "limits.user.limit = 0"},
	"a plan has no limit and refuses all its requests": {says: "plans.gold.limit: is missing", file: "plans.gold.window = '1m'"},
	"a value never matches":                            {says: "is not a registered HTTP method", live: strings.Replace(sampleRoute, "'*'", "'FETCH'", 1)},
	"a limit has no effect":                            {says: "the basic limit still applies", live: sampleRoute + "basic_limit = false"},
	"callers may share a counter":                      {says: "share one counter", live: sampleRoute + samplePolicy + "by = ['header:X-Tenant']"},
	"an empty list of credentials reads the default places": {
		says: "has credentials = [], but reads", live: sampleRoute + "credentials = []",
	},
	"a plan is not the default": {says: "so it applies to nobody", live: "plans.default.limit = 5"},
	"shared policies count exempt networks": {
		says: "these policies: p.", live: "limits.exempt_networks = ['192.0.2.1']\n" + sampleRoute + samplePolicy + "by = ['route']",
	},
	"a new route takes paths from another": {
		says: "these settings of app: websocket = true", before: []string{sampleRoute + "websocket = true\n"},
		live: sampleRoute + "websocket = true\n" + strings.NewReplacer("'app'", "'page'", "/app", "/app/page").Replace(sampleRoute),
	},
	"test keys pass other routes": {
		says: "Test keys still pass the route app", before: []string{sampleRoute},
		live: sampleRoute + "[[routes]]\npath = '/app/staging'\nparent = 'app'\nrules = [{ methods = ['*'], environments = ['test'] }]",
	},
	"a paid upstream is also served for free": {
		says: "for free, through the route app", before: []string{sampleRoute},
		live: sampleRoute + "[[routes]]\nname = 'chat'\npath = '/app/chat'\nparent = 'app'\n" +
			"[[limits.policies]]\nname = 'p'\nalgorithm = 'balance'\nby = ['owner']\nroutes = ['chat']\ncost_header = 'X-Cost'\ncost_default = 9",
	},
	"a price is not what it seems": {
		says: "the gateway reads no tag", live: sampleRoute + samplePolicy + "by = ['key']\nroutes = ['app']\nprices = [{ tags = ['a'], cost = 2 }, { cost = 3 }]",
	},
	"a request pays a price that nobody wrote": {
		says: "a tag without a row in prices", refused: true,
		live: sampleRoute + samplePolicy + "by = ['key']\nprices = [{ tags = ['large'], cost = 2 }]",
	},
	"a notice never comes": {says: "writes no event", live: sampleQuota + "shadow = true\nnotify_at = [100]"},
	"OpenAI's clients cannot read a refusal": {
		says: "errors is not set", live: strings.NewReplacer("/app", "/v1", "'*'", "'POST'").Replace(sampleRoute) + sampleQuota +
			"routes = ['app']\ncost_fields = ['usage.total_tokens']\ncost_default = 9\ncost_per_event = 1",
	},
	"a timeout cuts slow responses": {says: "but the shipped files allow for", live: sampleRoute + "timeout = '1h'"},
	"a secret is open to others":    {says: "every user of this machine can read", file: "admin.token_file = 'public'"},
	"a webhook misses events": {
		says: "matches no event", file: "webhooks = [{ url = 'http://127.0.0.1:1', secret_file = 'webhook', events = ['nothing.happened'] }]",
	},
	"the node does not serve without a leader": {says: "alone does not keep the API up", file: "auth.on_stale = 'serve'"},
	"limits may be exceeded after a failure": {
		says: "limits.policies[0] (p) may be exceeded", file: "limits.on_isolation = 'available'", live: samplePolicy + "by = ['key']",
	},
	"HTTP/2 lacks HTTPS":        {says: "http.http2 has no effect", file: "http.http2 = true"},
	"lost shares do not return": {says: "after a power loss"},
	"an outdated copy undoes a later change": {
		says:   "It undoes the later change of limits.user.limit",
		before: []string{"limits.user.limit = 50", "limits.user.limit = 60"}, live: "# Copied from version 1.\nlimits.user.limit = 50",
	},
	"a section falls back to the node's configuration": {
		says: "The issuer https://127.0.0.1:1 is still trusted, at all routes", file: sampleIssuer,
		before: []string{sampleRoute + sampleIssuer + "routes = ['app']"}, live: sampleRoute,
	},
}

func TestChecks_EachHasASample(t *testing.T) {
	t.Parallel()
	if diff := gocmp.Diff(slices.Sorted(slices.Values(config.CheckTitles())), slices.Sorted(maps.Keys(checkSamples))); diff != "" {
		t.Errorf("(-checks +samples):\n%s", diff)
	}
}

func TestChecks_EveryCallerReportsEach(t *testing.T) {
	t.Parallel()
	for title, sample := range checkSamples {
		t.Run(title, func(t *testing.T) {
			t.Parallel()
			n := newFileNode(t, "settings_file = 'delivered.toml'\n"+sample.file, sample.variables...)
			n.writeSampleFiles()
			if sample.refused {
				n.start().refuses(&sample)
				return
			}
			if sample.live != "" {
				n.start()
				n.reportsChange(&sample)
			}
			if sample.before != nil {
				return
			}
			n.write("node.toml", "settings_file = 'delivered.toml'\n"+cmp.Or(sample.edited, sample.file))
			output, _ := n.check()
			wantText(t, "config check", output, sample.says)

			// The log's line has the title, and then the message.
			wantLine := func(caller, log string) {
				t.Helper()
				has := func(line string) bool {
					return strings.Contains(line, strconv.Quote(title)) && strings.Contains(line, sample.says)
				}
				if !slices.ContainsFunc(strings.Split(log, "\n"), has) {
					t.Errorf("%s logs no line with %q:\n%s", caller, sample.says, log)
				}
			}
			wantLine("the start", n.logged(func() {
				if err := n.open(); err != nil {
					t.Fatal(err)
				}
			}))
			wantLine("a reload", n.logged(func() {
				if err := n.member.Node.Reload(n.load); err != nil {
					t.Error(err)
				}
			}))
		})
	}
}

// writeSampleFiles writes the files that samples name.
func (n *fileNode) writeSampleFiles() {
	n.t.Helper()
	n.write("delivered.toml", "")
	n.write("token", "secret")
	n.write("webhook", "whsec_"+strings.Repeat("AbCd", 11))
	if err := os.Chmod(n.write("public", secret.New()), 0o644); err != nil {
		n.t.Fatal(err)
	}
	for _, dir := range []string{n.dir, filepath.Dir(n.dir)} { // others must be able to reach that file
		if err := os.Chmod(dir, 0o755); err != nil {
			n.t.Fatal(err)
		}
	}
	for _, args := range [][]string{{"ca", "--cluster", "sluice"}, {"node", "--ca", n.dir, "--config", n.path}} {
		if stdout, stderr, code := clitest.Run(n.t, n.variables, slices.Concat([]string{"cert", "new"}, args, []string{"--out", n.dir})...); code != cli.ExitDone {
			n.t.Fatalf("cert new: code %d\n%s%s", code, stdout, stderr)
		}
	}
}

// refuses tries the sample's settings as live settings, and in the node's file.
func (n *fileNode) refuses(sample *checkSample) {
	n.t.Helper()
	file := n.write("settings.toml", sample.live)
	for _, command := range [][]string{{"settings", "diff", file}, {"settings", "apply", file, "--yes"}} {
		_, stderr, code := n.run("", command...)
		if code == cli.ExitDone || !strings.Contains(stderr, sample.says) {
			n.t.Errorf("%v: got the code %d and %q, want a refusal with %q", command, code, stderr, sample.says)
		}
	}
	n.write("node.toml", sample.file+"\n"+sample.live)
	output, code := n.check()
	if code != cli.ExitFailed || !strings.Contains(output, sample.says) {
		n.t.Errorf("config check: got the code %d and %q, want a refusal with %q", code, output, sample.says)
	}
}

// reportsChange makes the sample's change with each caller that changes the live settings.
func (n *fileNode) reportsChange(sample *checkSample) {
	t := n.t
	t.Helper()
	for _, text := range sample.before {
		n.apply(text)
	}
	// The rest is about an edit that comes after the change.
	want := func(caller, output string) {
		t.Helper()
		if sample.edited == "" {
			wantText(t, caller, output, sample.says)
		}
	}
	want("settings diff", n.must("settings", "diff", n.write("settings.toml", sample.live)))
	var plan adminapi.SettingsPlan
	if err := nodetest.AdminPost(n.member, "/v1/settings/check", adminapi.SettingsCheck{Text: &sample.live}, &plan); err != nil {
		t.Fatal(err)
	}
	want("the console's call", strings.Join(plan.Notes, "\n"))
	want("settings apply", n.apply(sample.live, "--prune"))

	n.must("settings", "rollback", strconv.Itoa(len(sample.before)), "--yes")
	n.write("delivered.toml", sample.live)
	nodetest.WaitFor(t, "settings_file", func() error {
		_, rest, applied := strings.Cut(n.cluster.Log(), "settings_file applied")
		if !applied {
			return fmt.Errorf("the log is %s", n.cluster.Log())
		}
		line, _, _ := strings.Cut(rest, "\n")
		want("settings_file", line)
		return nil
	})
}

func TestConfigCheck_PreviewsTheUpgrade(t *testing.T) {
	t.Parallel()
	n := newFileNode(t, "auth.max_session_age = '24h'\n"+sampleRoute)
	if output, _ := n.check(); strings.Contains(output, "upgrade") {
		t.Errorf("a new node has an upgrade:\n%s", output)
	}
	n.start().apply("auth.registration = 'open'")
	n.forgetLastRun()
	output, code := n.check()
	wantText(t, "the preview", output, "upgrade: restrict_local_operators becomes true", "write cors.forward_preflights = true",
		`that you did not choose: auth.registration = "open"`+"\n")
	if code != cli.ExitDone || strings.Contains(output, "max_session_age") || strings.Contains(output, "auth.registration becomes") {
		t.Errorf("code %d, and the preview names what stays:\n%s", code, output)
	}
	if output, _ := n.start().check(); strings.Contains(output, "upgrade") {
		t.Errorf("after the upgrade, the check still speaks of it:\n%s", output)
	}
}
