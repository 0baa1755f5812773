package node_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"sluice/node/nodetest"
)

func TestHolds_IdempotencyKeysAcrossNodes(t *testing.T) {
	t.Parallel()
	c := newCustomer(t, 3)
	var service struct{ Key string }
	nodetest.Exchange(t, "POST", nodetest.PublicURL(c.Members[0])+"/api/v1/api-keys", c.user.Token,
		map[string]any{"name": "service", "organization_id": c.user.Org, "scopes": []string{"*"}}, &service, 201)
	hold := func(member int, once string) string {
		t.Helper()
		req, err := http.NewRequestWithContext(nodetest.Context(t), "POST", nodetest.PublicURL(c.Members[member])+"/api/v1/keys/verify",
			strings.NewReader(fmt.Sprintf(`{"credential":%q,"hold":1000}`, c.key.Key)))
		if err != nil {
			t.Fatal(err)
		}
		req.Header = http.Header{"X-Api-Key": {service.Key}, "Content-Type": {"application/json"}, "Idempotency-Key": {once}}
		res, err := nodetest.Operator.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		defer res.Body.Close()
		body, err := io.ReadAll(res.Body)
		if err != nil || res.StatusCode != http.StatusOK {
			t.Fatalf("got %d %s and %v, want 200", res.StatusCode, body, err)
		}
		return strings.TrimSpace(string(body))
	}

	first := hold(0, "all") // it takes the last units
	var held struct {
		ID string `json:"hold_id"`
	}
	if err := json.Unmarshal([]byte(first), &held); err != nil || held.ID == "" {
		t.Fatalf("got %s, want a hold", first)
	}
	for _, member := range []int{1, 2, 0} {
		if got := hold(member, "all"); got != first {
			t.Errorf("member %d: the repetition got %s, want %s", member, got, first)
		}
	}

	nodetest.Exchange(t, "POST", nodetest.PublicURL(c.Members[0])+"/api/v1/holds/"+held.ID+"/settle", service.Key, map[string]any{"cost": 1000}, nil, 200)
	if got := hold(1, "all"); got != first {
		t.Errorf("without units, the repetition got %s, want %s", got, first)
	}
	const calls = 15
	before, began := c.Members[0].Node.AppliedIndex(), time.Now()
	for i := range calls {
		if got := hold(i%3, fmt.Sprint("refused-", i)); !strings.Contains(got, `"code":"rate_limit_exceeded"`) {
			t.Fatalf("got %s, want a refusal", got)
		}
	}
	written := c.Members[0].Node.AppliedIndex() - before
	t.Logf("%d refused holds have written %d entries in %v", calls, written, time.Since(began))
	if written >= calls { // the nodes write a few entries by themselves
		t.Errorf("%d refused holds have written %d entries, want fewer than one each", calls, written)
	}
}
