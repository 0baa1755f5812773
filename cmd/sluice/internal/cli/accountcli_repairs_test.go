package cli_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"sluice/cmd/sluice/internal/clitest"
	"sluice/node/config"
	"sluice/node/nodetest"
)

// An operator uses the members' commands at a real node. Each step builds on those before it.
func TestCommands_OperatorRepairs(t *testing.T) {
	t.Parallel()
	m := nodetest.Start(t, 1, nodetest.WithConfig(func(i int, cfg *config.Config) {
		nodetest.Generous(i, cfg)
		cfg.Auth.Invitations = new(true)
		cfg.Auth.MaxAccountBytes = 1 << 20
	})).Members[0]
	nodetest.SignUp(t, m, "ada")
	thief := nodetest.SignUp(t, m, "eve")
	eve, operator := []string{"HOME=" + t.TempDir()}, []string{"SLUICE_ADMIN=http://" + m.Node.AdminAddr().String()}
	runCommandSteps(t, []commandStep{
		{operator, "key create first", 0, "^sk_"},
		{operator, "key update first --name second --owner acme --note typo", 0, `(?s)name +second.*acme`},
		{operator, "key update second --limit 999999999 --window 1s --output json", 0, `"above_plan": true`},
		{operator, "key update second --clear owner,limit --output json", 0, `(?s)"rate_limit": null.*"owner": null`},
		{operator, "key update second --scope nonsense", 2, "scopes"},
		{operator, "key stats", 0, `COMPLETE\n1 +1 +0`},
		{operator, "key create big --limit 999999999 --window 1s --output json", 0, `"above_plan": true`},
		{operator, "audit --event api_key.updated", 0, "operator.*typo"},
		{operator, "member add default ada --role admin", 0, "ada: admin"},
		{operator, "member set-role default ada viewer", 0, "ada: viewer"},
		{operator, "member set-role default ada boss", 2, "owner, admin, member or viewer"},
		{operator, "org transfer default ada", 1, "has no owners"},
		{operator, "member remove default eve", 1, "not a member"},
		{operator, "org delete default --yes", 1, "cannot be deleted"},
		{operator, "org create default", 2, "choose another"},

		{operator, "org create Old", 0, ": Old"},
		{operator, "org rename Old Shop", 0, ": Shop"},
		{operator, "member add Shop eve@example.com --role owner", 1, "anyone may have registered this address"},
		{operator, "member add Shop eve --role owner", 0, "eve: owner"},
		{eve, "login " + nodetest.PublicURL(m) + " --username eve", 0, "signed in"},
		{eve, "member add Shop ada", 0, "invited"},
		{operator, "invitation list Shop", 0, "invites ada"},
		{operator, "invitation withdraw Shop ada", 0, "withdrawn"},
		{operator, "invitation list Shop", 0, "^$"},
		{operator, "member remove Shop eve", 1, "needs an active owner"},
		{operator, "org transfer Shop ada@example.com", 1, "anyone may have registered this address"},
		{operator, "member set-role default ada@example.com admin", 1, "anyone may have registered this address"},
		{operator, "org transfer Shop ada --note stolen", 0, ": Shop"},
		{operator, "audit --event organization.transferred", 0, "operator.*" + thief.ID + ".*stolen"},
		{operator, "member remove Shop eve", 0, "removed"},
		{operator, "member list Shop", 0, `^\S+ ada: owner\n$`},

		{operator, "org set-seller Shop", 0, "seller yes"},
		{operator, "org delete Shop --yes", 1, "is a seller"},
		{operator, "org set-seller Shop --off", 0, "seller no"},
		{operator, "org delete Shop --yes", 0, "deleted"},
		{operator, "org delete ada --yes", 1, "only with the account"},
		{operator, "user delete ada", 2, "add --yes"},
		{operator, "user delete ada --yes", 0, "deleted"},
		{operator, "key show second --output json", 0, `"state": "enabled"`},
	})

	named := func() error {
		status, err := nodetest.ClusterStatus(m)
		if err == nil && !slices.ContainsFunc(status.Warnings, func(w string) bool { return strings.Contains(w, thief.ID+" is nearly full") }) {
			return fmt.Errorf("the warnings are %q", status.Warnings)
		}
		return err
	}
	if named() == nil {
		t.Error("the status names an account that has stored nearly nothing")
	}
	large := "key create large"
	for i := range 50 {
		large += fmt.Sprintf(" --metadata %d=%s", i, strings.Repeat("x", 500))
	}
	runCommandSteps(t, slices.Repeat([]commandStep{{eve, large, 0, "^sk_"}}, 17)) // its keys could still store more
	nodetest.WaitFor(t, "the status to name the account", named)
	stores := `stores 4\d\d\.\d KiB \(account ` + thief.ID + `, 4\d\d\.\d KiB of 1\.0 MiB\): eve`
	runCommandSteps(t, []commandStep{
		{operator, "org list --largest --limit 1", 0, stores},
		{operator, "org show eve", 0, stores},
		{operator, "user delete eve --yes", 0, "deleted"},
	})
	nodetest.WaitFor(t, "the erasing, although a new single node has no confirmed clock", func() error {
		if stdout, stderr, code := clitest.Run(t, operator, "org", "list", "--largest"); stdout != "" || code != 0 {
			return fmt.Errorf("exit code %d: %s%s", code, stdout, stderr)
		}
		return nil
	})
}

func TestCommands_ListEndedInvitationsOnlyInText(t *testing.T) {
	t.Parallel()
	m := nodetest.Start(t, 1, nodetest.WithConfig(func(i int, cfg *config.Config) {
		nodetest.Generous(i, cfg)
		cfg.Auth.Invitations = new(true)
	})).Members[0]
	nodetest.SignUp(t, m, "ada")
	nodetest.SignUp(t, m, "eve")
	eve, operator := []string{"HOME=" + t.TempDir()}, []string{"SLUICE_ADMIN=http://" + m.Node.AdminAddr().String()}
	runCommandSteps(t, []commandStep{
		{eve, "login " + nodetest.PublicURL(m) + " --username eve", 0, "signed in"},
		{eve, "member add eve ada", 0, "invited"},
		{operator, "user set-password eve", 0, ""},
		{operator, "invitation list eve", 0, "had invited ada .*ended, password_changed"},
		{operator, "invitation list eve --output json", 0, "^$"},
	})
}
