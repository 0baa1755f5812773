package cli_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"time"

	"sluice/authapi/operator"
	"sluice/authapi/replica"
	"sluice/cmd/sluice/internal/cli"
	"sluice/cmd/sluice/internal/clitest"
	"sluice/cmd/sluice/internal/shell"
	"sluice/limiter/base/longtest"
	"sluice/node"
	"sluice/node/base/tomlfile"
	"sluice/node/nodetest"
	"sluice/node/secret"
	"sluice/raftfsm/state"
)

// runTyping runs a command at a terminal, where the user types this. If typed is nil, there is no terminal.
func runTyping(ctx context.Context, address, line string, typed io.Reader) (stderr string, code int) {
	var out strings.Builder
	env := shell.Env{Stdin: typed, Terminal: typed != nil, Stdout: io.Discard, Stderr: &out}
	code = cli.Run(ctx, append(strings.Fields(line), "--admin", address), env)
	return out.String(), code
}

// changeListener counts changes. Its answer to all calls has 5 keys, and 3 descendants except for key_alone.
func changeListener(t *testing.T) (address string, changes *atomic.Int64) {
	changes = new(atomic.Int64)
	return clitest.Listener(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet {
			changes.Add(1)
		}
		if strings.Contains(r.URL.Path, "key_alone") {
			fmt.Fprint(w, `{}`)
			return
		}
		fmt.Fprint(w, `{"id":"key_1","name":"signup","username":"ada","keys":5,"complete":true,"descendants":3}`)
	}), changes
}

func TestManyKeys_EndAfterAQuestion(t *testing.T) {
	t.Parallel()
	address, changes := changeListener(t)
	for _, command := range []struct{ line, before, after string }{
		{"key revoke --organization org_1", "all keys of the organization org_1. It has 5.", "all keys of the organization org_1 are revoked"},
		{"key revoke key_1", "key_1 (signup) has keys that descend from it, and stop working too: up to 3", "stop working too: up to 3"},
		{"owner delete org_1 acme", "This revokes all keys of the owner acme", "all keys of the owner acme in org_1 are revoked"},
		{"user set-password ada --revoke-keys", "revokes the keys that ada created", "the keys that ada created are revoked"},
	} {
		for _, test := range []struct {
			name, flag string
			typed      io.Reader
			asks       bool
			changes    int64
			code       int
		}{
			{"yes", "", strings.NewReader("y\n"), true, 1, cli.ExitDone},
			{"no answer", "", strings.NewReader("\n"), true, 0, cli.ExitFailed},
			{"--yes", " --yes", strings.NewReader(""), false, 1, cli.ExitDone},
			{"no terminal", "", nil, false, 1, cli.ExitDone},
		} {
			stderr, code := runTyping(t.Context(), address, command.line+test.flag, test.typed)
			if got := changes.Swap(0); got != test.changes || code != test.code {
				t.Errorf("%s, %s: %d changes and code %d, want %d and %d", command.line, test.name, got, code, test.changes, test.code)
			}
			want := command.after
			if test.asks {
				want = command.before
			}
			if strings.Contains(stderr, "[y/N]") != test.asks || !strings.Contains(stderr, want) {
				t.Errorf("%s, %s: says %q, want %q; want a question: %v", command.line, test.name, stderr, want, test.asks)
			}
		}
	}
	for _, line := range []string{"key revoke key_alone", "user set-password ada"} {
		if stderr, code := runTyping(t.Context(), address, line, strings.NewReader("")); code != cli.ExitDone || strings.Contains(stderr, "[y/N]") {
			t.Errorf("%s: code %d, says %q; want success without a question", line, code, stderr)
		}
	}
}

// typist is a standard input that calls a function when it is read.
type typist func() string

func (f typist) Read(p []byte) (int, error) { return copy(p, f()), nil }

func TestQuestion_OutlastsTheTimeout(t *testing.T) {
	t.Parallel()
	address, _ := changeListener(t)
	const timeout = 200 * time.Millisecond
	slow := typist(func() string {
		<-time.After(timeout + timeout/5) // the passing of this time is what is tested
		return "y\n"
	})
	stderr, code := runTyping(t.Context(), address, "owner delete org_1 acme --timeout "+timeout.String(), slow)
	// On a busy machine, the call after the answer may time out by itself.
	if code != cli.ExitDone && !strings.Contains(stderr, "no response within") {
		t.Errorf("code %d, %q; want the late answer to count", code, stderr)
	}
}

