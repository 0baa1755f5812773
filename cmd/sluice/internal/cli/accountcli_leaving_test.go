package cli_test

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"sluice/cmd/sluice/internal/cli"
	"sluice/node/nodetest"
	"sluice/raftfsm/state"
)

type madeKey struct{ ID, Key string }

// colleagueWithKeys signs up ada, who makes the backend's key in the organization default. The backend makes a customer's key.
func colleagueWithKeys(o operatorAt) (backend, customer, personal madeKey) {
	ada := nodetest.SignUp(o.t, o.m, "ada")
	o.must("member add default ada --role admin")
	o.must("org set-plan " + ada.Org + " gold")
	create := func(credential string, body map[string]any) (made madeKey) {
		nodetest.Exchange(o.t, "POST", nodetest.PublicURL(o.m)+"/api/v1/api-keys", credential, body, &made, http.StatusCreated)
		return made
	}
	backend = create(ada.Token, map[string]any{"name": "backend", "organization_id": state.DefaultOrgID, "scopes": []string{"api-keys:manage"}})
	customer = create(backend.Key, map[string]any{"name": "customer", "organization_id": state.DefaultOrgID, "owner": "acme"})
	return backend, customer, create(ada.Token, map[string]any{"name": "personal", "organization_id": ada.Org, "scopes": []string{"events:read"}})
}

func TestUserDisable_TellsLeavingFromABreakIn(t *testing.T) {
	t.Parallel()
	o := operatorAt{t, nodetest.Start(t, 1, nodetest.WithConfig(nodetest.Generous)).Members[0]}
	backend, customer, personal := colleagueWithKeys(o)
	const (
		plain, keep = "user disable ada", "user disable ada --keep-seller-keys"
		script      = "no terminal"
		works, ends = http.StatusOK, http.StatusUnauthorized
	)
	for _, step := range []struct {
		line, typed      string
		code             int
		says             string
		seller, personal int
	}{
		{plain, "\n", cli.ExitFailed, "including customers' keys: 2", works, works},
		{plain, "y\n", cli.ExitFailed, "answer left or stolen", works, works},
		{plain, "left\n", cli.ExitDone, "rotate them\n  " + backend.ID, works, ends},
		{keep, script, cli.ExitDone, backend.ID, works, ends},
		{plain, script, cli.ExitFailed, "--yes", works, ends},
		{plain, "n\n", cli.ExitFailed, "This stops them", works, ends},
		{plain, "y\n", cli.ExitDone, "stop working too: 2", ends, ends},
		{plain, script, cli.ExitDone, "", ends, ends},
		{"key enable " + customer.ID, script, cli.ExitFailed, "descends from a disabled user", ends, ends},
		{keep, script, cli.ExitFailed, "add --yes", ends, ends},
		{keep, "y\n", cli.ExitDone, "work again", works, ends},
		{plain + " --yes", script, cli.ExitDone, "stop working too: 2", ends, ends},
		{keep + " --yes", script, cli.ExitDone, "rotate them", works, ends},
		{"user enable ada", script, cli.ExitDone, "", works, works},
		{plain, script, cli.ExitDone, "stop working too: 3", ends, ends},
		{"user enable ada", script, cli.ExitDone, "", works, works},
		{plain, "stolen\n", cli.ExitDone, "stop working too: 3", ends, ends},
		{"user enable ada", script, cli.ExitDone, "", works, works},
		{keep, script, cli.ExitDone, "stop working too: 1", works, ends},
		{"user delete ada --yes", script, cli.ExitDone, "", works, ends},
	} {
		var typed io.Reader
		if step.typed != script {
			typed = strings.NewReader(step.typed)
		}
		stderr, code := runTyping(t.Context(), o.m.Node.AdminAddr().String(), step.line, typed)
		if code != step.code || !strings.Contains(stderr, step.says) {
			t.Fatalf("%s, typing %q: got %d %q, want %d %q", step.line, step.typed, code, stderr, step.code, step.says)
		}
		o.wantKeys(step.seller, backend.Key, customer.Key)
		o.wantKeys(step.personal, personal.Key)
	}
}
