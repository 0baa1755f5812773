package systemtest

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"sluice/authapi/apitest/authtest/issuertest"
	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
	"sluice/raftfsm/fsmtest"
)

// notRunnable are the programs of the runbook that a test cannot run, and why. Nothing else of it is left out.
var notRunnable = map[string]string{
	"systemctl":   "needs systemd as the first process; what it does to a node the test does with signals",
	"journalctl":  "needs systemd's journal; what is looked for has to be a text of the sources",
	"timedatectl": "needs systemd",
	"chronyc":     "needs a time service",
	"nc":          "may be missing, and needs another machine",
	"tcpdump":     "needs root",
}

// runbookCommands are the lines of the blocks of commands in docs/operate/runbook.md, each once.
func runbookCommands(t *testing.T) []string {
	t.Helper()
	lines, _ := runbookParts(t)
	return lines
}

// runbookParts returns all commands of the runbook, and those of its checklist for replacing the secrets.
func runbookParts(t *testing.T) (lines, checklist []string) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(harness.Repository, "docs", "operate", "runbook.md"))
	if err != nil {
		t.Fatal(err)
	}
	fenced, ours, commands, section := false, false, 0, ""
	for number, line := range strings.Split(string(text), "\n") {
		line = strings.TrimSpace(line)
		switch {
		case strings.HasPrefix(line, "```"):
			if fenced && ours && commands == 0 {
				t.Errorf("docs/operate/runbook.md:%d: a block without a command", number+1)
			}
			fenced, ours, commands = !fenced, !fenced && line == "```sh", 0
			if fenced && !ours {
				t.Errorf("docs/operate/runbook.md:%d: a block of something else than commands (sh): %s", number+1, line)
			}
		case !fenced && strings.HasPrefix(line, "## "):
			section = line
		case ours && line != "":
			commands++
			if section == "## Somebody with the secrets leaves" {
				checklist = append(checklist, line)
			}
			if !slices.Contains(lines, line) {
				lines = append(lines, line)
			}
		}
	}
	if fenced {
		t.Error("the last block does not end")
	}
	return lines, checklist
}

// runbook runs the lines of the runbook on three nodes from `sluice init`, with what stands for something replaced.
type runbook struct {
	harness.Control
	machine string // the folder of the node on whose machine commands run
	work    string // their working directory
	page    []string
	ran     map[string]bool
	values  map[string]string
	env     []string // further variables of the commands
}

func startRunbook(t *testing.T, variables ...string) *runbook {
	t.Helper()
	return runbookAt(t, harness.StartInitCluster(t, 3, append(variables, sharesStayLost)...))
}

func runbookAt(t *testing.T, c *harness.Cluster) *runbook {
	t.Helper()
	r := &runbook{Control: harness.Control{Cluster: c, T: t}, work: t.TempDir(), page: runbookCommands(t), ran: make(map[string]bool)}
	r.values = map[string]string{"NAME": "sluice", "TIME": "1h"}
	r.machine = r.folder(1)
	return r
}

// folder returns what stands for a node's /etc/sluice.
func (r *runbook) folder(node int) string { return filepath.Dir(r.ConfigFile(node)) }

// on returns the runbook on another node's machine.
func (r *runbook) on(node int) *runbook {
	there := *r
	there.machine = r.folder(node)
	return &there
}

// admin returns the address of this machine's admin listener.
func (r *runbook) admin() string {
	return r.first(`(?s)\[admin\].*?listen = "([^"]+)"`, string(harness.ReadFile(r.T, filepath.Join(r.machine, "node.toml"))))
}

var placeholder = regexp.MustCompile(`\b[A-Z]{3,}\b`)

// fill puts values into a line, and this machine's paths and address in place of the package's.
func (r *runbook) fill(line string) string {
	r.T.Helper()
	filled := placeholder.ReplaceAllStringFunc(line, func(name string) string {
		if name == "API" { // a part of a header's name
			return name
		}
		value, ok := r.values[name]
		if !ok {
			r.T.Fatalf("%s: %s stands for nothing that the test knows", line, name)
		}
		return value
	})
	return strings.NewReplacer(
		"/etc/sluice", r.machine, "/var/lib/sluice", r.machine+"/data", "127.0.0.1:7102", r.admin(), "http://127.0.0.1:8080", r.URLs[0],
		"chown sluice", fmt.Sprint("chown ", os.Getuid()),
	).Replace(filled)
}

