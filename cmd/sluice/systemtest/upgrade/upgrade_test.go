package upgrade

import (
	"bytes"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pquerna/otp/totp"

	"sluice/cmd/sluice/sluicetest"
	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
	"sluice/node"
	"sluice/node/config"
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
			c := openArchive(t, release)
			if keys := readRelease(t, release); len(keys.Others) > 0 {
				restoreIntoThree(harness.Control{Cluster: c, T: t}, keys)
			}
		})
	}
}

// unpackRelease returns a stopped node with a release's data.
func unpackRelease(t *testing.T, release string) *harness.Cluster {
	t.Helper()
	c := &harness.Cluster{Dir: t.TempDir(), Cmd: new(exec.Cmd)}
	harness.Unpack(t, bytes.NewReader(readGzip(t, filepath.Join(releases, release+".tar.gz"))), c.Dir)
	return c
}

// openArchive starts a node on a release's data, raises its level, and restores its backup.
func openArchive(t *testing.T, release string) *harness.Cluster {
	keys := readRelease(t, release)
	c := unpackRelease(t, release)
	startElsewhere(t, c)
	c.WaitReadyz(t, 1, harness.ReadyWithin)
	login := harness.Request{Method: "POST", Path: "/api/v1/auth/login", Address: harness.NewAddress(), Body: map[string]any{"username": "ada", "password": "seven lamps by the tide"}}
	token := harness.Must(t, c.URLs[0], login, http.StatusOK).Field(t, "token")
	res := harness.Must(t, c.URLs[0], harness.Request{Path: "/api/v1/auth/me", Token: token, Address: harness.NewAddress()}, http.StatusOK)
	if got := res.Header.Get("X-RateLimit-Limit"); got != "77" {
		t.Errorf("limit %q, want the 77 of the live settings", got)
	}
	harness.Must(t, c.URLs[0], whoHas(keys.Live), http.StatusOK)
	wantKeyRefused(t, c.URLs[0], keys.Revoked)
	if keys.Child != "" { // it was good then, and stays so
		harness.Must(t, c.URLs[0], whoHas(keys.Child), http.StatusOK)
	}
	if keys.Sold != nil {
		keys.Sold.check(t, c.URLs[0], token, 37)
	}
	othersWork := func() {
		t.Helper()
		for _, key := range keys.Others {
			r := whoHas(key)
			if keys.Sold != nil { // a check spends the owner's quota and balance
				r.Path = "/api/v1/auth/verify?anonymous=deny"
			}
			harness.Must(t, c.URLs[0], r, http.StatusOK)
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
		if keys.Level13 != nil {
			keys.Level13.check(t, c)
		}
		if keys.Level14 != nil {
			keys.Level14.check(t, c)
		}
		if keys.Level15 != nil {
			keys.Level15.check(t, c)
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
	c.Operate(t, 1, "user", "create", "newcomer", "newcomer@example.com")

	// Some archives have pending events for a webhook that this configuration lacks. They are kept until the operator decides.
	if status, _, _ := c.Command(t, 1, "cluster", "status"); strings.Contains(status, "`sluice webhook skip all all`") {
		c.Operate(t, 1, "webhook", "skip", "all", "all", "--yes")
		harness.Eventually(t, harness.ReadyWithin, "a clean status", func() error {
			_, _, err := c.Command(t, 1, "cluster", "status")
			return err
		})
	}
	before := c.Status(t, 1).Level
	if keys.Level >= state.Floor {
		if err := raiseLevel(t, embedNodes(t, c, 1)); err != nil {
			t.Fatal(err)
		}
	} else {
		keys.Level = state.Level // it has risen before the node served
		c.End(t, 1)
		c.StartNode(t, 1)
		c.WaitReadyz(t, 1, harness.ReadyWithin)
	}
	if keys.Sold != nil {
		keys.Sold.check(t, c.URLs[0], token, 38)
	}
	if after := c.Status(t, 1).Level; before != keys.Level || after != state.Level {
		t.Errorf("the level went from %d to %d, want from %d to %d", before, after, keys.Level, state.Level)
	}
	othersWork()
	if len(keys.Others) == 0 {
		return c // these archives have no backup and no export
	}
	c.Operate(t, 1, "import", filepath.Join(c.Dir, "export.ndjson"), "--dry-run")
	c.Operate(t, 1, "key", "revoke", keys.Live)
	wantKeyRefused(t, c.URLs[0], keys.Live)
	c.Operate(t, 1, "restore", filepath.Join(c.Dir, "state.backup"), "--force", "--yes-replace", c.Status(t, 1).ClusterID)
	c.WaitReadyz(t, 1, harness.ReadyWithin)
	harness.Must(t, c.URLs[0], whoHas(keys.Live), http.StatusOK)
	othersWork()
	undo()
	return c
}

// whoHas returns a request that every working key passes. A check would refuse the keys of an organization without a plan.
func whoHas(key string) harness.Request {
	return harness.Request{Path: "/api/v1/auth/me", Key: key, Address: harness.NewAddress()}
}

// wantKeyRefused checks that a key gets a 401. Before a node refuses an unknown key, it confirms its state by a write. If its disk stalls,
// it responds with a 503 instead, and a client then waits for Retry-After.
func wantKeyRefused(t *testing.T, base, key string) {
	t.Helper()
	for end := time.Now().Add(harness.GiveUpAfter); ; {
		got, err := harness.Send(base, harness.Request{Path: "/api/v1/auth/verify?anonymous=deny", Key: key, Address: harness.NewAddress()})
		if err == nil && got.Status == http.StatusUnauthorized {
			return
		}
		seconds, _ := strconv.Atoi(got.Header.Get("Retry-After"))
		if got.Status != http.StatusServiceUnavailable || seconds == 0 || time.Now().After(end) {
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
		if res := harness.Must(t, url, harness.Request{Path: "/api/v1" + path, Token: token, Address: harness.NewAddress()}, http.StatusOK); !strings.Contains(string(res.Body), text) {
			t.Errorf("%s: got %s, want %s", path, res.Body, text)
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

var grace = harness.Account{Username: "grace", Password: "seven lamps by the tide"}

// check tries the keys, the blocks and the second factor. It spends one of the recovery codes.
func (d *level6Data) check(t *testing.T, c *harness.Cluster) {
	t.Helper()
	url := c.URLs[0]
	harness.Must(t, url, harness.Request{Path: "/api/v1/auth/verify?anonymous=deny", Key: d.DefaultKey, Address: harness.NewAddress()}, http.StatusOK)
	wantKeyRefused(t, url, d.EndedKey)
	for _, blocked := range []string{"192.0.2.7", "2001:db8:bad::1"} {
		harness.Must(t, url, harness.Request{Path: "/api/v1/auth/verify?anonymous=deny", Key: d.DefaultKey, Address: blocked}, http.StatusForbidden)
	}
	user := grace
	user.Address = harness.NewAddress()
	harness.Must(t, url, user.SignInWith(user.Password, ""), http.StatusForbidden)
	harness.Must(t, url, user.SignInWith(user.Password, d.UsedCode), http.StatusUnauthorized)
	harness.Must(t, url, user.SignInWith(user.Password, d.RecoveryCodes[0]), http.StatusOK)
	d.RecoveryCodes = d.RecoveryCodes[1:]
}

// checkOnce signs in with the app's code, which works only once, and buys a fourth forecast for 40 units.
func (d *level6Data) checkOnce(t *testing.T, c *harness.Cluster) {
	t.Helper()
	code, err := totp.GenerateCode(d.Seed, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	user := grace
	user.Address = harness.NewAddress()
	harness.Must(t, c.URLs[0], user.SignInWith(user.Password, code), http.StatusOK)

	forecast := map[string]string{"X-Forwarded-Method": "GET", "X-Forwarded-Uri": "/cities/oslo/forecast"}
	harness.Must(t, c.URLs[0], harness.Request{Path: "/api/v1/auth/verify", Key: d.DefaultKey, Address: harness.NewAddress(), Header: forecast}, http.StatusOK)
	// The sums of grants and of expired units are left out, because they grow with each month.
	got := c.Operate(t, 1, "balance", "show", d.Balance) + c.Operate(t, 1, "owner", "show", "default", "cus_6")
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
func (d *level7Data) check(t *testing.T, c *harness.Cluster) {
	t.Helper()
	c.Operate(t, 1, "org", "set-seller", "initech") // so that its key counts as it did in that release
	for host, status := range map[string]int{"report_server": http.StatusOK, "other_server": http.StatusForbidden} {
		report := map[string]string{"X-Forwarded-Method": "GET", "X-Forwarded-Host": host, "X-Forwarded-Site": host, "X-Forwarded-Uri": "/reports"}
		harness.Must(t, c.URLs[0], harness.Request{Path: "/api/v1/auth/verify", Key: d.OperatorsKey, Address: harness.NewAddress(), Header: report}, status)
	}
	wantKeyRefused(t, c.URLs[0], d.DeletedUsersKey)
	for command, want := range map[string]string{"user show linus": "linus@example.org", "member list initech": "linus", "block list": "scraping"} {
		if got := c.Operate(t, 1, strings.Fields(command)...); !strings.Contains(got, want) {
			t.Errorf("sluice %s lacks %q:\n%s", command, want, got)
		}
	}
}

// embedNodes restarts a node inside the test's process, so that the test can propose commands.
func embedNodes(t *testing.T, c *harness.Cluster, number int, options ...node.Option) *node.Node {
	t.Helper()
	c.End(t, number)
	n := openNode(t, c, number, options...)
	c.WaitReadyz(t, number, harness.ReadyWithin)
	return n
}

// openNode starts a stopped node inside the test's process, and does not wait until it is ready.
func openNode(t *testing.T, c *harness.Cluster, number int, options ...node.Option) *node.Node {
	t.Helper()
	cfg, err := config.Load(c.ConfigFile(number), c.Cmd.Env)
	if err != nil {
		t.Fatal(err)
	}
	options = append(options, node.WithLogger(node.NewLogger(cfg.Log, t.Output())), node.WithFatal(func(err error) { t.Error(err) }))
	n, err := node.Open(t.Context(), cfg, options...)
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

// startElsewhere starts the nodes of a directory that was made with ports which others may have by now.
func startElsewhere(t *testing.T, c *harness.Cluster, variables ...string) {
	t.Helper()
	moveElsewhere(t, c, variables...)
	for node := range c.URLs {
		c.StartNode(t, node+1)
	}
}

// moveElsewhere gives those nodes free ports.
func moveElsewhere(t *testing.T, c *harness.Cluster, variables ...string) {
	t.Helper()
	tables := []string{"http", "peer", "gossip", "admin"}
	files, _ := filepath.Glob(filepath.Join(c.Dir, "node?.toml")) // the pattern is valid
	port, err := sluicetest.Ports(len(tables) * len(files))
	if err != nil {
		t.Fatal(err)
	}
	var replacements []string
	c.URLs = nil
	for node := range files {
		c.URLs = append(c.URLs, "http://"+harness.LoopbackAt(port))
		for _, table := range tables {
			replacements = append(replacements, strconv.Quote(harness.NodeSetting(t, c, node+1, table)), strconv.Quote(harness.LoopbackAt(port)))
			port++
		}
	}
	c.Cmd.Env = append(harness.CleanEnvironment(), variables...)
	for _, path := range files {
		harness.WriteExample(t, path, strings.NewReplacer(replacements...).Replace(string(harness.ReadFile(t, path))))
	}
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
	file := filepath.Join(harness.FilesOf(t, commit, path), path)
	dir := filepath.Dir(file)
	for _, name := range []string{"cluster.secret", "key.secret"} {
		secret, err := exec.CommandContext(t.Context(), harness.Binary(), "secret", "new").Output()
		if err == nil {
			err = os.WriteFile(filepath.Join(dir, name), secret, 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	check := exec.CommandContext(t.Context(), harness.Binary(), "config", "check", "--config", file)
	check.Env = append(harness.CleanEnvironment(), "SLUICE_SECRETS__CLUSTER_FILE=cluster.secret", "SLUICE_SECRETS__KEY_FILE=key.secret",
		`SLUICE_INITIAL_MEMBERS=["127.0.0.1:7100"]`, "SLUICE_PEER__ADVERTISE=127.0.0.1:7100", "SLUICE_GOSSIP__ADVERTISE=127.0.0.1:7101")
	check.Dir = dir
	if out, err := check.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

// cured has the settings that the changelog asks of a cluster whose customers register themselves, before its upgrade.
var cured = []string{"SLUICE_AUTH__REGISTRATION=open", `SLUICE_SCOPES__SELF_SERVICE=["triggers:*", "events:*"]`}