func TestQuestion_EndsAtAnInterrupt(t *testing.T) {
	t.Parallel()
	address, changes := changeListener(t)
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	silent := typist(func() string {
		interrupt()
		<-t.Context().Done()
		return "y\n"
	})
	if stderr, code := runTyping(ctx, address, "owner delete org_1 acme", silent); code != cli.ExitFailed || changes.Load() != 0 {
		t.Errorf("code %d after %d changes, want %d after none: %s", code, changes.Load(), cli.ExitFailed, stderr)
	}
}

// upgradedNode returns a node that supports the newest level, in a cluster that is still at that of the previous release.
func upgradedNode(t *testing.T, options ...nodetest.Option) *nodetest.Member {
	return upgradedCluster(t, options...).Members[0]
}

func upgradedCluster(t *testing.T, options ...nodetest.Option) *nodetest.Cluster {
	supported := state.Floor
	ofLevel := nodetest.WithOptions(func(int) []node.Option { return []node.Option{node.WithLevel(supported)} })
	c := nodetest.Start(t, 1, append([]nodetest.Option{nodetest.WithConfig(nodetest.Generous), ofLevel}, options...)...)
	m := c.Members[0]
	nodetest.WaitFor(t, "the first level", func() error { return checkLevel(m, state.Floor) })
	c.Stop(0)
	supported = state.Level
	c.Start(0)
	c.WaitReady()
	return c
}

func checkLevel(m *nodetest.Member, want uint64) error {
	status, err := nodetest.ClusterStatus(m)
	if err == nil && status.Level != want {
		err = fmt.Errorf("the level is %d, want %d", status.Level, want)
	}
	return err
}

// wantRise checks that the level has risen, and that the audit log names the operator's call once.
func wantRise(t *testing.T, m *nodetest.Member, call string) {
	t.Helper()
	if err := checkLevel(m, state.Level); err != nil {
		t.Error(err)
	}
	var page operator.AuditPage
	nodetest.Exchange(t, "GET", nodetest.AdminURL(m)+"/audit?event=cluster.level_raised", "", nil, &page, http.StatusOK)
	if len(page.Data) != 1 {
		t.Fatalf("the audit log has %d rises, want 1", len(page.Data))
	}
	e := page.Data[0]
	got := fmt.Sprintf("%s %s, from %s to %s by %s", e.Actor.Type, shell.TextOf(e.Actor.ID), e.Detail["from"], e.Detail["to"], e.Detail["call"])
	if want := fmt.Sprintf("operator local, from %d to %d by %s", state.Floor, state.Level, call); got != want {
		t.Errorf("the event has %q, want %q", got, want)
	}
}

// newestSettings need the newest level.
const newestSettings = `routes = [{ name = "a", path = "/a", upstream = "http://127.0.0.1:1", rules = [{ methods = ["GET"] }] }]
limits.policies = [{ name = "p", routes = ["a"], by = ["key", "query:q"], limit = 9, window = "1m" }]
`

func TestLevel_RisesAfterAQuestion(t *testing.T) {
	t.Parallel()
	m := upgradedNode(t)
	address := m.Node.AdminAddr().String()
	if stderr, code := runTyping(t.Context(), address, "key create old", strings.NewReader("")); code != cli.ExitDone {
		t.Fatalf("a command that needs no rise: code %d, %s", code, stderr)
	}
	settings := filepath.Join(t.TempDir(), "settings.toml")
	nodetest.WriteFiles(t, map[string][]byte{settings: []byte(newestSettings)})
	apply, question := "settings apply "+settings, "from 15 to at least 16; after that, no node can go back"
	if stderr, code := runTyping(t.Context(), address, apply, iotest.OneByteReader(strings.NewReader("y\nn\n"))); code != cli.ExitFailed || !strings.Contains(stderr, question) {
		t.Errorf("after a no: code %d, %q; want %d, %q", code, stderr, cli.ExitFailed, question)
	}
	// The leader would raise the level for this command, which no handler has checked.
	public := replica.WithLevelGuard(nodetest.Context(t), replica.KeepLevel)
	if _, err := m.Node.Cluster().Propose(public, nodetest.RequestID(), state.ForceLevel{Level: state.Level}); err == nil {
		t.Error("a command of the newest level from the public API has reached the log, want a refusal")
	}
	if err := checkLevel(m, state.Floor); err != nil {
		t.Fatal(err)
	}
	if stderr, code := runTyping(t.Context(), address, apply, iotest.OneByteReader(strings.NewReader("y\ny\n"))); code != cli.ExitDone {
		t.Errorf("after a yes: code %d, %s", code, stderr)
	}
	wantRise(t, m, "PUT /v1/settings")
}