// try runs a line, whatever comes of it.
func (r *runbook) try(line string) (out string, code int) {
	r.T.Helper()
	if !slices.Contains(r.page, line) {
		r.T.Errorf("the runbook has no such command any more: %s", line)
	}
	r.ran[line] = true
	cmd := exec.CommandContext(r.T.Context(), "sh", "-c", r.fill(line))
	cmd.Dir = r.work
	cmd.Env = append(harness.CleanEnvironment(), "PATH="+filepath.Dir(harness.Binary())+":"+os.Getenv("PATH"), "SLUICE_ADMIN__LISTEN="+r.admin())
	cmd.Env = append(cmd.Env, r.env...)
	text, err := cmd.CombinedOutput()
	var exit *exec.ExitError
	if err != nil && !errors.As(err, &exit) {
		r.T.Fatalf("%s: %v", line, err)
	}
	return string(text), cmd.ProcessState.ExitCode()
}

// do runs a line, which has to end with a code and to print something. It returns what it printed.
func (r *runbook) do(line string, code int, want string) string {
	r.T.Helper()
	out, got := r.try(line)
	if got != code || !regexp.MustCompile(want).MatchString(out) {
		r.T.Fatalf("%s\nended with %d, want %d, and %q in:\n%s", line, got, code, want, out)
	}
	return out
}

// until runs a line again and again until it does as do wants.
func (r *runbook) until(line string, code int, want string) {
	r.T.Helper()
	harness.Eventually(r.T, 3*harness.ReadyWithin, line, func() error {
		out, got := r.try(line)
		if got != code || !regexp.MustCompile(want).MatchString(out) {
			return fmt.Errorf("ended with %d, want %d, and %q in:\n%s", got, code, want, out)
		}
		return nil
	})
}

const (
	lookMetrics   = "curl -s http://127.0.0.1:7102/metrics | grep "
	lookMetric    = lookMetrics + "^METRIC"
	lookReadiness = "curl -s 'http://127.0.0.1:7102/readyz?verbose'"
	lookErrors    = `curl -s http://127.0.0.1:7102/metrics | grep -E '^sluice_http_requests_total.*status="50[03]"'` // for when there are some
	lookStatus    = "sluice cluster status"
	moveDataAside = `mv "$(realpath /var/lib/sluice)" "/var/lib/sluice.$(date +%s)"`
)

// looks runs what only looks at a sound node. Each metric that the runbook or an alert names must have a sample.
func (r *runbook) looks() {
	r.T.Helper()
	r.do(lookReadiness, 0, `(?m)^\[\+\] leader: ok`)
	r.do("sluice debug", 0, `sluice-debug-\w+\.zip: .* nodes`)
	r.do("sluice webhook list", 0, `DROPPED +STATE`)
	for _, line := range r.page {
		if strings.HasPrefix(line, lookMetrics) && line != lookErrors && line != lookMetric {
			r.do(line, 0, "^sluice_")
		}
	}
	text := slices.Concat(harness.ReadFile(r.T, alerts), harness.ReadFile(r.T, filepath.Join(harness.Repository, "docs", "operate", "runbook.md")))
	names := regexp.MustCompile(`\b(?:sluice|process)_[a-z0-9_]+`).FindAllString(string(text), -1)
	slices.Sort(names)
	names = slices.Compact(names)
	for _, name := range names {
		r.values["METRIC"] = name
		if out, _ := r.try(lookMetric); !strings.HasPrefix(out, name) {
			r.T.Errorf("no sample of %s: %s", name, out)
		}
	}
	if len(names) < 80 {
		r.T.Errorf("%d looks at metrics", len(names))
	}
}

// write puts a file beside the commands.
func (r *runbook) write(name, text string) {
	r.T.Helper()
	if err := os.WriteFile(filepath.Join(r.work, name), []byte(text), 0o600); err != nil {
		r.T.Fatal(err)
	}
}

