package cli_test

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pquerna/otp/totp"

	"sluice/cmd/sluice/internal/cli"
	"sluice/cmd/sluice/internal/clitest"
	"sluice/cmd/sluice/internal/shell"
	"sluice/limiter/base/longtest"
	"sluice/node/config"
	"sluice/node/nodetest"
)

// operatorAt runs an operator's commands at a node.
type operatorAt struct {
	t *testing.T
	m *nodetest.Member
}

// run returns what a command line prints on standard output.
func (o operatorAt) run(wantCode int, stdin, line string) string {
	o.t.Helper()
	var stdout, stderr strings.Builder
	env := shell.Env{Variables: []string{"SLUICE_ADMIN=http://" + o.m.Node.AdminAddr().String()}, Stdin: strings.NewReader(stdin), Stdout: &stdout, Stderr: &stderr}
	if code := cli.Run(o.t.Context(), strings.Fields(line), env); code != wantCode {
		o.t.Fatalf("%s: exit code %d, want %d\n%s%s", line, code, wantCode, &stdout, &stderr)
	}
	return stdout.String()
}

func (o operatorAt) must(line string) string {
	o.t.Helper()
	return o.run(cli.ExitDone, "", line)
}

// wantKeys waits until the node answers each secret with a status.
func (o operatorAt) wantKeys(want int, secrets ...string) {
	o.t.Helper()
	for i, secret := range secrets {
		nodetest.WaitFor(o.t, fmt.Sprintf("key %d to get %d", i, want), func() error {
			if status, _, body := nodetest.Send(o.t, "GET", nodetest.PublicURL(o.m)+"/api/v1/auth/verify?anonymous=deny", secret, nil); status != want {
				return fmt.Errorf("%d %s", status, body)
			}
			return nil
		})
	}
}

func (o operatorAt) waitErased() {
	o.t.Helper()
	nodetest.WaitFor(o.t, "the erasure", func() error {
		if erasing, err := o.m.Node.State().Erasing(); erasing || err != nil {
			return fmt.Errorf("not done: %v", err)
		}
		return nil
	})
}

// An organization, an owner and a user are deleted by mistake, one after another, and each returns from the same encrypted backup.
func TestBackupExport_UndoesDeletionsAtACluster_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	const password = "a fine long password"
	c := nodetest.Start(t, 3, nodetest.WithConfig(func(i int, cfg *config.Config) {
		nodetest.Generous(i, cfg)
		// No key of this test spends credits.
		credits := config.PolicyConfig{Name: "credits", By: []string{"owner"}, Environments: []string{"test"}, RuleConfig: config.RuleConfig{Algorithm: "balance"}}
		cfg.Limits.Policies = append(cfg.Limits.Policies, credits)
	}))
	m := c.Members[0]
	o, api := operatorAt{t, m}, nodetest.PublicURL(m)+"/api/v1"
	ada := nodetest.SignUp(t, m, "ada")
	var factor struct {
		Secret, Ticket string
		RecoveryCodes  []string `json:"recovery_codes"`
	}
	code := func(ahead time.Duration) string {
		code, err := totp.GenerateCode(factor.Secret, time.Now().Add(ahead))
		if err != nil {
			t.Fatal(err)
		}
		return code
	}
	nodetest.Exchange(t, "POST", api+"/auth/me/totp", ada.Token, map[string]string{"password": password}, &factor, 200)
	nodetest.Exchange(t, "PUT", api+"/auth/me/totp", ada.Token, map[string]string{"ticket": factor.Ticket, "code": code(0)}, &factor, 200)
	shop := regexp.MustCompile(`org_\w+`).FindString(o.must("org create Shop"))
	signIn := func(code string, want int) {
		t.Helper()
		body := map[string]string{"username": "ada", "password": password, "code": code, "organization_id": shop}
		nodetest.Exchange(t, "POST", api+"/auth/login", "", body, new(struct{}), want)
	}
	o.must("member add Shop ada --role owner")
	o.must("org set-plan " + ada.Org + " gold")
	o.must("org set-plan Shop gold")
	create := func(arguments string) string { return strings.Fields(o.must("key create " + arguments))[0] }
	backend, customer := create("backend --organization Shop --metadata a=1"), create("web --organization Shop --owner acme")
	revoked, personal := create("old --organization Shop"), create("own --organization ada")
	balance := regexp.MustCompile(`bal_\w+`).FindString(o.must("balance create Shop credits --owner acme"))
	o.must("balance grant " + balance + " 500 --reference paid")
	key, file := keyFile(t), filepath.Join(t.TempDir(), "night.backup")
	o.must("backup " + file + " --key-file " + key)

	o.must("key revoke " + revoked)
	newer := create("newer")
	everything := func() string {
		lines := slices.Collect(strings.Lines(o.must("export")))
		// The erasure has taken the name of the revoked key.
		lines = slices.DeleteFunc(lines, func(line string) bool { return strings.Contains(line, `"revoked_at":"`) })
		return strings.Join(lines, "") + o.must("balance list Shop")
	}
	before := everything()
	undo := func(what string, wantCode int, want string) {
		t.Helper()
		o.waitErased()
		lines := o.must("backup export " + file + " --key-file " + key + " " + what)
		o.run(cli.ExitUsage, lines, "import - --dry-run")
		if report := o.run(wantCode, lines, "import -"); !regexp.MustCompile(want).MatchString(report) {
			t.Errorf("%s: the import says\n%swant %s", what, report, want)
		}
		for _, member := range c.Members {
			operatorAt{t, member}.wantKeys(200, backend, customer, personal, newer)
			operatorAt{t, member}.wantKeys(401, revoked)
		}
		if after := everything(); after != before {
			t.Errorf("%s: the cluster has\n%s\nwant\n%s", what, after, before)
		}
	}
	const staysDead = `^line \d: conflict: key_\w+: was revoked after the backup, and stays revoked\n`

	o.must("org delete Shop --yes")
	o.wantKeys(401, backend, customer)
	undo("--organization Shop", cli.ExitFailed, staysDead+`6 lines: 0 users and 2 keys added, 1 exist, 1 not taken.*\n2 organizations and memberships`)
	signIn(factor.RecoveryCodes[0], 200)

	o.must("owner delete Shop acme")
	o.wantKeys(401, customer)
	undo("--owner acme", cli.ExitDone, `^1 lines: 0 users and 1 keys added`)

	o.must("user delete ada --yes")
	o.wantKeys(401, backend, personal)
	undo("--user ada", cli.ExitFailed, staysDead+`7 lines: 1 users and 3 keys added`)
	signIn("", 403)
	signIn(factor.RecoveryCodes[0], 401)
	signIn(code(30*time.Second), 200)
	if events := o.must("audit --event user.imported"); !strings.Contains(events, ada.ID) {
		t.Errorf("the audit log has %q, want the user's return", events)
	}
}

