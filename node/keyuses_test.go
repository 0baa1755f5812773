package node_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"testing"
	"time"

	"sluice/node/nodetest"
)

// Every node shows each use at once and only once: in a journal, on its way to the state, and after a stop that sent nothing.
func TestKeyUsage_OverNodes(t *testing.T) {
	t.Parallel()
	c := startForCallers(t, 3)
	token, _, org := c.account(0, "ada")
	id, secret := c.key(1, token, org, "events:read")
	uses, from := 0, ""
	use := func(node int) {
		previous := time.Now().UnixMilli() // the order of two uses in one millisecond is unknown
		nodetest.WaitFor(t, "the next millisecond", func() error {
			if time.Now().UnixMilli() == previous {
				return errors.New("it has not begun")
			}
			return nil
		})
		uses++
		from = fmt.Sprintf("192.0.2.%d", uses)
		c.want(c.call(node, "GET", "/api/v1/auth/verify?scope=events:read", nil, "X-API-Key", secret, "X-Forwarded-For", from), 200)
	}
	shows := func(node int) error {
		r := c.want(c.call(node, "GET", "/api/v1/api-keys/"+id, nil, "Authorization", "Bearer "+token), 200)
		var key struct {
			Count int       `json:"usage_count"`
			At    time.Time `json:"last_used_at"`
			IP    string    `json:"last_used_ip"`
		}
		if err := json.Unmarshal(r.body, &key); err != nil || key.Count > uses {
			t.Fatalf("after %d uses node %d shows %s", uses, node, r.body)
		}
		if key.Count < uses || key.IP != from || time.Since(key.At) > time.Minute {
			return fmt.Errorf("after %d uses node %d shows %+v", uses, node, key)
		}
		return nil
	}
	// A read leaves out a node that takes more than half a second, as it may on a busy machine. So the test may have to wait.
	wantShown := func(node int) {
		t.Helper()
		nodetest.WaitFor(t, "all uses", func() error { return shows(node) })
	}
	report := func(node int) {
		c.want(c.call(node, "GET", "/api/v1/organizations/"+org+"/usage", nil, "Authorization", "Bearer "+token), 200)
	}
	for i := range 12 {
		use(i % 3)
		wantShown((i + 1) % 3)
		if i%4 == 3 {
			report(i % 3) // makes all nodes send
			wantShown((i + 2) % 3)
		}
	}
	if stored, err := c.Members[2].Node.State().KeyUsage(id); err != nil || stored[0].Count == 0 || stored[0].RecordedAt != 0 {
		t.Errorf("the state has %+v, %v; want uses, and no record for the key", stored, err)
	}

	stopped, other := c.Followers()[0], c.Leader()
	use(stopped)
	c.Stop(stopped)
	shows(other) // the read succeeds, although it may lack the last use
	c.Start(stopped)
	c.WaitReady()
	wantShown(other)
	report(other)
	wantShown(stopped)
}
