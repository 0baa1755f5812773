package cli_test

import (
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"sluice/cmd/sluice/internal/cli"
	"sluice/cmd/sluice/internal/shell"
	"sluice/node/config"
	"sluice/node/nodetest"
)

// Two users and an operator do by command what the console offers, at a real node. Each step builds on those before it.
func TestCommands_AtANode(t *testing.T) {
	t.Parallel()
	m := nodetest.Start(t, 1, nodetest.WithConfig(func(i int, cfg *config.Config) {
		nodetest.Generous(i, cfg)
		cfg.Auth.Invitations = new(true)
	})).Members[0]
	nodetest.SignUp(t, m, "ada")
	nodetest.SignUp(t, m, "bob")
	nowhere := "SLUICE_ADMIN__LISTEN=unix:" + filepath.Join(t.TempDir(), "none")
	ada, bob := []string{"HOME=" + t.TempDir(), nowhere}, []string{"HOME=" + t.TempDir(), nowhere}
	operator := []string{"SLUICE_ADMIN=http://" + m.Node.AdminAddr().String()}
	both := slices.Concat(ada, operator)
	login := "login " + nodetest.PublicURL(m) + " --username "
	runCommandSteps(t, []commandStep{
		{ada, login + "ada", 0, "signed in"},
		{bob, login + "bob", 0, "signed in"},
		{ada, "org create Old", 0, "^org_.*: Old"},
		{ada, "org rename Old Team", 0, ": Team"},
		{ada, "org list", 0, "(?s): Team.*using the public API"},
		{ada, "org show Team --output json", 0, `"role": "owner"`},
		{operator, "org show team", 1, `did you mean "Team"`},
		{operator, "invitation accept Team", 2, "sluice login"},
		{operator, "org set-seller Team", 0, "seller yes"},

		{ada, "member add Team bob", 0, "bob: invited as member"},
		{ada, "invitation list Team", 0, "invites bob"},
		{ada, "invitation withdraw Team bob", 0, "withdrawn"},
		{ada, "member add Team bob", 0, "invited"},
		{bob, "invitation decline Team", 0, "declined"},
		{bob, "invitation accept Team", 1, "0 organizations"},
		{ada, "member add Team bob --role viewer", 0, "invited"},
		{bob, "invitation list", 0, "as viewer .*: Team"},
		{bob, "invitation accept Team", 0, "bob: viewer"},
		{ada, "member set-role Team bob admin", 0, "bob: admin"},
		{operator, "member list Team", 0, "bob: admin"},

		{ada, "key create ci --scope events:read --organization Team --owner acme --metadata a=1 --expires 2d", 0, "^sk_"},
		{operator, "why LAST", 0, `(?s)^api_key key_.*policy api_key: 0 of \d+ used.*no node remembers`},
		{ada, "key list --owner acme", 0, "no keys found in the organization org_"},
		{ada, login + "ada --organization Team", 0, "signed in"},
		{ada, "key update ci --name web --metadata b=2 --limit 5 --window hour --clear expires", 0, `(?s)name +web.*acme.*limit 5 .*expires +-.*a=1.*b=2`},
		{ada, "key update web --clear limit,metadata,network", 0, `last from +-\n$`},
		{ada, "key update web --owner x --clear owner", 2, "another flag"},
		{ada, "key update web", 2, "nothing to change"},
		{both, "key set-limit web --limit 7 --window 1d", 0, "limit 7 "},
		{ada, "key stats", 0, `COMPLETE\n1 +1 +0`},
		{operator, "key usage --organization Team --csv", 0, "^day,"},
		{ada, "why acme", 0, "^owner "},
		{ada, "owner set Team acme --name Acme", 0, `acme \(Acme\)`},
		{ada, "owner list Team", 0, "Acme"},
		{ada, "owner show Team acme", 0, "Acme"},
		{ada, "key revoke web", 0, "revoked"},
		{ada, "owner delete Team acme", 0, "deleted"},
		{ada, "audit --organization Team --since 2020-01-01", 0, "api_key.revoked"},
		{operator, "cluster figures", 0, "SERIES"},

		{ada, "org transfer Team bob", 0, "Team"},
		{bob, "member remove Team ada", 0, "removed"},
		{bob, "org create Team", 0, "Team"},
		{operator, "org set-plan Team --none", 2, "several organizations"},
		{bob, "org create Spare", 0, "Spare"},
		{bob, "org delete Spare", 2, "add --yes"},
		{bob, "org delete Spare --yes", 0, "deleted"},
		{bob, "session list", 0, "^ses_"},
		{bob, "session end LAST", 0, "has ended"},
		{operator, "user set-password bob", 0, "sessions have ended"},
		{bob, "key list", 1, "run `sluice login` or `sluice logout`"},
	})
}

// commandStep is a command line with its exit code, and a regular expression for its output.
type commandStep struct {
	who  []string // the variables
	line string   // LAST stands for the first word of the previous output
	code int
	want string
}

func runCommandSteps(t *testing.T, steps []commandStep) {
	t.Helper()
	last := ""
	for _, step := range steps {
		var stdout, stderr strings.Builder
		env := shell.Env{Variables: step.who, Stdin: strings.NewReader("a fine long password"), Stdout: &stdout, Stderr: &stderr}
		code := cli.Run(t.Context(), strings.Fields(strings.ReplaceAll(step.line, "LAST", last)), env)
		out := stdout.String() + stderr.String()
		if code != step.code || !regexp.MustCompile(step.want).MatchString(out) {
			t.Errorf("%s: code %d, want %d and %s in\n%s", step.line, code, step.code, step.want, out)
		}
		last = regexp.MustCompile(`\S*`).FindString(out)
	}
}
