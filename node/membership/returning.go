package membership

import (
	"context"
	"time"

	"sluice/authapi/base/tick"
	"sluice/node/config"
)

const (
	// votePatience is how long a node that has caught up waits for its vote.
	votePatience = 30 * time.Second
	// votePoll is how often a node looks for its vote while it waits.
	votePoll = 50 * time.Millisecond
	// touchPoll is how often a node checks whether it is out of touch.
	touchPoll = 500 * time.Millisecond
)

// AwaitsVote reports whether this node has started or returned, knows a leader, and may still lack a vote that it is due. An
// operator who waits for /readyz must be able to count on that vote.
//
// A node that returns while the leader is demoting it can be ready before it loses the vote. That is harmless: the remaining voters
// are a majority and at least membership.min_voters. The leader's next round returns the vote, and so does any other node's stop.
func (ms *Membership) AwaitsVote() bool {
	unsure := ms.awaitsVote.Load() || !ms.inTouch()
	if !unsure || !ms.KnowsLeader() || ms.voteIsFixed() {
		return false
	}
	return ms.Votes() || ms.recordOf(ms.self).Standby
}

// voteIsFixed reports whether this node votes in a cluster that is too small for the leader to take a vote away.
func (ms *Membership) voteIsFixed() bool {
	return ms.Votes() && len(ms.Members()) <= ms.cfg.Node.Membership.MinVoters
}

// watchVote keeps awaitsVote up to date until ctx ends. It sets the flag while the node is out of touch. Otherwise the node would be
// ready between learning of its demotion and getting its vote back.
func (ms *Membership) watchVote(ctx context.Context) {
	for {
		if ms.awaitsVote.Load() {
			ms.awaitVote(ctx)
			ms.awaitsVote.Store(false)
		}
		if !tick.Wait(ctx, touchPoll) {
			return
		}
		ms.awaitsVote.Store(!ms.inTouch())
	}
}

// awaitVote returns once this node has caught up and is not due a vote, or has waited for votePatience in vain.
func (ms *Membership) awaitVote(ctx context.Context) {
	for caughtUp := time.Now(); time.Since(caughtUp) < votePatience; {
		if !ms.inTouch() {
			caughtUp = time.Now()
		} else if !ms.dueVote() {
			return
		}
		if !tick.Pause(ctx, votePoll) {
			return
		}
	}
	ms.cfg.Log.Warn("the leader has not given this node its vote back: going on without it", "waited", votePatience.String())
}

// inTouch reports whether this node's state is too recent to lack a demotion for silence.
func (ms *Membership) inTouch() bool {
	age, known := ms.cfg.Replica.Freshness().Age(time.Now())
	return known && age < demoteAfter
}

// dueVote reports whether the leader is going to give this node a vote.
func (ms *Membership) dueVote() bool {
	return !ms.Votes() && votersOf(ms.Members()) < config.MaxVoters && ms.recordOf(ms.self).Standby
}
