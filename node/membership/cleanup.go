package membership

import (
	"context"
	"fmt"
	"slices"
	"time"

	"sluice/node/cluster/consensus"
	"sluice/node/cluster/peer"
	"sluice/node/config"
	"sluice/node/datadir"
	"sluice/raftfsm/state"
)

const (
	// graceFactor times limits.dead_after is how long a member must be dead before it is removed in favour of a new node. That is
	// a minute by default, which allows for a restart.
	graceFactor = 4
	// levelGrace is how long a dead member may keep the cluster's level from rising. The level cannot rise past the member,
	// because an earlier release would return and apply the log by the wrong rules.
	levelGrace = time.Hour
)

// cleaner chooses long-dead members for the leader to remove. A voter is removed only if min_voters remain and a majority of the
// rest answers.
//
// The default wait is long, because a removed node loses its counts and has to be emptied before it can return.
type cleaner struct {
	after     func(m datadir.Member) time.Duration // for how long a member may be dead; 0: for ever
	minVoters int
	dead      func(id string) time.Duration // for how long neither gossip nor Raft has heard of a node
}

// next returns the member to remove now, if there is one. Of several, it returns the one that has been dead longest.
func (c *cleaner) next(self string, servers []datadir.Member) (target datadir.Member, longest time.Duration, ok bool) {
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
		dead := c.dead(m.ID)
		if m.ID == self || dead <= longest || m.Voter && (voters-1 < c.minVoters || answering <= (voters-1)/2) {
			continue
		}
		if after := c.after(m); after > 0 && dead >= after {
			target, longest = m, dead
		}
	}
	return target, longest, longest > 0
}

// cleanUp removes at most one dead member. The next round continues, or retries after a failure. The caller holds ms.votes.
func (ms *Membership) cleanUp(ctx context.Context, k *consensus.Raft) error {
	servers, err := k.Servers()
	if err != nil {
		return err
	}
	usual := ms.cfg.Node.Membership.DeadServerCleanup.D()
	_, err = ms.removeDead(ctx, k, servers, func(m datadir.Member) time.Duration {
		switch {
		case ms.addressTaken(servers, m):
			return ms.grace()
		case ms.deadFor(k, m.ID) >= levelGrace && ms.onlyDeadHoldLevel(ctx, k, servers):
			return min(usual, levelGrace)
		}
		return usual
	})
	return err
}

// grace returns how long a member may be dead if a new node needs its place. 0 means for ever.
func (ms *Membership) grace() time.Duration {
	return min(ms.cfg.Node.Membership.DeadServerCleanup.D(), graceFactor*ms.cfg.Node.Limits.DeadAfter.D())
}

// removeDead removes the member that a cleaner chooses, and reports whether there was one.
func (ms *Membership) removeDead(ctx context.Context, k *consensus.Raft, servers []datadir.Member, after func(datadir.Member) time.Duration) (bool, error) {
	c := cleaner{after: after, minVoters: ms.cfg.Node.Membership.MinVoters, dead: func(id string) time.Duration { return ms.deadFor(k, id) }}
	target, dead, ok := c.next(ms.self, servers)
	if !ok || ms.Answers(ctx, target.ID) { // a starting node answers before its Raft and gossip run
		return false, nil
	}
	if err := k.RemoveServer(ctx, target.ID); err != nil {
		return false, fmt.Errorf("remove the dead node %s: %w", target.ID, consensus.Classify(err))
	}
	ms.cleaned.Add(1)
	silence := dead.Round(time.Second).String()
	ms.cfg.Log.Warn("dead node removed", "removed", target.ID, "voter", target.Voter, "silent", silence)
	ms.Record(ctx, OperatorEvent("cluster.node_removed", target.ID, ms.cfg.Clock(), "how", "dead", "silent", silence))
	return true, nil
}

// onlyDeadHoldLevel reports whether the cluster's level could rise if the dead members were removed.
func (ms *Membership) onlyDeadHoldLevel(ctx context.Context, k *consensus.Raft, servers []datadir.Member) bool {
	level := ms.cfg.FSM.Level()
	if level >= state.Level {
		return false
	}
	living := slices.DeleteFunc(slices.Clone(servers), func(m datadir.Member) bool { return ms.deadFor(k, m.ID) > 0 })
	return !slices.ContainsFunc(ms.AskMembers(ctx, living), func(h MemberHello) bool { return h.Err != nil || LevelOf(h.Reply.Level) <= level })
}

// addressOf returns the peer address at which a member was last known.
func (ms *Membership) addressOf(m datadir.Member) string {
	if address, err := ms.cfg.Network.Book().Peer(m.ID); err == nil {
		return address
	}
	return m.Address
}

// addressTaken reports whether a node has joined at m's address. It does not count if members have only swapped addresses.
// The new node must be in the roster. Otherwise a survivor would inherit m's shares, and hold twice as much as the others.
func (ms *Membership) addressTaken(servers []datadir.Member, m datadir.Member) bool {
	address, roster := ms.addressOf(m), ms.newestRoster().Nodes
	replaces := func(o datadir.Member) bool {
		return o.ID != m.ID && o.Address == address && slices.Contains(roster, o.ID)
	}
	return m.Address == m.ID && slices.ContainsFunc(servers, replaces)
}

// freeAddress lets a new node have an address, unless a member runs there. A silent member is not removed at once, because it may
// be restarting at another address. Raft accepts no address twice, so the member's id replaces its address. Raft dials ids anyway.
func (ms *Membership) freeAddress(ctx context.Context, k *consensus.Raft, servers []datadir.Member, address string) error {
	for _, m := range servers {
		there := ms.addressOf(m) == address
		if there && ms.Answers(ctx, m.ID) {
			return &peer.RefusedError{Reason: fmt.Sprintf("%s is the address of the running member %s: correct peer.advertise", address, m.ID)}
		}
		if m.Address == address || there && m.Address != m.ID {
			if _, err := k.AddNonvoter(ctx, m.ID, m.ID); err != nil { // a voter keeps its vote
				return consensus.Classify(err)
			}
		}
	}
	return nil
}

// makeRoom removes the member that has been dead longest, if the cluster is full.
func (ms *Membership) makeRoom(ctx context.Context, k *consensus.Raft, servers []datadir.Member) error {
	if len(servers) < config.MaxServers {
		return nil
	}
	removed, err := ms.removeDead(ctx, k, servers, func(datadir.Member) time.Duration { return ms.grace() })
	if removed || err != nil {
		return err
	}
	full := fmt.Sprintf("the cluster has %d members already", len(servers))
	if ms.grace() > 0 && slices.ContainsFunc(servers, func(m datadir.Member) bool { return m.ID != ms.self && !ms.cfg.Gossip.IsAlive(m.ID) }) {
		return &peer.NotYetError{Reason: fmt.Sprintf("%s, and none has been dead for %s", full, ms.grace())}
	}
	return &peer.RefusedError{Reason: full}
}

// deadFor returns how long a member has been lost, or 0 if gossip or Raft hears it. The duration is gossip's, because Raft's
// starts again with each leader.
func (ms *Membership) deadFor(k *consensus.Raft, id string) time.Duration {
	if _, silent := k.SilentSince(id); !silent {
		return 0
	}
	return ms.cfg.Gossip.LostFor(id)
}
