package systemtest

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/pquerna/otp/totp"

	"sluice/cmd/sluice/sluicetest"
	"sluice/limiter/longtest"
	"sluice/node"
	"sluice/node/nodetest"
	"sluice/raftfsm/state"
)

const releases = "testdata/releases"

// previousCommit is the release before this one.
func previousCommit(t *testing.T) string {
	t.Helper()
	return strings.TrimSpace(string(read(t, filepath.Join(releases, "previous"))))
}

// previousRelease is the name of that release's files.
func previousRelease(t *testing.T) string {
	t.Helper()
	return previousCommit(t)[:7]
}

// previousBinary is the program of the release before this one, built from the repository's history. It gets the same compiler flags
// as the program under test. With -trimpath, Go then compiles only the packages that a change since the release affects.
// Call it before t.Parallel, so that no other test's cluster runs beside the compiler.
func previousBinary(t *testing.T) string {
	t.Helper()
	dir := sourcesOf(t, previousCommit(t))
	path := filepath.Join(dir, "sluice-before")
	if err := sluicetest.Compile(t.Context(), dir, "-buildvcs=false", "-o", path, "./cmd/sluice"); err != nil {
		t.Fatal(err)
	}
	return path
}

// sourcesOf returns a directory with the sources of the main module at a commit.
func sourcesOf(t *testing.T, commit string) string {
	t.Helper()
	return filesOf(t, commit, "go.mod", "go.sum", "cmd", "node", "raftfsm", "limiter", "authapi", "bench", "cluster.example.toml")
}

// filesOf returns a directory with the named files and folders of a commit.
func filesOf(t *testing.T, commit string, paths ...string) string {
	t.Helper()
	root, err := exec.Command("git", "rev-parse", "--show-toplevel").Output()
	if err == nil {
		err = exec.Command("git", "cat-file", "-e", commit+"^{commit}").Run()
	}
	if err != nil {
		if os.Getenv("CI") == "true" {
			t.Fatalf("no history to build %s from: %v", commit, err)
		}
		t.Skipf("no history to build %s from: %v", commit, err)
	}
	archive := exec.CommandContext(t.Context(), "git", append([]string{"archive", commit, "--"}, paths...)...)
	archive.Dir = strings.TrimSpace(string(root))
	sources, err := archive.Output()
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	unpack(t, bytes.NewReader(sources), dir)
	return dir
}

// readGzip returns the uncompressed content of a file.
func readGzip(t *testing.T, path string) []byte {
	t.Helper()
	unzipped, err := gzip.NewReader(bytes.NewReader(read(t, path)))
	if err != nil {
		t.Fatal(err)
	}
	content, err := io.ReadAll(unzipped)
	if err != nil {
		t.Fatal(err)
	}
	return content
}

// unpack writes a tar archive's files and directories into dir.
func unpack(t *testing.T, r io.Reader, dir string) {
	t.Helper()
	root, err := os.OpenRoot(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer root.Close()
	for files := tar.NewReader(r); ; {
		h, err := files.Next()
		if errors.Is(err, io.EOF) {
			return
		}
		if err != nil {
			t.Fatal(err)
		}
		switch h.Typeflag {
		case tar.TypeDir:
			err = root.MkdirAll(filepath.Clean(h.Name), 0o700)
		case tar.TypeReg:
			var content []byte
			if content, err = io.ReadAll(files); err == nil {
				err = root.WriteFile(filepath.Clean(h.Name), content, h.FileInfo().Mode().Perm())
			}
		}
		if err != nil {
			t.Fatalf("unpack %s: %v", h.Name, err)
		}
	}
}

func TestUpgrade_DataOfThePreviousRelease(t *testing.T) {
	t.Parallel()
	openArchive(t, previousRelease(t))
}

// TestUpgrade_DataOfReleases_Long opens what each release left behind.
func TestUpgrade_DataOfReleases_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	for _, release := range allReleases(t) {
		t.Run(release, func(t *testing.T) {
			t.Parallel()
			openArchive(t, release)
		})
	}
}

