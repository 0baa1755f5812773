package cli_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"sluice/authapi/operator"
	"sluice/cmd/sluice/internal/cli"
	"sluice/cmd/sluice/internal/clitest"
	"sluice/node/nodetest"
	"sluice/node/secret"
)

const (
	monthlyQuota = "[[limits.policies]]\nname = 'sold'\nwindow = 'month'\nlimit = 1000\n"
	ownersQuota  = monthlyQuota + "by = ['owner']\n"
	ownersCredit = "[[limits.policies]]\nname = 'sold'\nalgorithm = 'balance'\nby = ['owner']\n"

	skipsQuota   = "skips the quota by owner"
	spendsLive   = "a test key spends"
	viewerWrites = "a viewer can write to the route app"
)

// warnedNode runs commands at a node that is the gateway of an application.
type warnedNode struct {
	t         *testing.T
	member    *nodetest.Member
	upstream  string
	variables []string
}

func startWarnedNode(t *testing.T) *warnedNode {
	t.Helper()
	m := nodetest.Start(t, 1, nodetest.WithConfig(nodetest.Generous)).Members[0]
	upstream := clitest.Listener(t, func(http.ResponseWriter, *http.Request) {})
	return &warnedNode{t, m, upstream, []string{"SLUICE_ADMIN=http://" + m.Node.AdminAddr().String()}}
}

func (n *warnedNode) run(line string) (stdout, stderr string) {
	n.t.Helper()
	stdout, stderr, code := clitest.Run(n.t, n.variables, strings.Fields(line)...)
	if code != cli.ExitDone {
		n.t.Fatalf("%s: got the exit code %d, want 0: %s", line, code, stderr)
	}
	return strings.TrimSpace(stdout), stderr
}

// warns runs a command that must give exactly these warnings on standard error.
func (n *warnedNode) warns(line string, want ...string) (stdout string) {
	n.t.Helper()
	stdout, stderr := n.run(line)
	if got := strings.Count("\n"+stderr, "\n! "); got != len(want) {
		n.t.Errorf("%s: got %d warnings, want %d: %s", line, got, len(want), stderr)
	}
	for _, warning := range want {
		n.says(line, stderr, warning, true)
	}
	return stdout
}

func (n *warnedNode) says(what, got, warning string, want bool) {
	n.t.Helper()
	if strings.Contains(got, warning) != want {
		n.t.Errorf("%s: got %q, want %q in it: %t", what, got, warning, want)
	}
}

func (n *warnedNode) file(text string) string {
	path := filepath.Join(n.t.TempDir(), "file")
	nodetest.WriteFiles(n.t, map[string][]byte{path: []byte(text)})
	return path
}

// apply applies a route whose rule has these further fields, and returns the preview.
func (n *warnedNode) apply(rule, more string) string {
	n.t.Helper()
	const layout = "plans = { pro.limit = 900, max.limit = 999 }\n" +
		"routes = [{ name = 'app', path = '/app', upstream = 'http://%s', rules = [{ methods = ['*']%s }] }]\n%s"
	stdout, _ := n.run("settings apply --yes --prune " + n.file(fmt.Sprintf(layout, n.upstream, rule, more)))
	return stdout
}

// request reports whether the route admits a key, and whether the policy sold has counted it.
func (n *warnedNode) request(key string) (admitted, counted bool) {
	n.t.Helper()
	req, _ := http.NewRequestWithContext(n.t.Context(), http.MethodGet, nodetest.PublicURL(n.member)+"/app", nil)
	req.Header.Set("X-API-Key", key)
	req.Close = true
	resp, err := (&http.Client{Timeout: time.Minute}).Do(req)
	if err != nil {
		n.t.Fatal(err)
	}
	defer resp.Body.Close()
	admitted = resp.StatusCode == http.StatusOK
	return admitted, admitted && strings.Contains(resp.Header.Get("RateLimit-Policy"), `"sold"`)
}

