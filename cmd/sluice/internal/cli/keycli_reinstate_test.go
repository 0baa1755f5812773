package cli_test

import (
	"flag"
	"fmt"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"sluice/cmd/sluice/internal/cli"
	"sluice/cmd/sluice/internal/clitest"
	"sluice/limiter/base/longtest"
	"sluice/node/nodetest"
)

var mistakenKeys = flag.Int("mistaken-keys", 1000, "how many keys TestKeyReinstate_UndoesAMistake_Long revokes by mistake")

// All customers' keys are revoked by mistake, and other changes follow. The command that the revocation has printed brings them back.
func TestKeyReinstate_UndoesAMistake_Long(t *testing.T) {
	longtest.Skip(t)
	c := nodetest.Start(t, 3, nodetest.WithConfig(nodetest.Generous))
	operate := func(node int, line string) (stdout, stderr string) {
		t.Helper()
		stdout, stderr, code := clitest.Run(t, []string{"SLUICE_ADMIN=http://" + c.Members[node].Node.AdminAddr().String()}, strings.Fields(line)...)
		if code != cli.ExitDone {
			t.Fatalf("%s: code %d, %s", line, code, stderr)
		}
		return stdout, stderr
	}
	type apiKey struct{ ID, Key string }
	seller, public := nodetest.SignUp(t, c.Members[0], "seller"), nodetest.PublicURL(c.Members[0])+"/api/v1"
	create := func(by string, owner any) (key apiKey) {
		body := map[string]any{"name": "k", "organization_id": seller.Org, "scopes": []string{"*"}, "owner": owner}
		nodetest.Exchange(t, "POST", public+"/api-keys", by, body, &key, 201)
		return key
	}
	wantStatus := func(what string, want int, keys ...apiKey) {
		t.Helper()
		for _, key := range keys {
			for node, m := range c.Members {
				if got, _, _ := nodetest.Send(t, "GET", nodetest.PublicURL(m)+"/api/v1/auth/me", key.Key, nil); got != want {
					t.Fatalf("%s: %s gets %d at node %d, want %d", what, key.ID, got, node, want)
				}
			}
		}
	}
	operate(0, "org set-seller "+seller.Org)
	signup, customers := create(seller.Token, nil), make([]apiKey, *mistakenKeys+4)
	var creating sync.WaitGroup
	const workers = 16
	for worker := range workers {
		creating.Go(func() {
			for i := worker; i < len(customers); i += workers {
				customers[i] = create(signup.Key, fmt.Sprint("cus_", i))
			}
		})
	}
	creating.Wait()
	before, byOperator, bySeller, leaked, others := customers[0], customers[1], customers[2], customers[3], customers[4:]
	checked := others[max(len(others)-1000, 0):]
	wantStatus("at first", 200, checked...) // so that each node has them in its cache
	operate(0, "key revoke "+before.ID)

	_, said := operate(1, "key revoke --organization "+seller.Org)
	undo := regexp.MustCompile("`sluice (key reinstate .*)`").FindStringSubmatch(said)
	if undo == nil {
		t.Fatalf("the revocation says %q, want the command that undoes it", said)
	}
	for _, m := range c.Members {
		nodetest.WaitCaughtUp(t, m.Node, c.Members[1].Node)
	}
	wantStatus("revoked", 401, checked[:10]...)

	operate(2, "key revoke "+byOperator.ID)
	nodetest.Exchange(t, "DELETE", public+"/api-keys/"+bySeller.ID, seller.Token, nil, nil, 404)
	nodetest.Exchange(t, "POST", public+"/keys/leaks", "", []map[string]string{{"token": leaked.Key}}, nil, 204)
	newer := create(seller.Token, "cus_new")

	start := time.Now()
	out, _ := operate(2, undo[1])
	took := time.Since(start)
	t.Logf("%d keys are back after %s", len(others), took)
	if most := 10*time.Second*time.Duration(len(others))/1000 + nodetest.Stall; took > most {
		t.Errorf("the command took %s, want at most %s", took, most)
	}
	for _, want := range []string{
		byOperator.ID + " stays revoked: it was revoked individually", bySeller.ID + " stays revoked: it was revoked individually",
		leaked.ID + " stays revoked: its secret was reported", fmt.Sprintf("%d keys reinstated, 3 stay revoked", len(others)+1),
	} {
		if !strings.Contains(out, want) {
			t.Errorf("the output lacks %q:\n%s", want, out)
		}
	}
	for _, m := range c.Members {
		nodetest.WaitCaughtUp(t, m.Node, c.Members[2].Node)
	}
	wantStatus("reinstated", 200, append(checked, signup, newer)...)
	wantStatus("revoked in another way", 401, before, byOperator, bySeller, leaked)
}
