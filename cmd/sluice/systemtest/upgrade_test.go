package systemtest

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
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
			if data := readRelease(t, release).Level10; data != nil {
				data.checkServices(t, release)
			}
			openArchive(t, release)
		})
	}
}

// unpackRelease returns a stopped node with a release's data.
func unpackRelease(t *testing.T, release string) *cluster {
	t.Helper()
	c := &cluster{dir: t.TempDir(), cmd: new(exec.Cmd)}
	unpack(t, bytes.NewReader(readGzip(t, filepath.Join(releases, release+".tar.gz"))), c.dir)
	return c
}

// openArchive starts a node on a release's data, raises its level, and restores its backup.
func openArchive(t *testing.T, release string) {
	keys := readRelease(t, release)
	c := unpackRelease(t, release)
	c.startElsewhere(t)
	c.waitReadyz(t, 1, readyWithin)
	login := request{method: "POST", path: "/api/v1/auth/login", address: newAddress(), body: map[string]any{"username": "ada", "password": "seven lamps by the tide"}}
	token := must(t, c.urls[0], login, http.StatusOK).field(t, "token")
	res := must(t, c.urls[0], request{path: "/api/v1/auth/me", token: token, address: newAddress()}, http.StatusOK)
	if got := res.header.Get("X-RateLimit-Limit"); got != "77" {
		t.Errorf("limit %q, want the 77 of the live settings", got)
	}
	must(t, c.urls[0], request{path: "/api/v1/auth/verify", key: keys.Live, address: newAddress()}, http.StatusOK)
	wantKeyRefused(t, c.urls[0], keys.Revoked)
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
		if keys.Level10 != nil {
			keys.Level10.check(t, c)
		}
		if keys.Level11 != nil {
			keys.Level11.check(t, c)
		}
		if keys.Level12 != nil {
			keys.Level12.check(t, c)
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
	wantKeyRefused(t, c.urls[0], keys.Live)
	c.operate(t, 1, "restore", filepath.Join(c.dir, "state.backup"), "--force", "--yes-replace", c.status(t, 1).ClusterID)
	c.waitReadyz(t, 1, readyWithin)
	must(t, c.urls[0], request{path: "/api/v1/auth/verify", key: keys.Live, address: newAddress()}, http.StatusOK)
	othersWork()
	undo()
}

// wantKeyRefused checks that a key gets a 401. Before a node refuses an unknown key, it confirms its state by a write. If its disk stalls,
// it responds with a 503 instead, and a client then waits for Retry-After.
func wantKeyRefused(t *testing.T, base, key string) {
	t.Helper()
	for end := time.Now().Add(nodetest.Timeout); ; {
		got, err := send(base, request{path: "/api/v1/auth/verify", key: key, address: newAddress()})
		if err == nil && got.status == http.StatusUnauthorized {
			return
		}
		seconds, _ := strconv.Atoi(got.header.Get("Retry-After"))
		if got.status != http.StatusServiceUnavailable || seconds == 0 || time.Now().After(end) {
			t.Fatalf("got %v and %v, want a 401", got, err)
		}
		<-time.After(time.Duration(seconds) * time.Second)
	}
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
	wantKeyRefused(t, url, d.EndedKey)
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
	wantKeyRefused(t, c.urls[0], d.DeletedUsersKey)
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
	n := c.openNode(t, number)
	c.waitReadyz(t, number, readyWithin)
	return n
}

// openNode starts a stopped node inside the test's process, and does not wait until it is ready.
func (c *cluster) openNode(t *testing.T, number int) *node.Node {
	t.Helper()
	cfg, err := node.LoadConfig(c.configFile(number), c.cmd.Env)
	if err != nil {
		t.Fatal(err)
	}
	n, err := node.Open(t.Context(), cfg, node.WithLogger(node.NewLogger(cfg.Log, t.Output())), node.WithFatal(func(err error) { t.Error(err) }))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { n.Close() })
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
func (c *cluster) startElsewhere(t *testing.T, variables ...string) {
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
	c.cmd.Env = append(cleanEnvironment(), variables...)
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