// allReleases returns the names of the releases that have an archive.
func allReleases(t *testing.T) (names []string) {
	t.Helper()
	archives, err := filepath.Glob(filepath.Join(releases, "*.tar.gz"))
	if err != nil || len(archives) == 0 {
		t.Fatalf("no archives: %v", err)
	}
	for _, path := range archives {
		names = append(names, strings.TrimSuffix(filepath.Base(path), ".tar.gz"))
	}
	return names
}

// releaseData describes a release's archive.
type releaseData struct {
	Level   uint64
	Live    string `json:"live_key"`
	Revoked string `json:"revoked_key"`
	Child   string `json:"child_key"` // made by the revoked one; "": none

	Others []string    `json:"other_keys"`
	Sold   *soldData   `json:"sold"`   // nil below level 5
	Level6 *level6Data `json:"level6"` // nil below level 6
	Level7 *level7Data `json:"level7"` // nil below level 7
	Level8 *level8Data `json:"level8"` // nil below level 8
	Level9 *level9Data `json:"level9"` // nil below level 9
}

func readRelease(t *testing.T, name string) (data releaseData) {
	t.Helper()
	if err := json.Unmarshal(read(t, filepath.Join(releases, name+".json")), &data); err != nil {
		t.Fatal(err)
	}
	return data
}

// openArchive starts a node on a release's data, raises its level, and restores its backup.
func openArchive(t *testing.T, release string) {
	c := &cluster{dir: t.TempDir(), cmd: new(exec.Cmd)}
	unpack(t, bytes.NewReader(readGzip(t, filepath.Join(releases, release+".tar.gz"))), c.dir)
	keys := readRelease(t, release)
	c.startElsewhere(t)
	c.waitReadyz(t, 1, readyWithin)
	login := request{method: "POST", path: "/api/v1/auth/login", address: newAddress(), body: map[string]any{"username": "ada", "password": "seven lamps by the tide"}}
	token := must(t, c.urls[0], login, http.StatusOK).field(t, "token")
	res := must(t, c.urls[0], request{path: "/api/v1/auth/me", token: token, address: newAddress()}, http.StatusOK)
	if got := res.header.Get("X-RateLimit-Limit"); got != "77" {
		t.Errorf("limit %q, want the 77 of the live settings", got)
	}
	must(t, c.urls[0], request{path: "/api/v1/auth/verify", key: keys.Live, address: newAddress()}, http.StatusOK)
	must(t, c.urls[0], request{path: "/api/v1/auth/verify", key: keys.Revoked, address: newAddress()}, http.StatusUnauthorized)
	if keys.Child != "" { // it was good then, and stays so
		must(t, c.urls[0], request{path: "/api/v1/auth/verify", key: keys.Child, address: newAddress()}, http.StatusOK)
	}
	if keys.Sold != nil {
		keys.Sold.check(t, c.urls[0], token, 37)
	}
	othersWork := func() {
		t.Helper()
		for _, key := range keys.Others {
			must(t, c.urls[0], request{path: "/api/v1/auth/verify", key: key, address: newAddress()}, http.StatusOK)
		}
		if keys.Level6 != nil {
			keys.Level6.check(t, c)
		}
		if keys.Level7 != nil {
			keys.Level7.check(t, c)
		}
		if keys.Level8 != nil {
			keys.Level8.check(t, c)
		}
		if keys.Level9 != nil {
			keys.Level9.check(t, c)
		}
	}
	undo := func() {
		t.Helper()
		if keys.Level8 != nil {
			keys.Level8.undo(t, c)
		}
		if keys.Level9 != nil {
			keys.Level9.undo(t, c)
		}
	}
	othersWork()
	if keys.Level6 != nil {
		keys.Level6.checkOnce(t, c)
	}
	undo()
	register(t, c.urls[0])

	before := c.status(t, 1).Level
	if keys.Sold == nil {
		c.operate(t, 1, "policy", "apply", level5Settings(t), "--yes")
	} else {
		if err := raiseLevel(t, c.embed(t, 1)); err != nil {
			t.Fatal(err)
		}
		keys.Sold.check(t, c.urls[0], token, 38)
	}
	if after := c.status(t, 1).Level; before != keys.Level || after != state.Level {
		t.Errorf("the level went from %d to %d, want from %d to %d", before, after, keys.Level, state.Level)
	}
	othersWork()
	if len(keys.Others) == 0 {
		return // these archives have no backup and no export
	}
	c.operate(t, 1, "import", filepath.Join(c.dir, "export.ndjson"), "--dry-run")
	c.operate(t, 1, "key", "revoke", keys.Live)
	must(t, c.urls[0], request{path: "/api/v1/auth/verify", key: keys.Live, address: newAddress()}, http.StatusUnauthorized)
	c.operate(t, 1, "restore", filepath.Join(c.dir, "state.backup"), "--force", "--yes-replace", c.status(t, 1).ClusterID)
	c.waitReadyz(t, 1, readyWithin)
	must(t, c.urls[0], request{path: "/api/v1/auth/verify", key: keys.Live, address: newAddress()}, http.StatusOK)
	othersWork()
	undo()
}

