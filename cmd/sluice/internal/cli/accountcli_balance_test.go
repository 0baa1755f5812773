package cli_test

import (
	"testing"

	"sluice/cmd/sluice/internal/cli"
	"sluice/cmd/sluice/internal/clitest"
)

func TestBalanceEntries(t *testing.T) {
	t.Parallel()
	clitest.CheckExchanges(t, []clitest.Exchange{
		{Args: []string{"balance", "entries", "bal_1", "--limit", "2"}, Call: "GET /v1/balances/bal_1/entries?limit=2 ",
			Answer: `{"data":[{"kind":"expired","amount":5,"created_at":"today"},
				{"kind":"grant","amount":50,"grant_id":"grt_1","reference":"ticket-7","created_at":"yesterday"}]}`,
			Stdout: "today expired 5\nyesterday grant 50, grt_1, reference \"ticket-7\"\n"},
		{Args: []string{"balance", "entries", "credits"}, Code: cli.ExitUsage, Stderr: "begins with bal_"},
	})
}
