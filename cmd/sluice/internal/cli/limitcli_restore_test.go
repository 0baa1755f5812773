package cli_test

import (
	"testing"

	"sluice/cmd/sluice/internal/clitest"
)

func TestLimitsRestore(t *testing.T) {
	t.Parallel()
	const excess = `"max_percent":67,"excess":[{"limits":["a","b"],"percent":34,"until":"2030-01-02T00:00:00Z"}]}`
	const lines = "  a, b: up to 34 % above the limit, until 2030-01-02T00:00:00Z\n  any other rate: up to 67 % above the limit, in windows that are open now\n" +
		"  each lost share is rounded up to a whole unit, and one can be 3 units, so a limit of 3 can admit 6\n"
	preview, confirmed := `POST /v1/limits/restore {"confirm":false}`, `POST /v1/limits/restore {"confirm":true}`
	clitest.CheckExchanges(t, []clitest.Exchange{
		{Args: []string{"limits", "restore"}, Call: preview, Answer: `{` + excess, Stdout: lines + "Nothing was changed."},
		{Args: []string{"limits", "restore", "--yes"}, Call: confirmed, Answer: `{"restored":true,"refills_token_buckets":true,` + excess,
			Stdout: "are restored. What was spent of them can be spent again:\n" + lines + "  token buckets:"},
		{Args: []string{"limits", "restore", "--yes"}, Call: confirmed, Answer: `{"notes":["start it"]}`,
			Stdout: "No share is lost, so nothing was changed.\n! start it\n"},
		{Args: []string{"limits", "restore", "--remove-dead"}, Call: `POST /v1/limits/restore {"confirm":false,"remove_dead":true}`,
			Answer: `{"removed":["node1","node2"],` + excess, Stdout: "With --yes, these dead nodes are removed permanently: node1, node2.\nShares are lost."},
	})
}