// soldData names what a release has sold to the owner cus_42.
type soldData struct {
	Organization, Balance string
	At                    time.Time // the start of the day on which the archive was made
}

// check compares the owner's counts with the units that it has spent.
func (d *soldData) check(t *testing.T, url, token string, spent int) {
	t.Helper()
	want := func(path, text string) {
		t.Helper()
		if res := must(t, url, request{path: "/api/v1" + path, token: token, address: newAddress()}, http.StatusOK); !strings.Contains(string(res.body), text) {
			t.Errorf("%s: got %s, want %s", path, res.body, text)
		}
	}
	const day = 24 * time.Hour
	org := "/organizations/" + d.Organization
	want(org+"/owners/cus_42", `"name":"Acme","plan":"pro","enabled":true,"anchor_day":15`)
	want("/balances/"+d.Balance, fmt.Sprintf(`"granted":1000,"owed":0,"spent":%d,"held":0,"in_doubt":0`, spent))
	monthEnd := d.At.Add(day)
	for monthEnd.Day() != 15 { // the owner's anchor day
		monthEnd = monthEnd.Add(day)
	}
	if time.Now().Before(monthEnd) {
		want(org+"/owners/cus_42", fmt.Sprintf(`"remaining":%d,"in_doubt":0`, 5000-spent))
	}
	if time.Since(d.At) < 365*day { // usage is kept for 400 days
		want(org+"/usage?by=route&route=events&since="+d.At.Format(time.RFC3339)+"&until="+d.At.Add(day).Format(time.RFC3339), `"admitted":37,`)
	}
}

// level6Data names the records that are new in level 6.
type level6Data struct {
	DefaultKey string `json:"default_key"` // of the owner cus_6 in the default organization
	Balance    string // that owner's
	EndedKey   string `json:"ended_key"` // its owner is deleted

	// The second factor of the user grace.
	Seed          string
	UsedCode      string   `json:"used_code"`
	RecoveryCodes []string `json:"recovery_codes"`
}

var grace = account{username: "grace", password: "seven lamps by the tide"}

// check tries the keys, the blocks and the second factor. It spends one of the recovery codes.
func (d *level6Data) check(t *testing.T, c *cluster) {
	t.Helper()
	url := c.urls[0]
	must(t, url, request{path: "/api/v1/auth/verify", key: d.DefaultKey, address: newAddress()}, http.StatusOK)
	must(t, url, request{path: "/api/v1/auth/verify", key: d.EndedKey, address: newAddress()}, http.StatusUnauthorized)
	for _, blocked := range []string{"192.0.2.7", "2001:db8:bad::1"} {
		must(t, url, request{path: "/api/v1/auth/verify", key: d.DefaultKey, address: blocked}, http.StatusForbidden)
	}
	user := grace
	user.address = newAddress()
	must(t, url, user.signInWith(user.password, ""), http.StatusForbidden)
	must(t, url, user.signInWith(user.password, d.UsedCode), http.StatusUnauthorized)
	must(t, url, user.signInWith(user.password, d.RecoveryCodes[0]), http.StatusOK)
	d.RecoveryCodes = d.RecoveryCodes[1:]
}

