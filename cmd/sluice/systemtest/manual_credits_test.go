package systemtest

import (
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"sluice/limiter/longtest"
)

const prepaidApp = `
[[limits.policies]]
name = "credits"
algorithm = "balance"
by = ["owner"]
routes = ["app"]
`

// TestManual_LostCredits_Long loses a node with a customer's credits, and gives them back as balances.md says.
func TestManual_LostCredits_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	const page, bought = "docs/sell/balances.md", 100_000
	commands := commandsWithMocks(t, page, nil)
	giveBack := commands[commandWith(t, commands, "balance.in_doubt")]

	c := control{startInitClusterWith(t, 3, prepaidApp), t}
	key := strings.TrimSpace(c.operate(t, 1, "key", "create", "customer", "--owner", "cus_1"))
	balance := regexp.MustCompile(`bal_\w+`).FindString(c.operate(t, 1, "balance", "create", "default", "credits", "--owner", "cus_1"))
	c.run(3, "balance", "grant", balance, fmt.Sprint(bought), "--reference", "pay_1")
	must(t, c.urls[2], request{path: "/orders", key: key}, http.StatusOK)
	c.end(syscall.SIGKILL, 3)
	eventually(t, 3*readyWithin, "a survivor leads", func() error {
		if out, _, _ := c.command(t, 1, "cluster", "status"); !regexp.MustCompile(`node[12] leads`).MatchString(out) {
			return fmt.Errorf("got %s", out)
		}
		return nil
	})
	c.run(1, "cluster", "remove", "node3")
	eventually(t, 3*readyWithin, "the audit log has the loss", func() error {
		if out := c.operate(t, 1, "audit"); !strings.Contains(out, "balance.in_doubt") {
			return fmt.Errorf("got %s", out)
		}
		return nil
	})

	// The node may have died before it reported the request, which is then given back too.
	whole := fmt.Sprintf("sluice balance show %s --output json | jq '.remaining + .spent == %d'\n", balance, bought)
	runCommands(t, c.cluster, []shownCommand{
		{page, "export SLUICE_ADMIN__LISTEN=127.0.0.1:7102\n", ""},
		{page, whole, "false"},
		giveBack,
		{page, whole, "true"},
		giveBack,
		{page, whole, "true"},
	})
}