// first is what a pattern's group matches.
func (r *runbook) first(pattern, text string) string {
	r.T.Helper()
	m := regexp.MustCompile(pattern).FindStringSubmatch(text)
	if m == nil {
		r.T.Fatalf("no %s in %s", pattern, text)
	}
	return m[1]
}

// leader returns the node that leads.
func (r *runbook) leader() int {
	r.T.Helper()
	node, err := strconv.Atoi(r.first(`(?m)^node(\d+) leads`, r.do(lookStatus, 0, "")))
	if err != nil {
		r.T.Fatal(err)
	}
	return node
}

// newKey creates a key as the operator does, in the organization default.
func (r *runbook) newKey(flags ...string) harness.APIKey {
	r.T.Helper()
	out := r.Operate(r.T, 1, append([]string{"key", "create", harness.Unique("key"), "--output", "json"}, flags...)...)
	return harness.APIKey{ID: r.first(`"id": ?"(key_\w+)"`, out), Secret: r.first(`"key": ?"([^"]+)"`, out)}
}

// newUser creates an account as the operator does, and lets its owner choose a password.
func (r *runbook) newUser() harness.Account {
	r.T.Helper()
	a := harness.Account{Username: harness.Unique("user"), Password: harness.Unique("a fine long password ")}
	oneTime, _, _ := strings.Cut(r.Operate(r.T, 1, "user", "create", a.Username, a.Username+"@example.com"), "\n")
	body := map[string]any{"username": a.Username, "password": oneTime, "new_password": a.Password}
	harness.Must(r.T, r.URLs[0], harness.Request{Method: "POST", Path: "/api/v1/auth/login", Body: body}, http.StatusOK)
	return a
}

// explainRefusal lets a new key reach its limit, and asks why it is refused.
func (r *runbook) explainRefusal() harness.Request {
	r.T.Helper()
	key := r.newKey("--limit", "3")
	call := harness.Request{Path: "/orders", Key: key.Secret}
	for range 12 {
		if _, err := harness.Send(r.URLs[0], call); err != nil {
			r.T.Fatal(err)
		}
	}
	r.values["SUBJECT"] = key.ID
	r.do("sluice limits explain SUBJECT", 0, "last refused")
	r.do("sluice why SUBJECT", 0, "REFUSED AT")
	return call
}

// TestRunbook_Long runs every command of docs/operate/runbook.md: on a sound cluster, and on one to which happens what the page is about.
// The checklist has its own test.
func TestRunbook_Long(t *testing.T) {
	longtest.Skip(t)
	for _, program := range []string{"curl", "openssl"} {
		harness.NeedProgram(t, program)
	}
	t.Parallel()
	// Only a node with a certificate and an issuer has the metrics of all alerts.
	certificates, issuer := t.TempDir(), issuertest.Start(t, issuertest.Auth0)
	harness.SelfSigned(t, certificates)
	r := startRunbook(t, "SLUICE_GRPC__LISTEN=127.0.0.1:0",
		fmt.Sprintf(`SLUICE_AUTH__ISSUERS=[{ issuer = %q, audience = %q }]`, issuer.Name, issuertest.Audience),
		"SLUICE_GRPC__TLS_CERT="+filepath.Join(certificates, "tls.crt"), "SLUICE_GRPC__TLS_KEY="+filepath.Join(certificates, "tls.key"))
	for _, part := range []struct {
		name string
		run  func()
	}{
		{"sound", r.sound},
		{"leaked keys", r.leakedKeys},
		{"leaked password", r.leakedPassword},
		{"backups", r.backups},
		{"contents", r.contents},
		{"nodes", r.nodes},
	} {
		begun := time.Now()
		part.run()
		// No cure may leave a node that cannot start again.
		r.until(lookStatus, 0, "3 of 3 voters answer")
		r.Restart(1, 2, 3)
		r.until(lookStatus, 0, "3 of 3 voters answer")
		t.Logf("%s: %d commands so far, %v", part.name, len(r.ran), time.Since(begun).Round(time.Millisecond))
	}
	r.majority()

	_, checklist := runbookParts(t)
	r.wantRun(slices.DeleteFunc(slices.Clone(r.page), func(line string) bool { return slices.Contains(checklist, line) }))
}

