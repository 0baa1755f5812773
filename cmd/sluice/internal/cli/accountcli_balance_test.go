package cli_test

import (
	"net/http"
	"regexp"
	"strings"
	"testing"

	"sluice/cmd/sluice/internal/cli"
	"sluice/cmd/sluice/internal/clitest"
	"sluice/cmd/sluice/internal/shell"
	"sluice/node/config"
	"sluice/node/nodetest"
)

func TestBalanceEntries(t *testing.T) {
	t.Parallel()
	clitest.CheckExchanges(t, []clitest.Exchange{
		{Args: []string{"balance", "entries", "bal_1", "--limit", "2"}, Call: "GET /v1/balances/bal_1/entries?limit=2 ",
			Answer: `{"data":[{"kind":"expired","amount":5,"created_at":"today"},
				{"kind":"grant","amount":50,"grant_id":"grt_1","reference":"ticket-7","created_at":"yesterday"}]}`,
			Stdout: "today expired 5\nyesterday grant 50, grt_1, reference \"ticket-7\"\n"},
		{Args: []string{"balance", "entries", "bal_1", "--limit", "2"}, Call: "GET /v1/balances/bal_1/entries?limit=2 ",
			Answer: `{"data":[{"kind":"expired","amount":5,"used":45,"created_at":"today"},
				{"kind":"withdrawn","amount":9,"taken_from":[{"grant_id":"grt_1","reference":"pay_1","amount":9}],"created_at":"yesterday"}]}`,
			Stdout: "today expired 5, 45 spent or withdrawn\nyesterday withdrawn 9\n  9 taken from grt_1, reference \"pay_1\"\n"},
		{Args: []string{"balance", "entries", "credits"}, Code: cli.ExitUsage, Stderr: "begins with bal_"},
	})
}

func TestBalanceCreate_EndsARefill(t *testing.T) {
	t.Parallel()
	m := nodetest.Start(t, 1, nodetest.WithConfig(func(i int, cfg *config.Config) {
		nodetest.Generous(i, cfg)
		cfg.Limits.Policies = []config.PolicyConfig{{Name: "renders", By: []string{"owner"}, RuleConfig: config.RuleConfig{Algorithm: "balance"}}}
	})).Members[0]
	at := []string{"SLUICE_ADMIN=http://" + m.Node.AdminAddr().String()}
	const create = "balance create default renders --owner "
	const ended = `300 remaining\n.*withdrawn 0\ngrt_.*300 left.*expires[^!]*$`
	runCommandSteps(t, []commandStep{
		{at, "key create web --owner globex", 0, "sk_"},
		{at, create + "acme --refill 300", 0, "refill of 300 a month"},
		{at, create + "acme --refill 0", 2, "none to end the refill"},
		{at, create + "acme --refill off", 2, "none to end the refill"},
		{at, create + "acme --refill none --window day", 2, "with an amount"},
		{at, create + "amce --refill none", 1, "no refill was ended"},
		{at, create + "acme", 0, "refill of 300 a month"},
		{at, create + "acme --refill none", 0, ended},
		{at, create + "acme --refill none", 0, ended},
		{at, create + "globex --refill 300", 0, "300 remaining[^!]*$"},
		{at, create + "globex --refill 9000 --window year", 0, `! This refill begins at \d{4}-.*end it with --refill none, and then set it again`},
		{at, create + "globex --refill none", 0, ended},
		{at, create + "globex --refill 9000 --window year", 0, "9300 remaining[^!]*$"},
	})
}

func TestDeletions_NameMoney(t *testing.T) {
	t.Parallel()
	m := nodetest.Start(t, 1, nodetest.WithConfig(func(i int, cfg *config.Config) {
		nodetest.Generous(i, cfg)
		for _, by := range []string{"owner", "key", "organization"} {
			policy := config.PolicyConfig{Name: "by-" + by, By: []string{by}, RuleConfig: config.RuleConfig{Algorithm: "balance"}}
			cfg.Limits.Policies = append(cfg.Limits.Policies, policy)
		}
	})).Members[0]
	account := nodetest.SignUp(t, m, "ada")
	ada, operator := []string{"HOME=" + t.TempDir()}, []string{"SLUICE_ADMIN=http://" + m.Node.AdminAddr().String()}
	// create runs a command, and returns the first id with this prefix that it prints.
	create := func(prefix, line string) string {
		t.Helper()
		stdout, stderr, _ := clitest.Run(t, operator, strings.Fields(line)...)
		id := regexp.MustCompile(prefix + `\w+`).FindString(stdout + stderr)
		if id == "" {
			t.Fatalf("%s: no id %s in %s%s", line, prefix, stdout, stderr)
		}
		return id
	}
	shop := create("org_", "org create Shop")
	own, customers := create("bal_", "balance create ada by-organization"), create("bal_", "balance create Shop by-owner --owner acme")
	keys := create("bal_", "balance create Shop by-key --key-id "+create("key_", "key create web --organization Shop --owner acme --output json"))
	const refusal = `is a seller.*sluice org set-seller org_\w+ --off`
	runCommandSteps(t, []commandStep{
		{operator, "balance grant " + own + " 500 --reference paid", 0, "500 left"},
		{operator, "balance grant " + customers + " 70 --withdraw --reference chargeback", 0, "70 withdrawn"},
		{operator, "balance grant " + keys + " 9 --reference trial", 0, "9 left"},
		{operator, "org transfer Shop ada", 0, "Shop"},
		{operator, "org set-seller Shop", 0, "seller yes"},
		{ada, "login " + nodetest.PublicURL(m) + " --username ada", 0, "signed in"},
		{ada, "org delete Shop --yes", 1, "(?s)70 owed.*" + refusal},
		{operator, "user delete ada --yes", 1, refusal},
	})
	status, _, text := nodetest.Send(t, "DELETE", nodetest.PublicURL(m)+"/api/v1/auth/me", account.Token, map[string]string{"password": "a fine long password"})
	if status != http.StatusConflict || !regexp.MustCompile(refusal).MatchString(string(text)) {
		t.Errorf("the seller's owner deletes her account: %d %s, want a 409 with the cure", status, text)
	}
	var stderr strings.Builder
	env := shell.Env{Variables: operator, Stdin: strings.NewReader("n\n"), Terminal: true, Stdout: &stderr, Stderr: &stderr}
	if code := cli.Run(t.Context(), []string{"owner", "delete", "Shop", "acme"}, env); code != cli.ExitFailed || !strings.Contains(stderr.String(), "[y/N]") {
		t.Errorf("a declined deletion: code %d, want %d and a question in\n%s", code, cli.ExitFailed, &stderr)
	}
	runCommandSteps(t, []commandStep{
		{operator, "owner delete Shop acme", 0, "(?s)deleted.*70 owed.*9 remaining"},
		{operator, "org set-seller Shop --off", 0, "seller no"},
		{operator, "org delete Shop", 2, "(?s)70 owed.*add --yes"},
		{operator, "user show ada", 0, own + ".*500 remaining"},
		{operator, "user delete ada", 2, "(?s)500 remaining.*add --yes"},
		{operator, "user delete ada --yes", 0, "(?s)deleted.*500 remaining"},
		{operator, "balance show " + own, 0, "500 remaining"},
		{operator, "balance entries " + own, 0, "granted 500"},
		{operator, "balance list " + shop, 0, "70 owed"},
		{operator, "balance list org_unknown", 1, "no such organization"},
		{operator, "balance grant " + own + " 1 --reference late", 1, "no such organization"},
	})
}