// TestWarnings_AgreeWithRequests crosses rules and policies. Real requests decide whether a key must get a warning, in either order.
func TestWarnings_AgreeWithRequests(t *testing.T) {
	t.Parallel()
	n := startWarnedNode(t)
	n.apply("", "")
	customer := n.warns("key create customer --owner acme --scope events:*")
	test := n.warns("key create test --owner acme --environment test --scope events:read")
	ownerless := n.warns("key create ownerless --scope events:read")
	n.warns("owner set acme --plan pro", "counts each key separately")
	seen := map[[2]bool]bool{}
	for _, rule := range []string{"", ", plans = ['pro']", ", scopes = ['events:read']", ", scopes = ['events:write']", ", environments = ['live']"} {
		for _, policy := range []string{
			ownersQuota, ownersQuota + "plans = ['pro']", ownersQuota + "environments = ['live']", ownersQuota + "shadow = true",
			monthlyQuota + "by = ['organization']",
		} {
			n.apply(rule, "")
			preview := n.apply(rule, policy)
			_, customerPays := n.request(customer)
			_, testPays := n.request(test)
			admitted, pays := n.request(ownerless)
			free := admitted && !pays && customerPays
			seen[[2]bool{free, testPays}] = true

			_, ofOwnerless := n.run("key create later --scope events:read")
			_, ofTest := n.run("key create later --scope events:read --owner acme --environment test")
			n.says(rule+policy, preview, skipsQuota, free)
			n.says(rule+policy, ofOwnerless, skipsQuota, free)
			n.says(rule+policy, preview, spendsLive, testPays)
			n.says(rule+policy, ofTest, spendsLive, testPays)
		}
	}
	if len(seen) != 4 {
		t.Errorf("got the outcomes %v, want all four", seen)
	}
}

func TestWarnings_KeyWithoutOwner(t *testing.T) {
	t.Parallel()
	n := startWarnedNode(t)
	n.warns("key create backend --scope api-keys:manage")
	n.says("only a backend's key", n.apply("", ownersQuota), skipsQuota, false)
	n.warns("key create bookkeeper --scope organizations:read")
	key := n.warns("key create web --scope api-keys:rotate-self", skipsQuota)
	if admitted, _ := n.request(key); !admitted {
		t.Errorf("standard output has %q, want only the key", key)
	}
	n.warns("key update web --owner acme", "the owner acme is new")
	n.warns("key update web --clear owner", skipsQuota)
	n.warns("key disable web")
	n.warns("key enable web", skipsQuota)
	n.says("another change", n.apply(", cost = 2", ownersQuota), skipsQuota, false)
	n.says("a free rule", n.apply(", cost = 0", ownersQuota), skipsQuota, false)
	n.warns("key update web --metadata a=1")
	n.says("a balance refuses the key", n.apply("", ownersCredit), skipsQuota, false)

	const issuer = "[[auth.issuers]]\nissuer = 'http://127.0.0.1:1'\naudience = 'api'\n"
	n.says("only an issuer's tokens pass", n.apply(", require = { iss = 'http://127.0.0.1:1' }", ownersQuota+issuer), skipsQuota, false)

	n.apply(", plans = ['pro']", ownersQuota)
	n.warns("key update web --metadata a=2")
	n.warns("org set-plan default max")
	n.warns("org set-plan default pro", skipsQuota)
	n.apply(", plans = ['pro']", "")
	n.says("the organization has the plan", n.apply(", plans = ['pro']", ownersQuota), skipsQuota, true)
}

func TestWarnings_Scopes(t *testing.T) {
	t.Parallel()
	n := startWarnedNode(t)
	n.apply("", ownersQuota+"environments = ['live']")
	user := *n
	user.variables = []string{"SLUICE_URL=" + nodetest.PublicURL(n.member), "SLUICE_API_KEY=" + n.warns("key create backend --scope *")}
	for name, caller := range map[string]*warnedNode{"operator": n, "user": &user} {
		caller.warns("key create "+name+" --owner acme --scope *", "the scope *")
		caller.warns("key update "+name+" --scope limits:*", "with limits:check")
		caller.warns("key update " + name + " --scope api-keys:manage")
		caller.warns("key create ci --environment test --scope limits:check", "with limits:check")
		caller.warns("key create service --scope limits:check")
	}
	user.warns("key create free") // the public API must not say which routes are free
}

