package node_test

import (
	"fmt"
	"testing"

	"sluice/limiter/base/longtest"
	"sluice/node/adminapi"
	"sluice/node/base/tomlfile"
	"sluice/node/nodetest"
	"sluice/node/secret"
)

// The stored keyring still holds the key from the old cluster secret, because an operator has installed a key and never used it.
func TestClusterSecret_GossipDropsTheDerivedKey(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t, 1, nodetest.WithConfig(nodetest.Admin))
	m := c.Members[0]
	installed := nodetest.Rekey(t, m, "install", adminapi.KeyringInstall{})
	c.Stop(0)
	m.Config.Secrets.Cluster, m.Config.Secrets.PreviousCluster = tomlfile.Secret(secret.New()), m.Config.Secrets.Cluster
	c.Start(0)
	nodetest.WaitFor(t, "gossip to use only the installed key "+installed.Key, func() error {
		s, err := nodetest.Keyring(m)
		if err != nil {
			return err
		}
		return nodetest.CheckKeyring(s, 1, installed.Key)
	})
}

// The cluster secret is replaced while all nodes are down; what they have stays.
func TestClusterSecret_ReplacedWhileAllAreDown_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := nodetest.Start(t, 3, nodetest.WithConfig(nodetest.Generous))
	p := nodetest.SignUp(t, c.Members[0], "anna")
	for i := range c.Members {
		c.Stop(i)
	}
	secret := tomlfile.Secret(secret.New())
	for i, m := range c.Members {
		m.Config.Secrets.Cluster = secret
		c.Start(i)
	}
	c.WaitReady()
	for _, m := range c.Members {
		nodetest.WaitFor(t, "a token from before", func() error {
			if status, _, text := nodetest.Send(t, "GET", nodetest.PublicURL(m)+"/api/v1/auth/me", p.Token, nil); status != 200 {
				return fmt.Errorf("%d %s", status, text)
			}
			return nil
		})
	}
}
