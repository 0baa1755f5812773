package rotation_test

import (
	"bytes"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"sluice/limiter/base/longtest"
	"sluice/node/adminapi"
	"sluice/node/base/tomlfile"
	"sluice/node/config"
	"sluice/node/nodetest"
	"sluice/node/secret"
)

// The keys of gossip follow the key for secrets at rest: nothing is heard of it in gossip, and a node that starts with the new key alone
// takes part.
func TestSecretsKey_KeyringIsSealedAnew_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	var ahead atomic.Int64
	clock := func(int) func() time.Time {
		return func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
	}
	c := nodetest.Start(t, 3, nodetest.WithClock(clock), nodetest.WithConfig(nodetest.Generous))
	installed := nodetest.Rekey(t, c.Members[0], "install", adminapi.KeyringInstall{})
	old := installed.Primary
	nodetest.Rekey(t, c.Members[1], "use", adminapi.KeyringChange{Key: installed.Key})
	before, err := c.Members[0].Node.State().GossipKeyring()
	if err != nil || before == nil || len(before.Keys) != 2 {
		t.Fatalf("keyring: %+v, %v", before, err)
	}

	rotateKeyAtRest(t, c, &ahead, 4)
	for i, m := range c.Members {
		after, err := m.Node.State().GossipKeyring()
		if err != nil || after.Version != before.Version || after.Primary != before.Primary || len(after.Keys) != 2 {
			t.Fatalf("node %d: %+v, %v, was %+v", i, after, err, before)
		}
		for j, key := range after.Keys {
			if key.ID != before.Keys[j].ID || bytes.Equal(key.Sealed, before.Keys[j].Sealed) {
				t.Errorf("node %d: key %s is as it was", i, key.ID)
			}
		}
	}
	all := func(keys ...string) {
		t.Helper()
		nodetest.WaitFor(t, "all in the rotated gossip", func() error {
			for i, m := range c.Members {
				if n := nodetest.Metric(t, m.Node, "sluice_gossip_members{}"); n != 3 {
					return fmt.Errorf("node %d sees %v", i, n)
				}
				s, err := nodetest.Keyring(m)
				if err == nil {
					err = nodetest.CheckKeyring(s, 3, keys...)
				}
				if err != nil {
					return err
				}
			}
			return nil
		})
	}
	all(installed.Key, old)
	for i := range c.Members { // each opens the keyring with the new key alone
		c.Stop(i)
		c.Start(i)
		c.WaitReady()
	}
	all(installed.Key, old)
	nodetest.Rekey(t, c.Members[2], "remove", adminapi.KeyringChange{Key: old})
	all(installed.Key)
	for i, m := range c.Members {
		if n := nodetest.Metric(t, m.Node, "sluice_gossip_packets_strange_total{}"); n > 0 {
			t.Errorf("node %d could not read %v packets", i, n)
		}
	}
}

// rotateKeyAtRest puts another key for secrets at rest in the place of the members' and takes the old one out, as soon as the clock, which runs
// ahead, lets the leader find that nothing needs it. There are so many records at least.
func rotateKeyAtRest(t *testing.T, c *nodetest.Cluster, ahead *atomic.Int64, records int) {
	t.Helper()
	first, second := c.Members[0].Config.Secrets.Key, tomlfile.Secret(secret.New())
	reload := func(previous tomlfile.Secret) error {
		for i, m := range c.Members {
			m.Config.Secrets.Key, m.Config.Secrets.PreviousKey = second, previous
			if m.Node == nil {
				continue
			}
			if err := m.Node.Reload(func() (config.Config, error) { return m.Config, nil }); err != nil {
				return fmt.Errorf("node %d: %w", i, err)
			}
		}
		return nil
	}
	if err := reload(first); err != nil {
		t.Fatal(err)
	}
	term := func() float64 { return nodetest.Metric(t, c.Members[0].Node, "sluice_raft_term{}") }
	firstTerm := term()
	nodetest.Exchange(t, "POST", nodetest.AdminURL(c.Members[0])+"/secrets/rotate", "", adminapi.RotateSecrets{Force: true}, nil, 200)
	nodetest.WaitFor(t, "the leader to be through", func() error {
		ahead.Add(int64(5 * time.Second))
		var s adminapi.SecretsStatus
		nodetest.Exchange(t, "GET", nodetest.AdminURL(c.Members[0])+"/secrets", "", nil, &s, 200)
		if s.Progress == nil || !s.Progress.Done {
			return fmt.Errorf("%+v", s.Progress)
		}
		// A jump of the clock can depose the leader. Its successor counts only its own work, and may find none left.
		if s.Progress.Records < records || s.Progress.Resealed < records && term() == firstTerm {
			t.Errorf("through with the refresh key, a signing key and the keys of gossip: %+v", s.Progress)
		}
		return reload("") // a new leader has to look again first
	})
}

// A node that was down for a whole rotation finds everything on its disk sealed under a key that is nowhere any more. It starts all the same.
func TestSecretsKey_RotatedWhileANodeIsDown_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	var ahead atomic.Int64
	clock := func(int) func() time.Time {
		return func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
	}
	c := nodetest.Start(t, 3, nodetest.WithClock(clock), nodetest.WithConfig(nodetest.Generous))
	c.Stop(2)
	c.Leader() // the stopped node may have led
	rotateKeyAtRest(t, c, &ahead, 2)
	c.Start(2)
	c.WaitReady()
}