func TestWarnings_Import(t *testing.T) {
	t.Parallel()
	n := startWarnedNode(t)
	n.apply("", ownersQuota)
	line := func(key, more string) string {
		return fmt.Sprintf(`{"type":"api_key","name":"old","organization_id":%q,"key":%q%s}`+"\n", operator.DefaultOrgID, key, more)
	}
	const owned = `,"owner":"acme"`
	sound := n.file(line(strings.Repeat("a", 32), owned) + line(strings.Repeat("y", 22), owned) + line("gone", `,"revoked_at":"2020-01-01T00:00:00Z"`))
	wrong := n.file(line("short", owned) + line(secret.New(), "") + line(secret.New(), "") + line(strings.Repeat("a", 24), owned+`,"scopes":["*"]`))
	for _, command := range []string{"import --dry-run ", "import "} {
		n.warns(command + sound)
		n.warns(command+wrong, "line 2 and 1 more: a key without an owner", "line 4: the scope *", "128 random bits: 2.")
	}
}

func TestWarnings_Viewer(t *testing.T) {
	t.Parallel()
	n := startWarnedNode(t)
	n.says("no viewer", n.apply("", ""), viewerWrites, false)
	n.warns("user create ada ada@example.com")
	n.warns("member add default ada --role viewer", viewerWrites)
	n.warns("member set-role default ada admin")
	n.warns("member set-role default ada viewer", viewerWrites)
	n.says("the cure", n.apply(", scopes = ['orders:write']", ""), viewerWrites, false)
	n.warns("member set-role default ada viewer")
	n.says("the viewer came first", n.apply("", ""), viewerWrites, true)
	n.apply(", plans = ['pro']", "")
	n.warns("org set-plan default pro", viewerWrites)
}

func TestWarnings_Owner(t *testing.T) {
	t.Parallel()
	n := startWarnedNode(t)
	n.apply("", ownersQuota)
	key := n.warns("key create web --owner acme")
	// No period ends while the test runs, and the later day's present period begins before the request.
	day := func(ahead int) string { return fmt.Sprint((time.Now().UTC().Day()+ahead)%28 + 1) }
	n.warns("owner set acme --anchor-day " + day(7))
	n.request(key)
	n.warns("owner set acme --anchor-day "+day(14), "the running period of sold now ends at")
	n.warns("owner set acme --name Acme")

	n.apply("", ownersCredit)
	n.warns("balance create default sold --owner acme --refill 300")
	n.warns("owner set acme --plan pro")
	n.warns("owner set acme --plan max", "is still 300 a month")
	n.warns("owner set acme --plan max")
	n.warns("balance create default sold --owner acme --refill none")
	n.warns("owner set acme --clear plan")

	n.apply(", plans = ['pro']", ownersCredit)
	n.warns("key create ci --owner acme --environment test")
	n.warns("owner set acme --plan pro", spendsLive)
}

func TestWarnings_AQuotaHidesNoLostBalance(t *testing.T) {
	t.Parallel()
	n := startWarnedNode(t)
	n.apply("", ownersQuota+strings.Replace(ownersCredit, "sold", "credits", 1)+"plans = ['pro']\n")
	n.run("key create web --owner acme")
	n.run("owner set acme --plan pro")
	n.warns("owner set acme --clear plan", "acme: requests now spend no credits at the route app, because no balance counts them without a plan")
}

func TestWarnings_APlanThatNoQuotaCounts(t *testing.T) {
	t.Parallel()
	const uncounted = "now served uncounted at the route app"
	n := startWarnedNode(t)
	n.apply("", ownersQuota+"plans = ['pro']\n")
	n.warns("key create web --owner acme")
	n.warns("owner set acme --plan pro")
	n.warns("owner set acme --clear plan", "acme: requests are "+uncounted+", because no quota or balance counts them without a plan")
	n.warns("owner set acme --plan pro")
	n.warns("owner set acme --plan max", "counts them with the plan max")

	n.warns("org set-plan default pro")
	n.warns("org set-plan default --none") // the owner's plan still applies
	n.warns("org set-plan default pro")
	n.warns("owner set acme --clear plan")
	n.warns("org set-plan default --none", uncounted)

	n.apply(", plans = ['pro']", ownersQuota+"plans = ['pro']\n")
	n.warns("owner set acme --plan pro")
	n.warns("owner set acme --clear plan")
}