// wantRun checks that each line has been run, unless no test can run it.
func (r *runbook) wantRun(lines []string) {
	t := r.T
	for _, line := range lines {
		program, _, _ := strings.Cut(line, " ")
		if notRunnable[program] == "" {
			if !r.ran[line] {
				t.Errorf("the test does not run: %s", line)
			}
			continue
		}
		if r.ran[line] || regexp.MustCompile(`[|;&(]\s*(sluice|curl)\b`).MatchString(line) {
			t.Errorf("%s cannot be run, and the line has to be: %s", program, line)
		}
	}
}

// TestRunbook_NotRun holds what TestRunbook_Long leaves out against the page: no program is excused that is not there, and what an alert looks
// for in a log is a text that a node may write.
func TestRunbook_NotRun(t *testing.T) {
	t.Parallel()
	var sources strings.Builder
	for _, dir := range []string{"node", "authapi", "limiter", "raftfsm", "cmd"} {
		err := filepath.WalkDir(filepath.Join(harness.Repository, dir), func(path string, d fs.DirEntry, err error) error {
			if err != nil || d.IsDir() || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
				return err
			}
			text, err := os.ReadFile(path)
			sources.Write(text)
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	page := runbookCommands(t)
	text, err := os.ReadFile(filepath.Join(harness.Repository, "docs", "operate", "runbook.md"))
	if err != nil {
		t.Fatal(err)
	}
	// What the text between the blocks calls by name is a command of the blocks.
	for _, m := range regexp.MustCompile("`(sluice(?: [a-z][a-z-]*)+)").FindAllStringSubmatch(string(text), -1) {
		if !slices.ContainsFunc(page, func(line string) bool { return strings.Contains(line, m[1]) }) {
			t.Errorf("no block has a command as %q", m[1])
		}
	}
	used, searched := make(map[string]string), 0
	for _, line := range page {
		program, _, _ := strings.Cut(line, " ")
		used[program] = line
	}
	for _, m := range regexp.MustCompile(`the log for '([^']+)'`).FindAllSubmatch(harness.ReadFile(t, alerts), -1) {
		searched++
		if !strings.Contains(sources.String(), string(m[1])) {
			t.Errorf("no node writes what an alert looks for: %s", m[1])
		}
	}
	for _, program := range slices.Sorted(maps.Keys(notRunnable)) {
		if used[program] == "" || notRunnable[program] == "" {
			t.Errorf("%s is excused, and not in the runbook or without a reason", program)
		}
	}
	if searched < 10 {
		t.Errorf("%d looks into the log", searched)
	}
}

// sound runs what looks at a sound cluster, or works without one.
func (r *runbook) sound() {
	a, key := r.newUser(), r.newKey()
	for _, url := range r.URLs {
		harness.Must(r.T, url, harness.Request{Path: "/orders", Key: key.Secret}, http.StatusOK)
		for password, status := range map[string]int{a.Password: http.StatusOK, "not the one": http.StatusUnauthorized} {
			harness.Must(r.T, url, harness.Request{Method: "POST", Path: "/api/v1/auth/login", Body: map[string]any{"username": a.Username, "password": password}}, status)
		}
	}
	r.until(lookStatus, 0, "3 of 3 voters answer, 1 more may fail")
	r.on(r.leader()).looks()
	r.do("curl -s http://127.0.0.1:7102/readyz", 0, "\nready\n$")
	r.do("sluice config check --config /etc/sluice/node.toml", 0, ": ok")
	r.do(`sluice config show --config /etc/sluice/node.toml | grep -E '^\[|tls_'`, 0, `(?s)\[http\].*tls_cert.*\[admin\].*tls_cert`)
	r.do("sluice config show --config /etc/sluice/node.toml | grep -E 'trusted_proxies|max_connections'", 0, `(?s)trusted_proxies = \[\].*max_connections_per_address`)
	r.do("sluice config show --config /etc/sluice/node.toml | grep -E 'drain_(delay|timeout)'", 0, "(?s)drain_delay.*drain_timeout")
	r.do("df -h /var/lib/sluice", 0, "%")
	r.do("df -i /var/lib/sluice", 0, "%")
	r.do("du -xhD --max-depth=2 /var/lib/sluice", 0, "raft")
	r.do("mkdir -m 700 successor && sluice cert new ca --cluster NAME --out successor", 0, "peer-ca.key")
	r.move(filepath.Join(r.work, "successor"), filepath.Join(r.work, "authority"))

	refused := r.explainRefusal()
	r.do("sluice limits reset SUBJECT", 0, "reset: api_key")
	harness.Must(r.T, r.URLs[0], refused, http.StatusOK)
	r.write("settings.toml", "[limits.api_key]\nlimit = 200\n")
	r.do("sluice settings diff settings.toml", 0, "100 → 200")
	r.do("sluice settings apply settings.toml --yes", 0, "version 1 is in force")
	r.do("sluice settings history", 0, `(?m)^1 `)
	r.values["VERSION"] = "0"
	r.do("sluice settings rollback VERSION --yes", 0, "version 2 is in force")
	r.do("sluice cluster transfer-leader", 0, "leads")
}

// leakedKeys revokes one key, and then all. Then it undoes the latter.
func (r *runbook) leakedKeys() {
	const tryKey = `curl -s -o /dev/null -w '%{http_code}\n' -H "X-API-Key: $(cat leaked)" http://127.0.0.1:8080/api/v1/auth/me`
	key, other := r.newKey(), r.newKey()
	r.write("leaked", key.Secret+"\n")
	r.do(tryKey, 0, "^200\n$")
	out := r.do("sluice key show - <leaked", 0, "(?s)^id +"+key.ID+".*made [^\n]* by operator")
	r.values["KEYID"], r.values["ORGID"] = key.ID, r.first(`organization +(org_\w+)`, out)
	r.values["CUSTOMER"] = r.values["ORGID"]
	r.do("sluice limits free CUSTOMER", 0, "(?s)^customer "+r.values["ORGID"]+".*start again")
	r.do("sluice key revoke KEYID --note 'found in a public repository'", 0, "revoked")
	r.do("sluice audit --actor KEYID", 0, "")
	r.do(tryKey, 0, "^401\n$")

	r.write("leaked", other.Secret+"\n")
	r.do(tryKey, 0, "^200\n$")
	r.do("sluice key revoke --organization ORGID", 0, "3 keys revoked")
	r.do(tryKey, 0, "^401\n$")
	r.do("sluice key reinstate --organization ORGID --since TIME", 0, key.ID+" stays revoked.*\n.*3 keys reinstated")
	r.do(tryKey, 0, "^200\n$")
}

// leakedPassword ends a user's session, and resets the password.
func (r *runbook) leakedPassword() {
	r.values["USER"] = r.newUser().Username
	r.values["USERID"] = r.first(`^(usr_\w+)`, r.do("sluice user show USER", 0, r.values["USER"]))
	r.do("sluice audit --actor USERID --since TIME", 0, "session.created")
	r.values["SESSIONID"] = r.first(`^(ses_\w+) `, r.do("sluice session list USER", 0, "^ses_"))
	r.do("sluice session end SESSIONID", 0, "has ended")
	r.do("sluice user set-password USER", 0, "")
	r.do("sluice audit --event session.failed --limit 50", 0, "failure session.failed")
	r.do("sluice audit --since TIME --limit 1000 | grep operator:", 0, "api_key.revoked")
}

// backups runs what makes and restores them, the latter into a new cluster and into this one.
func (r *runbook) backups() {
	r.do("sluice backup by-hand.backup", 0, "not encrypted")
	r.move(filepath.Join(r.work, "by-hand.backup"), filepath.Join(r.work, "nightly.backup"))
	hash := r.first(`content hash (\w+)`, r.do("sluice backup verify nightly.backup", 0, "content hash"))
	r.newKey() // after the backup
	r.do("sluice backup before-restore.backup", 0, "not encrypted")

	restore := "sluice restore nightly.backup"
	r.do(restore, 1, "has users.*undoes every change since the backup.*--yes-replace clu_")
	fresh := *r
	fresh.Cluster = harness.NewInitCluster(r.T)
	fresh.machine = fresh.InitFolders(r.T, 1)[0]
	harness.WriteExample(r.T, filepath.Join(fresh.machine, "key.secret"), string(harness.ReadFile(r.T, filepath.Join(r.machine, "key.secret"))))
	fresh.StartFolder(r.T, fresh.machine)
	fresh.WaitReadyz(r.T, 1, 3*harness.ReadyWithin)
	fresh.do(restore, 0, "now has what this backup holds")
	fresh.do("sluice cluster contents", 0, "content hash "+hash)
	fresh.do(lookStatus, 0, "")
	fresh.End(syscall.SIGTERM, 1)

	r.values["CLUSTER"] = r.first(`\((clu_\w+)\)`, r.do(lookStatus, 0, ""))
	r.do("sluice restore nightly.backup --force --yes-replace CLUSTER --revoke-sessions", 0, "now has what this backup holds")
	if got := r.first(`content hash (\w+)`, r.do("sluice cluster contents", 0, "")); got == hash {
		r.T.Error("the content hash is the backup's though sessions were ended")
	}
	// The events of both backups, of which the second came after the restored one.
	r.do("sluice audit --since TIME --result success --limit 100000", 0, "(?s)cluster.backed_up.*api_key.created.*cluster.backed_up")
}

// addSetting adds a line to a section of every node's file.
func (r *runbook) addSetting(section, line string) {
	r.T.Helper()
	for node := 1; node <= 3; node++ {
		text := string(harness.ReadFile(r.T, r.ConfigFile(node)))
		beginning := r.first(`(\[`+section+`\]\n.*\n)`, text) // nodeSetting expects the first line to stay first
		harness.WriteExample(r.T, r.ConfigFile(node), strings.Replace(text, beginning, beginning+line+"\n", 1))
	}
}

func (r *runbook) move(from, to string) {
	r.T.Helper()
	if err := os.Rename(from, to); err != nil {
		r.T.Fatal(err)
	}
}

// If the new node joins before the dead one is removed, the next failure costs only a third of a rate.
func TestRunbook_ReplacementKeepsSharesEven_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	for remover, cleanup := range map[string]string{"operator": "0s", "leader": "72h"} {
		t.Run(remover, func(t *testing.T) {
			t.Parallel()
			r := runbookAt(t, harness.StartInitCluster(t, 3,
				"SLUICE_LIMITS__API_KEY__WINDOW=1h", "SLUICE_RESTORE_SHARES_AFTER=10m", "SLUICE_MEMBERSHIP__DEAD_SERVER_CLEANUP="+cleanup))
			r.until(lookStatus, 0, "3 of 3 voters answer")
			r.End(syscall.SIGKILL, 3)
			r.until(lookStatus, 1, "after a new node has joined")
			r.values["NODE"] = r.first(`(nod_\w+) +node3`, r.do(lookStatus, 1, ""))
			if remover == "leader" {
				r.awaitMinuteLimits() // the node has then been dead for so long that its removal is due
			}
			r.do("sluice cluster add", 0, `join = \[`)
			r.on(3).do(moveDataAside, 0, "^$")
			r.Start(3)
			if remover == "operator" {
				r.do("sluice cluster remove NODE", 0, `limits.api_key is lost until the cluster restores it, within about 600 s`)
			}
			r.restoreShares()
			if status := r.do(lookStatus, 0, "3 of 3 voters answer"); strings.Contains(status, " holds ") {
				t.Errorf("got a warning about uneven shares, want none:\n%s", status)
			}
		})
	}
}

// awaitMinuteLimits waits until the others have taken over a dead node's shares of all limits but limits.api_key.
func (r *runbook) awaitMinuteLimits() {
	harness.Eventually(r.T, 15*time.Second+2*time.Minute, "the limits per minute are whole", func() error {
		const want = "% of limits.api_key is unreachable"
		if status, _ := r.try(lookStatus); !strings.Contains(status, want) {
			return fmt.Errorf("got %s, want %q", status, want)
		}
		return nil
	})
}

// nodes lets one die and come back. It then dies again, and is removed before another machine is ready.
func (r *runbook) nodes() {
	r.End(syscall.SIGKILL, 3)
	r.until(lookStatus, 1, `(?s)2 of 3 voters answer, 0 more may fail.*! nod_\w+ \(node3\): does not answer.*> node3`)
	// A limit is explained though the node that was asked for its share is dead.
	r.explainRefusal()
	r.StartNode(r.T, 3)
	r.until(lookStatus, 0, "3 of 3 voters answer")

	r.End(syscall.SIGKILL, 3)
	r.values["NODE"] = "node3"
	r.do("sluice cluster remove NODE", 0, "(?s)is removed.*is lost until.*sluice limits restore")
	r.do("sluice cluster add", 0, `join = \[`)
	r.restoreShares()
	r.on(3).do(moveDataAside, 0, "^$")
	r.Start(3)
}

// restoreShares follows the status's advice after shares were lost.
func (r *runbook) restoreShares() {
	r.until(lookStatus, 1, "(?s)! [^\n]* is lost until .*> [^\n]*sluice limits restore")
	r.until("sluice limits restore", 0, "(?s)above the limit.*Nothing was changed")
	r.do("sluice limits restore --yes", 0, "are restored")
	r.until(lookStatus, 0, "voters answer")
}

// majority loses it, makes a cluster of the node that is left, and adds the other machines again.
func (r *runbook) majority() {
	call := harness.Request{Path: "/orders", Key: r.newKey().Secret}
	r.End(syscall.SIGKILL, 2, 3)
	r.until(lookStatus, 1, "nobody leads; 1 of 3 voters answer, 0 more may fail")
	harness.Must(r.T, r.URLs[0], harness.Request{Method: "GET", Path: "/readyz"}, http.StatusServiceUnavailable)
	r.do(lookErrors, 0, `status="503"`)
	r.do(lookReadiness, 0, `(?m)^\[-\] leader: `)
	r.do("sluice backup --stale stale.backup", 0, "not encrypted")
	recovery := "sluice cluster recover --config /etc/sluice/node.toml"
	r.Signal(syscall.SIGTERM, 1)
	r.Ended(1)
	r.do("mkdir -m 700 renewed && sluice cert new node --config /etc/sluice/node.toml --ca authority --out renewed", 0, "peer.tls_cert of nod_")
	r.values["CERT"] = filepath.Join("renewed", "peer.crt")
	r.do("openssl x509 -in CERT -noout -enddate -subject -issuer", 0, "notAfter=")
	r.do(recovery, 0, `(?s)its log ends with entry.*limits.anonymous.* is lost until.*sluice limits restore.*Nothing was changed`)
	r.do("sluice cluster recover --yes --config /etc/sluice/node.toml", 0, "It is the cluster clu_\\w+_r1_")
	r.StartNode(r.T, 1)
	r.restoreShares()
	r.Restart(1)
	r.until(lookStatus, 0, "1 of 1 voters answer")
	r.do("sluice backup recovered.backup", 0, "not encrypted")
	r.do("sluice cluster add", 0, `join = \["`+regexp.QuoteMeta(harness.NodeSetting(r.T, r.Cluster, 1, "peer"))+`"\]`)
	r.on(2).do(moveDataAside, 0, "^$")
	r.on(3).do(moveDataAside, 0, "^$")
	r.Start(2, 3)
	r.Voters(1, 3)
	for _, url := range r.URLs {
		harness.Must(r.T, url, call, http.StatusOK)
	}
}

// contents lets node2 differ, and cures it.
func (r *runbook) contents() {
	key := r.newKey()
	r.Run(2, "key", "revoke", key.ID)
	revoked := harness.Request{Path: "/orders", Key: key.Secret}
	r.End(syscall.SIGTERM, 2)
	fsmtest.ForgetRevocation(r.T, filepath.Join(r.folder(2), "data"), key.ID)
	r.StartNode(r.T, 2)
	r.until(lookStatus, 1, harness.NamesNode2)
	harness.Must(r.T, r.URLs[1], revoked, http.StatusServiceUnavailable)

	r.values["NODE"] = "node2"
	r.on(2).do("sluice export differs.jsonl", 0, "")
	r.on(2).do("sluice cluster remove NODE", 0, "")
	r.Ended(2)
	r.on(2).do(moveDataAside, 0, "^$")
	if kept, err := filepath.Glob(filepath.Join(r.folder(2), "data.*", "state", "CURRENT")); err != nil || len(kept) != 1 {
		r.T.Errorf("want the old state beside the data directory, got %q, %v", kept, err)
	}
	r.Start(2)
	harness.Must(r.T, r.URLs[1], revoked, http.StatusUnauthorized)
}
