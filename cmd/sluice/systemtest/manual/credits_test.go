package manual

import (
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"sluice/cmd/sluice/systemtest/internal/harness"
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

	c := harness.Control{Cluster: harness.StartInitClusterWith(t, 3, prepaidApp), T: t}
	key := strings.TrimSpace(c.Operate(t, 1, "key", "create", "customer", "--owner", "cus_1"))
	balance := regexp.MustCompile(`bal_\w+`).FindString(c.Operate(t, 1, "balance", "create", "default", "credits", "--owner", "cus_1"))
	c.Run(3, "balance", "grant", balance, fmt.Sprint(bought), "--reference", "pay_1")
	harness.Must(t, c.URLs[2], harness.Request{Path: "/orders", Key: key}, http.StatusOK)
	c.End(syscall.SIGKILL, 3)
	harness.Eventually(t, 3*harness.ReadyWithin, "a survivor leads", func() error {
		if out, _, _ := c.Command(t, 1, "cluster", "status"); !regexp.MustCompile(`node[12] leads`).MatchString(out) {
			return fmt.Errorf("got %s", out)
		}
		return nil
	})
	c.Run(1, "cluster", "remove", "node3")
	harness.Eventually(t, 3*harness.ReadyWithin, "the audit log has the loss", func() error {
		if out := c.Operate(t, 1, "audit"); !strings.Contains(out, "balance.in_doubt") {
			return fmt.Errorf("got %s", out)
		}
		return nil
	})

	// The node may have died before it reported the request, which is then given back too.
	whole := fmt.Sprintf("sluice balance show %s --output json | jq '.remaining + .spent == %d'\n", balance, bought)
	harness.RunCommands(t, c.Cluster, []harness.ShownCommand{
		{Place: page, Command: "export SLUICE_ADMIN__LISTEN=127.0.0.1:7102\n", Output: ""},
		{Place: page, Command: whole, Output: "false"},
		giveBack,
		{Place: page, Command: whole, Output: "true"},
		giveBack,
		{Place: page, Command: whole, Output: "true"},
	})
}

// TestManual_RefundsAnOutage_Long charges two of three customers a default cost, and gives it back as balances.md says.
func TestManual_RefundsAnOutage_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	const page = "docs/sell/balances.md"
	commands := commandsWithMocks(t, page, nil)
	list, refund := commands[commandWith(t, commands, "> refunds.txt")], commands[commandWith(t, commands, "< refunds.txt")]

	// The application never states a cost.
	const settings = `cat >>settings.toml <<'END'
[[routes]]
name = "convert"
path = "/convert"
upstream = "http://127.0.0.1:9000"
rules = [{ methods = ["POST"] }]

[[limits.policies]]
name = "conversions"
algorithm = "balance"
by = ["owner"]
routes = ["convert"]
cost_header = "X-Cost"
cost_default = 70
hold = 5
END
sluice settings apply settings.toml --yes
`
	const customers = `n=0
for owner in cus_idle cus_1 'the second'; do
	key=$(sluice key create "key $n" --owner "$owner")
	sluice balance grant $(sluice balance create default conversions --owner "$owner" --output json | jq -r .id) 1000 --reference pay
	for i in $(seq $n); do curl -sf -o /dev/null -X POST localhost:8080/convert -H "X-API-Key: $key"; done
	n=$((n + 1))
done
for i in $(seq 300); do
	sluice key usage --policy conversions --by route --route convert --output json | jq -e '.data[0].unstated == 3' && break
	sleep 0.1
done
`
	const table = "sluice key usage --policy conversions --by owner --route convert\n"
	const granted = "sluice balance list --output json | jq -sc 'map([.owner, .remaining + .spent]) | sort'\n"
	const refunded = `[["cus_1",1070],["cus_idle",1000],["the second",1140]]`
	harness.StartReadersNode(t).Follow(t, underRealHosts(t, []harness.ShownCommand{
		{Place: page, Command: settings, Output: ""},
		{Place: page, Command: customers, Output: ""},
		{Place: page, Command: table, Output: "OWNER ADMITTED REFUSED FAILED UNITS UNSTATED UNSTATED_UNITS cus_1 1 0 0 70 1 70 the second 2 0 0 140 2 140"},
		list,
		refund,
		{Place: page, Command: granted, Output: refunded},
		refund,
		{Place: page, Command: granted, Output: refunded},
	}))
}