func TestWarnings_AnOwnersPlanThatEachKeyGetsAgain(t *testing.T) {
	t.Parallel()
	n := startWarnedNode(t)
	n.apply("", "")
	n.warns("key create web --owner acme")
	var second struct{ ID string }
	if err := json.Unmarshal([]byte(n.warns("key create app --owner acme --output json")), &second); err != nil {
		t.Fatal(err)
	}
	n.warns("owner set acme --plan pro", `add a policy with by = ["owner"] and plans = ["pro"]`)
	n.warns("owner set acme --name Acme")
	n.apply("", ownersQuota)
	n.warns("owner set acme --plan max")
	n.apply("", "")
	n.run("key disable --yes " + second.ID)
	n.warns("owner set acme --plan pro")
}

func TestWarnings_AnAuditFilterThatCannotMatch(t *testing.T) {
	t.Parallel()
	n := startWarnedNode(t)
	n.warns("key create web --owner acme")
	n.warns("owner set acme --name Acme")
	n.warns("audit --actor alice", `--actor "alice" is not an id`)
	n.warns("audit --subject web --output json", `--subject "web" is not an id`)
	n.warns("audit --event key.created", `--event "key.created" matches no known event`)
	n.warns("audit --subject acme --output json")
	n.warns("audit --actor usr_01kjq41n5r9w3e7h2v8c4m6txb --event user.*")
}

func TestWarnings_APlanThatEachKeyGetsAgain(t *testing.T) {
	t.Parallel()
	const policy = "[[limits.policies]]\nname = 'shared'\nlimit = 5\nwindow = '1m'\n"
	n := startWarnedNode(t)
	setPlan := "org set-plan " + nodetest.SignUp(t, n.member, "ada").Org
	for more, shared := range map[string]bool{
		"by = ['organization']": true, "by = ['organization']\nplans = ['pro']": true, "by = ['owner']": true,
		"by = ['organization']\nplans = ['max']": false, "by = ['organization']\nshadow = true": false, "by = ['organization', 'key']": false,
	} {
		n.apply("", policy+more)
		_, stderr := n.run(setPlan + " pro")
		n.says(more, stderr, `by = ["organization"] and plans = ["pro"]`, !shared)
		n.warns(setPlan + " pro")
		n.warns(setPlan + " --none")
	}
}

func TestWarnings_ConfigCheckJudgesTheSettingsInForce(t *testing.T) {
	t.Parallel()
	n := startWarnedNode(t)
	const layout = "data_dir = %q\ninitial_members = [%q]\npeer.listen = %[2]q\nadmin.listen = %q\nsecrets = { cluster = %q, key = %q }\n" +
		"plans.pro.limit = 5\nroutes = [{ path = '/own', rules = [{ methods = ['*'] }]%s }]"
	m, places := n.member, []string{"", ", credentials = ['query:key']"}
	for _, live := range places {
		n.run("settings apply --yes --prune " + n.file("routes = [{ path = '/app', rules = [{ methods = ['*'] }]"+live+" }]"))
		for _, own := range places {
			text := fmt.Sprintf(layout, m.Dir, m.Config.Peer.Listen, m.Node.AdminAddr(), secret.New(), secret.New(), own)
			notes, _ := n.run("config check --config " + n.file(text))
			n.says(fmt.Sprintf("live %q, own %q", live, own), notes, "proxies log queries", live != "")
		}
	}
}

func TestWarnings_Init(t *testing.T) {
	t.Parallel()
	n := warnedNode{t: t}
	const cluster = "init --nodes 10.0.0.1,10.0.0.2,10.0.0.3 --trusted-proxies 10.0.0.10 --dir "
	n.warns(cluster + t.TempDir() + " --public-url https://auth.example.com")
	n.warns(cluster+t.TempDir()+" --public-url http://auth.example.com", "unencrypted")
	n.warns("init --dir " + t.TempDir())
}
