package consensus

import (
	"context"
	"sync/atomic"
	"time"

	"sluice/authapi/base/tick"
	"sluice/node/cluster/peer"
)

// resumeSearches is how many searches for a leader in a row must agree before a node begins or ceases to serve from its stored
// state. They are counted and not timed, so that a pause of the process does not look like an outage.
const resumeSearches = 3

// resumption decides whether a node that no leader has confirmed yet serves from its stored state.
type resumption struct {
	serves   atomic.Bool
	contrary int // the latest searches in a row that speak against serves
}

// note takes the result of a search for a leader, and reports whether it has changed the decision.
func (r *resumption) note(reached bool) (changed bool) {
	if r.serves.Load() != reached {
		r.contrary = 0
		return false
	}
	r.contrary++
	if r.contrary < resumeSearches {
		return false
	}
	r.contrary = 0
	r.serves.Store(!reached)
	return true
}

// Resumed reports whether the node may serve without a leader. It needs StartConfig.Resume, and all that the node had applied
// before its start. Until a leader has confirmed the state, it is true only while the node reaches no leader. Wait-free.
func (rp *Replica) Resumed() bool {
	r := rp.Running()
	return r != nil && r.resumable && (rp.resumption.serves.Load() || rp.freshness.Confirmed())
}

// Rebuilding reports whether the state may lack entries that this node had applied before its start, as after a power cut. The state
// may then have older settings than the log. Until Raft runs, that is not known. Wait-free.
func (rp *Replica) Rebuilding() bool {
	r := rp.Running()
	return r == nil || (r.rebuilt && !rp.freshness.Confirmed())
}

// WatchResumed keeps Resumed current until a leader has confirmed the state, or the node ends. If leaderExpected is false, the node
// resumes at once. reachesLeader asks the other members.
//
// Raft alone cannot tell an outage from a leader that still calls this node's previous address. If the node resumed in that case, it
// would accept revoked keys, and a rolling restart would stop the next voter too early.
func (rp *Replica) WatchResumed(r *Raft, settings RaftSettings, leaderExpected bool, reachesLeader func(context.Context) bool) {
	if !r.resumable {
		return
	}
	rp.resumption.serves.Store(!leaderExpected)
	interval := max(settings.ElectionTime()/resumeSearches, peer.StatusTimeout)
	searches := time.Tick(interval)
	for tick.Receive(rp.cfg.Context, searches) {
		if rp.freshness.Confirmed() {
			return
		}
		if r.Leader() != "" {
			rp.resumption.contrary = 0 // a node that serves already goes on while it catches up
			continue
		}
		ctx, cancel := context.WithTimeout(rp.cfg.Context, interval)
		reached := reachesLeader(ctx)
		cancel()
		if rp.cfg.Context.Err() == nil && rp.resumption.note(reached) && reached {
			rp.cfg.Log.Warn("the cluster has a leader that does not reach this node: requests get a 503 until it does")
		}
	}
}

// CompleteUntil returns a time, by the cluster's clock, up to which the state has every acknowledged change. That is the time of its
// last entry or of its last proof of freshness, whichever is later. Call it before reading the state.
func (rp *Replica) CompleteUntil() time.Time {
	now := rp.cfg.Time.Now()
	age := now.Sub(time.UnixMilli(rp.cfg.FSM.Time()))
	if proven, ok := rp.freshness.Age(time.Now()); ok && (age < 0 || proven < age) { // a restore can put the log's time ahead
		age = proven
	}
	return now.Add(-max(age, 0))
}