// checkOnce signs in with the app's code, which works only once, and buys a fourth forecast for 40 units.
func (d *level6Data) checkOnce(t *testing.T, c *cluster) {
	t.Helper()
	code, err := totp.GenerateCode(d.Seed, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	user := grace
	user.address = newAddress()
	must(t, c.urls[0], user.signInWith(user.password, code), http.StatusOK)

	forecast := map[string]string{"X-Forwarded-Method": "GET", "X-Forwarded-Uri": "/cities/oslo/forecast"}
	must(t, c.urls[0], request{path: "/api/v1/auth/verify", key: d.DefaultKey, address: newAddress(), header: forecast}, http.StatusOK)
	// The sums of grants and of expired units are left out, because they grow with each month.
	got := c.operate(t, 1, "balance", "show", d.Balance) + c.operate(t, 1, "owner", "show", "default", "cus_6")
	for _, want := range []string{
		"spent 160, held 0, in doubt 0", "withdrawn 300", "refill of 500 a month", `of 2000 left, reference "pay_2"`,
		"anchor day 9, time zone Asia/Tokyo",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("the balance and its owner lack %q:\n%s", want, got)
		}
	}
}

// level7Data names the records that are new in level 7.
type level7Data struct {
	OperatorsKey    string `json:"operators_key"` // of the organization initech
	DeletedUsersKey string `json:"deleted_users_key"`
}

// check tries the keys and the route for the host report_server, and reads what the operator has changed.
func (d *level7Data) check(t *testing.T, c *cluster) {
	t.Helper()
	for host, status := range map[string]int{"report_server": http.StatusOK, "other_server": http.StatusForbidden} {
		report := map[string]string{"X-Forwarded-Method": "GET", "X-Forwarded-Host": host, "X-Forwarded-Uri": "/reports"}
		must(t, c.urls[0], request{path: "/api/v1/auth/verify", key: d.OperatorsKey, address: newAddress(), header: report}, status)
	}
	must(t, c.urls[0], request{path: "/api/v1/auth/verify", key: d.DeletedUsersKey, address: newAddress()}, http.StatusUnauthorized)
	for command, want := range map[string]string{"user show linus": "linus@example.org", "member list initech": "linus", "block list": "scraping"} {
		if got := c.operate(t, 1, strings.Fields(command)...); !strings.Contains(got, want) {
			t.Errorf("sluice %s lacks %q:\n%s", command, want, got)
		}
	}
}

// embed restarts a node inside the test's process, so that the test can propose commands.
func (c *cluster) embed(t *testing.T, number int) *node.Node {
	t.Helper()
	c.end(t, number)
	cfg, err := node.LoadConfig(filepath.Join(c.dir, fmt.Sprintf("node%d.toml", number)), c.cmd.Env)
	if err != nil {
		t.Fatal(err)
	}
	n, err := node.Open(t.Context(), cfg, node.WithLogger(node.NewLogger(cfg.Log, t.Output())), node.WithFatal(func(err error) { t.Error(err) }))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { n.Close() })
	c.waitReadyz(t, number, readyWithin)
	return n
}

// raiseLevel does what the leader would do after ten minutes. No call of the APIs needs the newest level.
func raiseLevel(t *testing.T, n *node.Node) error {
	t.Helper()
	_, err := n.Cluster().Propose(nodetest.Context(t), nodetest.RequestID(), state.RaiseLevel{Level: state.Level})
	return err
}

// level5Settings returns a file of live settings that need level 5.
func level5Settings(t *testing.T) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "newest.toml")
	text := `[[limits.policies]]
name = 'sold'
by = ['owner']
environments = ['live']
limit = 9000
window = 'month'
`
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// startElsewhere starts the one node of a directory that was made with ports which others may have by now.
func (c *cluster) startElsewhere(t *testing.T) {
	t.Helper()
	port, err := sluicetest.Ports(4)
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(c.dir, "node1.toml")
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	var replacements []string
	for i, table := range []string{"http", "peer", "gossip", "admin"} {
		replacements = append(replacements, "\""+nodeSetting(t, c, 1, table)+"\"", fmt.Sprintf("\"127.0.0.1:%d\"", port+i))
	}
	if err := os.WriteFile(path, []byte(strings.NewReplacer(replacements...).Replace(string(text))), 0o600); err != nil {
		t.Fatal(err)
	}
	c.urls = []string{fmt.Sprintf("http://127.0.0.1:%d", port)}
	c.cmd.Env = cleanEnvironment()
	c.startNode(t, 1)
}

