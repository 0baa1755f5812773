package manual

import (
	"fmt"
	"net/http"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

const prepaidApp = `
[[limits.policies]]
name = "credits"
algorithm = "balance"
by = ["owner"]
routes = ["app"]
`

// TestManual_LostCredits_Long loses a node with customers' credits. It gives them back as balances.md, billing.md and the status say,
// in each order. No customer may get too little or too much.
func TestManual_LostCredits_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	const page, bought = "docs/sell/balances.md", 100_000
	commands, ofRestores := commandsWithMocks(t, page, nil), commandsWithMocks(t, "docs/reference/billing.md", nil)
	giveBack, giveBackRestored := commands[commandWith(t, commands, "balance.in_doubt")], ofRestores[commandWith(t, ofRestores, "restored_")]

	c := harness.Control{Cluster: harness.StartInitClusterWith(t, 3, prepaidApp), T: t}
	for _, owner := range []string{"cus_1", "cus_2", "cus_3"} {
		key := strings.TrimSpace(c.Operate(t, 1, "key", "create", owner, "--owner", owner))
		balance := regexp.MustCompile(`bal_\w+`).FindString(c.Operate(t, 1, "balance", "create", "default", "credits", "--owner", owner))
		c.Run(3, "balance", "grant", balance, fmt.Sprint(bought), "--reference", "pay_1")
		harness.Must(t, c.URLs[2], harness.Request{Path: "/orders", Key: key}, http.StatusOK)
	}
	c.End(syscall.SIGKILL, 3)
	harness.Eventually(t, 3*harness.ReadyWithin, "a survivor leads", func() error {
		if out, _, _ := c.Command(t, 1, "cluster", "status"); !regexp.MustCompile(`node[12] leads`).MatchString(out) {
			return fmt.Errorf("got %s", out)
		}
		return nil
	})
	unreported, refunded := filepath.Join(t.TempDir(), "unreported"), filepath.Join(t.TempDir(), "refunded")
	c.Run(1, "backup", "make", unreported)
	c.Run(1, "cluster", "remove", "node3")

	// advised waits until the status advises so many grants, and returns their arguments.
	advised := func(want int) (grants [][]string) {
		t.Helper()
		harness.Eventually(t, 3*harness.ReadyWithin, fmt.Sprintf("the status advises %d grants", want), func() error {
			out, _, _ := c.Command(t, 1, "cluster", "status")
			grants = nil
			for _, found := range regexp.MustCompile("`sluice (balance grant[^`]*)`").FindAllStringSubmatch(out, -1) {
				grants = append(grants, strings.Fields(found[1]))
			}
			if len(grants) != want || !strings.Contains(out, " leads") {
				return fmt.Errorf("got %s", out)
			}
			return nil
		})
		return grants
	}
	// The node may have died before it reported a request, which is then given back too.
	wantWhole := func(after harness.ShownCommand, whole int) {
		t.Helper()
		const count = "sluice balance list --output json | jq -sc 'map(.remaining + .spent - %d) | [(map(select(. == 0)) | length), max]'\n"
		harness.RunCommands(t, c.Cluster, []harness.ShownCommand{
			{Place: page, Command: "export SLUICE_ADMIN__LISTEN=127.0.0.1:7102\n", Output: ""},
			after,
			{Place: page, Command: fmt.Sprintf(count, bought), Output: fmt.Sprintf("[%d,0]", whole)},
		})
	}
	// Of three refunds, the status's comes before the page's, one comes after it, and one has been paid in part.
	refund := func(command harness.ShownCommand, paysTheRest bool) {
		t.Helper()
		grants := advised(3)
		c.Run(1, grants[0]...)
		partial := slices.Clone(grants[2])
		partial[3] = "1"
		c.Run(1, partial...)
		rest := advised(2)[1]
		if !paysTheRest {
			c.Run(1, rest...)
			// The page's command fails for the reference that has paid another amount, and goes on with the others.
			command.Command, command.Output = "{ "+command.Command+"} || echo refused\n", "… refused"
		}
		wantWhole(command, 3)
		c.Run(1, grants[1]...)
		c.Run(1, rest...)
		wantWhole(command, 3)
		advised(0)
	}
	// A cluster keeps its own balances when it restores its own backup, so each restore gets a new one.
	sameKey := "SLUICE_SECRETS__PREVIOUS_KEY_FILE=" + filepath.Join(filepath.Dir(c.ConfigFile(1)), "key.secret")
	restore := func(file string) {
		c.Cluster = harness.StartInitClusterWith(t, 1, prepaidApp, sameKey)
		c.Run(1, "restore", file)
	}
	refund(giveBack, false)
	c.Run(1, "backup", "make", refunded)
	restore(refunded)
	advised(0)
	wantWhole(giveBackRestored, 3)
	restore(unreported)
	refund(giveBackRestored, true)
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
