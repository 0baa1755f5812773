package membership

import (
	"context"
	"time"

	"sluice/node/consensus"
	"sluice/node/datadir"
)

// cleaner chooses long-dead members for the leader to remove. A dead voter still counts for the quorum and makes the next
// failure worse. A voter is removed only if min_voters remain and a majority of the rest answers.
//
// The default wait is long, because a removed node has to be emptied before it can return. A new node does not replace a dead
// one at once: during a rollout, healthy nodes are away for a minute too.
type cleaner struct {
	after     time.Duration // 0: never
	minVoters int
	dead      func(id string) time.Duration // for how long neither gossip nor Raft has heard of a node
}

// next returns the member to remove now, if there is one.
func (c *cleaner) next(self string, servers []datadir.Member) (target datadir.Member, silent time.Duration, ok bool) {
	if c.after <= 0 {
		return datadir.Member{}, 0, false
	}
	voters, answering := 0, 0
	for _, m := range servers {
		if !m.Voter {
			continue
		}
		voters++
		if m.ID == self || c.dead(m.ID) == 0 {
			answering++
		}
	}
	for _, m := range servers {
		silent := c.dead(m.ID)
		switch {
		case m.ID == self || silent < c.after:
		case !m.Voter:
			return m, silent, true
		case voters-1 >= c.minVoters && answering >= (voters-1)/2+1:
			return m, silent, true
		}
	}
	return datadir.Member{}, 0, false
}

// cleanUp removes at most one dead member. The next round continues, or retries after a failure.
func (ll *leaderLoop) cleanUp(ctx context.Context, servers []datadir.Member) {
	target, silent, ok := ll.cleaner.next(ll.self, servers)
	if !ok {
		return
	}
	if err := ll.k.RemoveServer(ctx, target.ID); err != nil {
		if ctx.Err() == nil && ll.once.Allow("clean up", 10*time.Second) {
			ll.log.Warn("dead node not removed", "dead", target.ID, "error", err)
		}
		return
	}
	ll.cleaned.Add(1)
	ll.log.Warn("dead node removed", "removed", target.ID, "voter", target.Voter, "silent", silent.Round(time.Second).String(), "after", ll.cleaner.after.String())
	ll.record(ctx, OperatorEvent("cluster.node_removed", target.ID, ll.now(), "how", "dead", "silent", silent.Round(time.Second).String()))
}

// deadFor returns how long a member has been lost, or 0 if gossip or Raft hears it. The duration is gossip's, because Raft's
// starts again with each leader.
func (ms *Membership) deadFor(k *consensus.Raft, id string) time.Duration {
	if _, silent := k.SilentSince(id); !silent {
		return 0
	}
	return ms.gossip.LostFor(id)
}
