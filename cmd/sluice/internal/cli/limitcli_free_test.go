package cli_test

import (
	"encoding/json"
	"net/http"
	"testing"

	"sluice/cmd/sluice/internal/cli"
	"sluice/cmd/sluice/internal/clitest"
	"sluice/node/adminapi"
)

func TestLimitsFree_NamesSilentNodes(t *testing.T) {
	t.Parallel()
	address := clitest.Listener(t, func(w http.ResponseWriter, _ *http.Request) {
		if err := json.NewEncoder(w).Encode(adminapi.FreedCustomer{
			Customer: adminapi.Customer{ID: "usr_1", Name: "eve\n"},
			Nodes:    []adminapi.NodeFreed{{Node: "nod_a", Name: "one", Freed: 7}, {Node: "nod_b", Name: "two", Error: "connection refused"}},
		}); err != nil {
			t.Error(err)
		}
	})
	const want = `customer usr_1 ("eve\n")
one (nod_a) has freed 7 buckets and debts
! two (nod_b) does not answer, and may still hold the customer's buckets and debts: connection refused
the rates of all its organizations start again, and their debts of rates have ended; quotas are unchanged
`
	if stdout, stderr, code := clitest.Run(t, nil, "limits", "free", "eve", "--admin", address); code != cli.ExitFailed || stdout != want {
		t.Errorf("code %d, %s\n got:\n%s\nwant:\n%s", code, stderr, stdout, want)
	}
}
