package clustertest_test

import (
	"errors"
	"strings"
	"testing"

	"sluice/limiter/longtest"
	"sluice/node"
	"sluice/node/config"
	"sluice/node/membership"
	"sluice/node/nodetest"
)

func withEdition(cfg *node.Config) { cfg.Edition = config.Edition2027 }

// wantRefusedForEdition starts a member without the edition, which must end with the cure.
func wantRefusedForEdition(t *testing.T, c *nodetest.Cluster, i int) {
	t.Helper()
	c.Members[i].Config.Edition = 0
	err := nodetest.WaitEnded(t, c.Start(i))
	if !errors.Is(err, membership.ErrEdition) || !node.NeedsOperator(err) || !strings.Contains(err.Error(), "edition = 2027") {
		t.Fatalf("got %v, want ErrEdition with the line to add", err)
	}
	c.Stop(i)
}

func TestJoin_NeedsTheEditionOfAllMembers(t *testing.T) {
	t.Parallel()
	c := startLevelled(t, 1, withEdition)
	joiner := c.Add()
	wantRefusedForEdition(t, c, joiner)
	nodetest.WaitRoles(t, c.Members[0], 1, 0)

	withEdition(&c.Members[joiner].Config)
	startAll(c, joiner)
	nodetest.WaitRoles(t, c.Members[0], 2, 0)
}

// One follower has not switched yet. It counts only while it answers.
func TestJoin_WhileMembersSwitchTheEdition_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := startLevelled(t, 3, withEdition)
	late := c.Followers()[0]
	c.Stop(late)
	joiner := c.Add()
	wantRefusedForEdition(t, c, joiner)

	c.Members[late].Config.Edition = 0
	startAll(c, late)
	startAll(c, joiner)
	nodetest.WaitRoles(t, c.Members[late], 4, 0)
}

func TestJoin_AfterLeavingNeedsNoEdition_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := startLevelled(t, 4, func(cfg *node.Config) { cfg.LeaveOnStop, cfg.Edition = true, config.Edition2027 })
	stopTogether(t, c, 0)
	nodetest.WaitRoles(t, c.Members[1], 3, 0)
	c.Members[0].Config.Edition = 0
	startAll(c, 0)
	nodetest.WaitRoles(t, c.Members[1], 4, 0)
}
