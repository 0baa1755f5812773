package node_test

import (
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"sluice/limiter/base/longtest"
	"sluice/node/adminapi"
	"sluice/node/config"
	"sluice/node/nodetest"
	"sluice/node/secret"
	"sluice/raftfsm/state"
)

// The keys of gossip change under three nodes that share out limits all the while: nobody loses sight of anybody, no packet is
// unreadable, and exactly the limit passes.
func TestKeyring_RotatesUnderLoad_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	const limit = 600
	c := nodetest.Start(t, 3, nodetest.WithConfig(func(i int, cfg *config.Config) {
		nodetest.Monthly(i, cfg)
		cfg.Limits.Anonymous.Limit = limit
	}))
	seen := func(n float64) {
		t.Helper()
		nodetest.WaitFor(t, "gossip among all", func() error {
			for i, m := range c.Members {
				if m.Node == nil {
					continue
				}
				if got := nodetest.Metric(t, m.Node, "sluice_gossip_members{}"); got != n {
					return fmt.Errorf("node %d sees %v", i, got)
				}
			}
			return nil
		})
	}
	seen(3)
	before := c.Log()

	var admitted, asked atomic.Int64
	ask := func(i int) {
		resp, err := http.DefaultClient.Do(nodetest.VerifyRequest(t, c.Members[i%3], "203.0.113.9"))
		if err != nil {
			t.Error(err)
			return
		}
		resp.Body.Close()
		asked.Add(1)
		switch resp.StatusCode {
		case http.StatusOK:
			admitted.Add(1)
		case http.StatusTooManyRequests:
		default:
			t.Errorf("a request was answered %s", resp.Status)
		}
	}
	done := make(chan struct{})
	var load sync.WaitGroup
	stopLoad := sync.OnceFunc(func() {
		close(done)
		load.Wait()
	})
	defer stopLoad()
	load.Go(func() {
		ticker := time.NewTicker(4 * time.Millisecond)
		defer ticker.Stop()
		for i := 0; ; i++ {
			ask(i)
			select {
			case <-ticker.C:
			case <-done:
				return
			}
		}
	})
	first, err := nodetest.Keyring(c.Members[0])
	if err != nil || first.Version != 0 || nodetest.CheckKeyring(first, 3, first.Primary) != nil || first.Keys[0].InstalledAt != nil {
		t.Fatalf("at first: %+v, %v", first, err)
	}
	old := first.Primary
	for round := range 3 {
		at := c.Members[round]
		installed := nodetest.Rekey(t, at, "install", adminapi.KeyringInstall{})
		if err := nodetest.CheckKeyring(installed.KeyringStatus, 3, old, installed.Key); err != nil || !installed.Changed {
			t.Fatalf("installed: %v", err)
		}
		used := nodetest.Rekey(t, c.Members[(round+1)%3], "use", adminapi.KeyringChange{Key: installed.Key})
		if err := nodetest.CheckKeyring(used.KeyringStatus, 3, installed.Key, old); err != nil {
			t.Fatalf("used: %v", err)
		}
		removed := nodetest.Rekey(t, c.Members[(round+2)%3], "remove", adminapi.KeyringChange{Key: old})
		if err := nodetest.CheckKeyring(removed.KeyringStatus, 3, installed.Key); err != nil {
			t.Fatalf("removed: %v", err)
		}
		old = installed.Key
	}
	stopLoad()
	for tries := 0; admitted.Load() < limit && tries < 4*limit; tries++ {
		ask(tries)
	}
	for i := range 30 { // nothing more passes anywhere
		ask(i)
	}
	if got := admitted.Load(); got != limit {
		t.Errorf("%d of %d requests passed, limit %d", got, asked.Load(), limit)
	}
	for i, m := range c.Members {
		if n := nodetest.Metric(t, m.Node, "sluice_gossip_packets_strange_total{}"); n > 0 {
			t.Errorf("node %d could not read %v packets", i, n)
		}
		if n := nodetest.Metric(t, m.Node, "sluice_gossip_packets_replayed_total{}"); n > 0 {
			t.Errorf("node %d took %v packets for old ones", i, n)
		}
		if v := nodetest.Metric(t, m.Node, "sluice_gossip_keyring_version{}"); v != 9 {
			t.Errorf("node %d goes by keyring %v, want 9", i, v)
		}
	}
	if log := strings.TrimPrefix(c.Log(), before); strings.Contains(log, "node lost") {
		t.Error("a node lost sight of another")
	}
	events, _, err := c.Members[0].Node.State().Audit(state.AuditFilter{Event: "gossip_key.*"}, "", 100)
	if err != nil || len(events) != 9 || events[0].SubjectID == "" || events[0].IP != "127.0.0.1" {
		t.Errorf("audit: %+v, %v", events, err)
	}
}