// TestUpgrade_ExampleConfiguration_Long checks two files of 0.7.0 and of each later release: the example, and the reference that spells
// out every setting with its default.
func TestUpgrade_ExampleConfiguration_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	for _, release := range allReleases(t) {
		if readRelease(t, release).Level >= state.Level7 {
			t.Run(release+" example", func(t *testing.T) { checkConfigOf(t, release, "cluster.example.toml") })
			t.Run(release+" reference", func(t *testing.T) { checkConfigOf(t, release, "node/config/reference.toml") })
		}
	}
}

func checkConfigOf(t *testing.T, commit, path string) {
	file := filepath.Join(filesOf(t, commit, path), path)
	dir := filepath.Dir(file)
	for _, name := range []string{"cluster.secret", "key.secret"} {
		secret, err := exec.CommandContext(t.Context(), binary, "secret", "new").Output()
		if err == nil {
			err = os.WriteFile(filepath.Join(dir, name), secret, 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	check := exec.CommandContext(t.Context(), binary, "config", "check", "--config", file)
	check.Env = append(cleanEnvironment(), "SLUICE_SECRETS__CLUSTER_FILE=cluster.secret", "SLUICE_SECRETS__KEY_FILE=key.secret",
		`SLUICE_INITIAL_MEMBERS=["127.0.0.1:7100"]`, "SLUICE_PEER__ADVERTISE=127.0.0.1:7100", "SLUICE_GOSSIP__ADVERTISE=127.0.0.1:7101")
	check.Dir = dir
	if out, err := check.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

// TestUpgrade_Rolling_Long replaces the program of three nodes under load, one after another, from the version before to this one, and
// two of them back in between. Rates, quotas, balances and usage go on where they were. If this version has a new level, the cluster
// rises to it in the end.
func TestUpgrade_Rolling_Long(t *testing.T) {
	longtest.Skip(t)
	before := previousBinary(t)
	t.Parallel()
	dir := t.TempDir()
	upstream := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	t.Cleanup(upstream.Close)
	triggers := fmt.Sprintf(`{ name = "triggers", path = "/api/v1/triggers", upstream = %q, rules = [{ methods = ["GET"], scopes = ["triggers:read"] }] }`,
		upstream.URL)
	variables := slices.Concat([]string{"SLUICE_LIMITS__ANONYMOUS__WINDOW=" + longWindow(), renderPlan}, wide,
		soldVariables([]string{triggers, renderRoute}, renderPolicies))
	c := startCluster(t, options{binary: before, dir: dir, variables: variables})
	s, all := &seller{control: control{c, t}}, []int{1, 2, 3}
	// One customer spends only before the upgrade, and at one node, which borrows for that. The other one spends all the time.
	early, busy := s.newCustomer(1), s.newCustomer(1)
	s.offer(t.Context(), early, 60, 0, 1)
	checker := s.newKey(1, "", ampleQuota)
	debt, percent := s.runIntoDebt(1, checker), 0
	a := register(t, c.urls[0])
	key := a.newKey(t, c.urls[0], 0, "triggers:read")
	everywhere(t, c, request{path: "/api/v1/triggers", key: key.secret, address: a.address}, http.StatusOK)
	acme := newSubscriber(s.control)
	var made []string
	spent := request{path: "/api/v1/auth/verify", address: newAddress()} // over the whole upgrade
	admitted := 0
	check := func(when string) {
		t.Helper()
		for _, url := range c.urls {
			res := must(t, url, request{method: "POST", path: "/api/v1/organizations", token: a.token, address: a.address, body: map[string]any{"name": unique("org")}}, http.StatusCreated)
			made = append(made, res.field(t, "id"))
			fresh := a.newKey(t, url, 0, "triggers:read")
			everywhere(t, c, request{path: "/api/v1/triggers", key: fresh.secret, address: a.address}, http.StatusOK)
			must(t, url, request{method: "DELETE", path: "/api/v1/api-keys/" + fresh.id, token: a.token, address: a.address}, http.StatusNoContent)
			everywhere(t, c, request{path: "/api/v1/triggers", key: fresh.secret, address: newAddress()}, http.StatusUnauthorized)
			leakChain(t, c, url, a)
		}
		acme.spendEverywhere()
		percent += 10
		s.offer(t.Context(), busy, percent, 0, all...)
		if passes(t, c.urls[len(made)%3], spent) {
			admitted++
		}
		t.Logf("%s: %d of 10 spent", when, admitted)
	}
	// underLoad runs restart, while the other nodes must admit every request.
	underLoad := func(node int, restart func()) {
		t.Helper()
		reading, stop := context.WithCancel(t.Context())
		var readers sync.WaitGroup
		defer readers.Wait()
		defer stop()
		for i, url := range c.urls {
			if i+1 != node {
				readers.Go(func() { acme.keepSpending(reading, url) })
				readers.Go(func() {
					keepReading(reading, t, url, request{path: "/api/v1/triggers", key: key.secret, address: a.address})
				})
			}
		}
		restart()
	}
	roll := func(node int, program string) {
		t.Helper()
		underLoad(node, func() {
			c.end(t, node)
			c.startProgram(t, program, node)
			c.waitReadyz(t, node, readyWithin)
		})
	}
	check("before")
	roll(1, binary)
	check("node1 is new")
	c.wantLevelKept(t, "also runs on")
	roll(1, before)
	check("node1 is back")
	roll(1, binary)
	var embedded *node.Node
	underLoad(2, func() { embedded = c.embed(t, 2) })
	acme.revokeGrant()
	s.wantSameContents("two are new")
	check("two are new")
	if readRelease(t, previousRelease(t)).Level < state.Level {
		if err := raiseLevel(t, embedded); err == nil || !strings.Contains(err.Error(), fmt.Sprint("level ", state.Level)) {
			t.Errorf("a level that one node cannot read: %v; want a refusal that names the level", err)
		}
	}
	roll(3, binary)
	check("all are new")
	roll(3, before) // nothing that the nodes do by themselves may close the way back
	s.wantSameContents("node3 is back")
	check("node3 is back")
	roll(3, binary)
	c.wantLevelKept(t, "upgrade: the level rises")
	rising, risen := context.WithCancel(t.Context())
	var raise sync.WaitGroup
	defer raise.Wait()
	for _, url := range c.urls {
		raise.Go(func() { acme.keepSpending(rising, url) })
	}
	raise.Go(func() {
		defer risen()
		if err := raiseLevel(t, embedded); err != nil {
			t.Errorf("raise the level: %v", err)
		}
	})
	s.offer(rising, busy, 95, 5*time.Millisecond, all...)
	raise.Wait()
	check("the level has risen")
	acme.settleHold()
	acme.wantBooks()
	s.wantSameContents("the level has risen")
	s.count("a customer who spent during the upgrade", busy, 0, all...)
	s.count("a customer who spent before it", early, 0, all...)
	s.count("a new customer", s.newCustomer(3), 0, all...)
	s.wantDebt(2, checker, debt)
	for _, id := range made {
		must(t, c.urls[len(id)%3], request{path: "/api/v1/organizations/" + id, token: a.token, address: a.address}, http.StatusOK)
	}
	for i := range 30 {
		if passes(t, c.urls[i%3], spent) {
			admitted++
		}
	}
	if admitted != 10 {
		t.Errorf("%d passed over the whole upgrade, want 10", admitted)
	}
}

// wantLevelKept waits for a clean status that shows the previous release's level.
func (c *cluster) wantLevelKept(t *testing.T, notice string) {
	t.Helper()
	eventually(t, readyWithin, "a clean status with the previous level", func() error {
		stdout, _, err := c.command(t, 1, "cluster", "status")
		if err != nil || !showsPreviousLevel(t, stdout, notice) {
			return errors.Join(err, errors.New(stdout))
		}
		return nil
	})
}

// showsPreviousLevel reports whether a status announces the rise from the previous release's level, and contains notice.
// If this version has no new level, the status must announce nothing.
func showsPreviousLevel(t *testing.T, status, notice string) bool {
	t.Helper()
	previous := readRelease(t, previousRelease(t)).Level
	if previous == state.Level {
		return !strings.Contains(status, "upgrade:")
	}
	return strings.Contains(status, fmt.Sprintf("from %d to %d", previous, state.Level)) && strings.Contains(status, notice)
}

// offer sends requests until each quota has reached so many percent of its limit, or until ctx ends. It pauses between two requests.
// Unlike spend, it goes on after a 429, because the ledger refuses if a loan is slow.
func (s *seller) offer(ctx context.Context, c customer, percent int, pause time.Duration, nodes ...int) {
	s.t.Helper()
	s.each(c, func(m *meter) error {
		tick := time.NewTicker(max(pause, time.Microsecond))
		defer tick.Stop()
		for begun := time.Now(); m.passed < m.limit*percent/100 && ctx.Err() == nil; <-tick.C {
			if res, err := s.ask(m, m.usualCost(), nodes); err != nil || time.Since(begun) > countWithin {
				return fmt.Errorf("got %v, %v", res, err)
			}
		}
		return nil
	})
}

// leakChain makes a backend's key, a customer's key with it, and another with that one. It then reports the first as leaked. The
// commands for this differ by level, and an older node would stop at one that it does not know.
func leakChain(t *testing.T, c *cluster, url string, a account) {
	t.Helper()
	chain := []string{a.newKey(t, url, 0, "*").secret}
	for range 2 {
		chain = append(chain, must(t, url, request{method: "POST", path: "/api/v1/api-keys", key: chain[len(chain)-1], address: a.address, body: map[string]any{
			"name": unique("key"), "organization_id": a.organization, "owner": "cus_1", "scopes": []string{"triggers:read", "api-keys:manage"},
		}}, http.StatusCreated).field(t, "key"))
	}
	everywhere(t, c, request{path: "/api/v1/triggers", key: chain[2], address: a.address}, http.StatusOK)
	must(t, url, request{method: "POST", path: "/api/v1/keys/leaks", address: newAddress(), body: []map[string]string{{"token": chain[0]}}}, http.StatusNoContent)
	for _, key := range chain {
		everywhere(t, c, request{path: "/api/v1/triggers", key: key, address: newAddress()}, http.StatusUnauthorized)
	}
}

// end stops one node as an operator would, and waits until it has ended.
func (c *cluster) end(t *testing.T, node int) {
	t.Helper()
	c.mu.Lock()
	byHand, ok := c.byHand[node]
	c.mu.Unlock()
	if ok {
		byHand.cmd.Process.Signal(syscall.SIGTERM)
		select {
		case <-byHand.done:
		case <-time.After(stopWithin):
			t.Fatalf("node%d did not stop within %v", node, stopWithin)
		}
		return
	}
	pid := c.pid(t, node)
	if err := syscall.Kill(pid, syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	eventually(t, stopWithin, "the node has ended", func() error {
		want := fmt.Sprintf("node%d (pid %d) ended", node, pid)
		if !strings.Contains(c.stderr.String(), want) {
			return fmt.Errorf("no %q in %q", want, c.stderr.String())
		}
		return nil
	})
}

// status is `sluice cluster status` of a node, as far as tests go by it.
type clusterStatus struct {
	ClusterID string `json:"cluster_id"`
	Level     uint64
	Nodes     []struct {
		ID, Name string
		Level    *uint64
	}
}

func (c *cluster) status(t *testing.T, node int) (s clusterStatus) {
	t.Helper()
	stdout, stderr, err := c.command(t, node, "cluster", "status", "--output", "json")
	if err != nil {
		t.Fatalf("%v\n%s%s", err, stdout, stderr)
	}
	if err := json.Unmarshal([]byte(stdout), &s); err != nil {
		t.Fatalf("%v in %s", err, stdout)
	}
	return s
}
