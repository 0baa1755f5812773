package cli_test

import (
	"net/http"
	"strings"
	"testing"

	"sluice/cmd/sluice/internal/cli"
	"sluice/node/nodetest"
)

func TestAccounts_NameTheKeysThatStop(t *testing.T) {
	t.Parallel()
	o := operatorAt{t, nodetest.Start(t, 1, nodetest.WithConfig(nodetest.Generous)).Members[0]}
	ada := nodetest.SignUp(t, o.m, "ada")
	nodetest.SignUp(t, o.m, "bob")
	create := func(what, credential string, body map[string]any) (made struct{ ID, Key string }) {
		nodetest.Exchange(t, "POST", nodetest.PublicURL(o.m)+"/api/v1/"+what, credential, body, &made, http.StatusCreated)
		return made
	}
	shop := create("organizations", ada.Token, map[string]any{"name": "Shop"}).ID
	o.must("org set-plan " + shop + " gold")
	backend := create("api-keys", ada.Token, map[string]any{"name": "backend", "organization_id": shop, "scopes": []string{"api-keys:manage"}})
	customer := create("api-keys", backend.Key, map[string]any{"name": "customer", "organization_id": shop})
	for _, stop := range []string{"disable", "revoke"} {
		o.must("key " + stop + " " + create("api-keys", ada.Token, map[string]any{"name": stop, "organization_id": shop}).ID)
	}
	operators, secret := o.createKey("operators --organization Shop")
	o.must("org transfer Shop bob")
	o.must("member remove Shop ada")

	o.says(cli.ExitDone, "user disable ada", "stop working too: 2\n", backend.ID, customer.ID)
	o.wantKeys(http.StatusUnauthorized, backend.Key, customer.Key)
	o.wantKeys(http.StatusOK, secret)
	for _, line := range []string{"user disable ada", "user enable ada"} {
		if got := o.says(cli.ExitDone, line); strings.Contains(got, "stop working") {
			t.Errorf("%s: got %q, want no stopped keys", line, got)
		}
	}
	if _, got, _ := strings.Cut(o.must("user disable ada"), " "); got != "ada: disabled\n" {
		t.Errorf("got %q on standard output, want only the user's state", got)
	}
	o.must("user enable ada")
	o.says(cli.ExitUsage, "org delete Shop", "with it: 3\n", backend.ID, customer.ID, operators)
	o.says(cli.ExitDone, "org delete Shop --yes", "with it: 3\n")
}