// A node that sleeps through a rotation gets the keys from the log when it comes back, as does one that joins later: neither could
// read a packet of the others before.
func TestKeyring_NodesThatWereAway_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := nodetest.Start(t, 3, nodetest.WithConfig(nodetest.Admin))
	away := c.Followers()[0]
	here := c.Members[(away+1)%3]
	id := c.Members[away].Node.ID()

	own := secret.New()
	installed := nodetest.Rekey(t, here, "install", adminapi.KeyringInstall{Key: own})
	if again := nodetest.Rekey(t, here, "install", adminapi.KeyringInstall{Key: own}); again.Changed || again.Key != installed.Key || again.Version != 1 {
		t.Errorf("installed twice: %+v", again)
	}
	old := installed.Primary
	refuse := func(step, key, code, text string) {
		t.Helper()
		if err := nodetest.AdminPost(here, "/v1/cluster/keyring/"+step, adminapi.KeyringChange{Key: key}, new(adminapi.KeyringChanged)); !nodetest.Refused(err, code, text) {
			t.Errorf("%s %q: %v, want %s: …%s…", step, key, err, code, text)
		}
	}
	refuse("remove", old, "conflict", "in use")
	refuse("use", "0123456789abcdef", "not_found", "named by their fingerprints")
	refuse("remove", "0123456789abcdef", "not_found", "named by their fingerprints")
	refuse("use", "", "invalid_input", "key is required")
	if err := nodetest.AdminPost(here, "/v1/cluster/keyring/install", adminapi.KeyringInstall{Key: "short"}, new(adminapi.KeyringChanged)); !nodetest.Refused(err, "invalid_input", "at least 32") {
		t.Errorf("a short key: %v", err)
	}

	c.Stop(away)
	nodetest.WaitFor(t, "the loss of a node", func() error {
		if n := nodetest.Metric(t, here.Node, "sluice_gossip_members{}"); n != 2 {
			return fmt.Errorf("%v members", n)
		}
		return nil
	})
	used := nodetest.Rekey(t, here, "use", adminapi.KeyringChange{Key: installed.Key})
	if len(used.Notes) != 1 || !strings.HasPrefix(used.Notes[0], id+": does not answer") {
		t.Errorf("notes: %q", used.Notes)
	}
	nodetest.Rekey(t, here, "remove", adminapi.KeyringChange{Key: old})
	newcomer := c.Add()
	c.Start(newcomer)
	c.Start(away)
	c.WaitReady()
	nodetest.WaitFor(t, "all in the rotated gossip", func() error {
		for i, m := range c.Members {
			if n := nodetest.Metric(t, m.Node, "sluice_gossip_members{}"); n != 4 {
				return fmt.Errorf("node %d sees %v", i, n)
			}
			s, err := nodetest.Keyring(m)
			if err == nil {
				err = nodetest.CheckKeyring(s, 4, installed.Key)
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
	for _, secret := range []string{own, strings.TrimPrefix(own, "slsec_")} {
		if strings.Contains(c.Log(), secret) {
			t.Error("a key is in the log")
		}
	}
}