func TestBackupExport_OldBackupAndMistakes(t *testing.T) {
	t.Parallel()
	dir, key := t.TempDir(), keyFile(t)
	old, encrypted, damaged := filepath.Join(dir, "old"), filepath.Join(dir, "encrypted"), filepath.Join(dir, "damaged")
	data := goldenBackup(t, nil) // of level 1, from 2023
	broken := bytes.Clone(data)
	broken[len(broken)-1] ^= 1
	nodetest.WriteFiles(t, map[string][]byte{old: data, encrypted: goldenBackup(t, nil, key), damaged: broken})
	for _, test := range []struct {
		args   []string
		code   int
		stderr string
	}{
		{[]string{old, "--user", "ada"}, cli.ExitDone, "older than 30 days"},
		{[]string{old}, cli.ExitUsage, "name what to print"},
		{[]string{old, "--organization", "ada", "--owner", ""}, cli.ExitUsage, "--owner"},
		{[]string{old, "--user", "ada", "--owner", "acme"}, cli.ExitUsage, "--user cannot be combined"},
		{[]string{old, "--user", "eve"}, cli.ExitFailed, `no user has the id, name or address "eve"`},
		{[]string{encrypted, "--user", "ada"}, cli.ExitFailed, "its key is needed"},
		{[]string{damaged, "--user", "ada"}, cli.ExitFailed, "damaged backup"},
	} {
		stdout, stderr, code := clitest.Run(t, nil, append([]string{"backup", "export"}, test.args...)...)
		if code != test.code || !strings.Contains(stderr, test.stderr) || strings.HasPrefix(stdout, `{"type":"user"`) != (code == cli.ExitDone) {
			t.Errorf("%v: exit code %d, want %d and %q:\n%s%s", test.args, code, test.code, test.stderr, stdout, stderr)
		}
	}
}

func TestBackupExport_PrintsNothingOnATerminal(t *testing.T) {
	t.Parallel()
	terminal, err := os.OpenFile("/dev/ptmx", os.O_RDWR, 0)
	if err != nil {
		t.Skip("no terminal:", err)
	}
	defer terminal.Close()
	if !shell.IsTerminal(terminal) {
		t.Skip("this system does not take a pseudo-terminal's master for a terminal")
	}
	var stderr strings.Builder
	env := shell.Env{Stdin: bytes.NewReader(goldenBackup(t, nil)), Stdout: terminal, Stderr: &stderr}
	if code := cli.Run(t.Context(), strings.Fields("backup export - --user ada"), env); code != cli.ExitUsage || !strings.Contains(stderr.String(), "terminal") {
		t.Errorf("exit code %d and %q, want a refusal", code, &stderr)
	}
}