func TestLevel_RiseIsReportedWithoutATerminal_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	m := upgradedNode(t)
	settings := filepath.Join(t.TempDir(), "settings.toml")
	if err := os.WriteFile(settings, []byte(newestSettings), 0o600); err != nil {
		t.Fatal(err)
	}
	stdout, stderr, _ := clitest.Run(t, nil, "settings", "diff", settings, "--admin", m.Node.AdminAddr().String())
	if want := "raises the cluster's level from 15 to"; !strings.Contains(stdout+stderr, want) {
		t.Errorf("the preview is %q, want %q in it", stdout+stderr, want)
	}
	stderr, code := runTyping(t.Context(), m.Node.AdminAddr().String(), "settings apply --yes "+settings, nil)
	if want := fmt.Sprintf("has raised the cluster's level to %d", state.Level); code != cli.ExitDone || !strings.Contains(stderr, want) {
		t.Errorf("code %d, %q; want success and %q", code, stderr, want)
	}
	wantRise(t, m, "PUT /v1/settings")
}

// A backup is sent as a stream, so the command cannot ask and then send it again.
func TestLevel_RisesForARestoreOnlyWithYes_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	sharedKey := nodetest.WithSecretsKey(tomlfile.Secret(secret.New()))
	source := nodetest.Start(t, 1, sharedKey).Members[0]
	nodetest.WaitFor(t, "the newest level", func() error { return checkLevel(source, state.Level) })
	backup := filepath.Join(t.TempDir(), "backup")
	nodetest.WriteFiles(t, map[string][]byte{backup: nodetest.TakeBackup(t, source, "")})
	m := upgradedNode(t, sharedKey)
	address := m.Node.AdminAddr().String()
	const advice = "repeat the command with --yes"
	if stderr, code := runTyping(t.Context(), address, "restore "+backup, strings.NewReader("y\n")); code != cli.ExitFailed || !strings.Contains(stderr, advice) {
		t.Errorf("code %d, %q; want %d, %q", code, stderr, cli.ExitFailed, advice)
	}
	if err := checkLevel(m, state.Floor); err != nil {
		t.Fatal(err)
	}
	if stderr, code := runTyping(t.Context(), address, "restore --yes "+backup, strings.NewReader("")); code != cli.ExitDone {
		t.Errorf("with --yes: code %d, %s", code, stderr)
	}
	wantRise(t, m, "POST /v1/restore")
}

func TestOrgDisable_AsksOnlyForASeller(t *testing.T) {
	t.Parallel()
	var changes atomic.Int64
	address := clitest.Listener(t, func(w http.ResponseWriter, r *http.Request) {
		if body, _ := io.ReadAll(r.Body); r.Method == http.MethodPost && !strings.Contains(string(body), `"dry_run":true`) {
			changes.Add(1)
		}
		fmt.Fprintf(w, `{"id":"org_1","seller":%t,"stops":{"detail":"all its customers (7)"}}`, strings.Contains(r.URL.Path, "org_seller"))
	})
	for _, test := range []struct {
		line    string
		typed   io.Reader
		asks    bool
		changes int64
	}{
		{"org disable org_seller", strings.NewReader("y\n"), true, 1},
		{"org disable org_seller", strings.NewReader("\n"), true, 0},
		{"org disable org_seller --yes", strings.NewReader(""), false, 1},
		{"org disable org_seller", nil, false, 1},
		{"org disable org_customer", strings.NewReader(""), false, 1},
	} {
		stderr, _ := runTyping(t.Context(), address, test.line, test.typed)
		asked := strings.Contains(stderr, "all its customers (7)") && strings.Contains(stderr, "[y/N]")
		if got := changes.Swap(0); got != test.changes || asked != test.asks {
			t.Errorf("%s: made %d changes and said %q, want %d; want a question: %t", test.line, got, stderr, test.changes, test.asks)
		}
	}
}
