package rules

import (
	"slices"

	"sluice/raftfsm/batch"
	"sluice/raftfsm/record"
	"sluice/raftfsm/rules/usage"
	"sluice/raftfsm/shares"
	"sluice/raftfsm/state"
)

func recoverCluster(b *batch.Batch, c state.RecoverCluster) state.Result {
	if c.ClusterID == "" || len(c.ClusterID) > batch.MaxID || c.ClusterID == c.Previous || !batch.ValidID(c.Node) || len(c.Lost) > maxNodes {
		return batch.Refuse(state.CodeInvalid)
	}
	for i, node := range c.Lost {
		if !batch.ValidID(node) || node == c.Node || slices.Contains(c.Lost[:i], node) {
			return batch.Refuse(state.CodeInvalid)
		}
	}
	secrets := batch.Load[state.ClusterSecrets](b, record.AtSecrets)
	if secrets == nil || secrets.ClusterID != c.Previous {
		return batch.Refuse(state.CodeConflict)
	}
	secrets.ClusterID = c.ClusterID
	b.Store(record.AtSecrets, *secrets)
	// Older versions cannot speak Raft with a recovered cluster. The level tells them so when they ask to join.
	if level := raiseLevel(b, state.RaiseLevel{Level: state.LevelOf(state.TypeRecoverCluster)}); level.Refused != "" {
		return level
	}

	limiter := loadLimiter(b)
	// If this node was the only member, no other node can have opened a window.
	if len(limiter.Rosters) > 0 && len(c.Lost) > 0 {
		since := min(c.Since, limiter.Horizon)
		limiter.Rosters = slices.DeleteFunc(limiter.Rosters, func(r state.Roster) bool { return r.Index > c.Committed || r.From > since })
		limiter.Leaves = slices.DeleteFunc(limiter.Leaves, func(l state.LeaveInfo) bool { return l.Index > c.Committed })
		lost := slices.Sorted(slices.Values(c.Lost))
		limiter.Rosters = append(limiter.Rosters, state.Roster{Index: b.At.Index, From: since, Nodes: lost})
	}
	limiter.Horizon = max(limiter.Horizon, c.Until)
	shares.EndStandIns(&limiter)
	storeLimiter(b, limiter)

	usage.Recover(b, c)
	for _, id := range c.Lost {
		loseAllowances(b, id)
		node := batch.Load[state.NodeInfo](b, record.Node.Key(id))
		if node == nil || node.RemovedAt != 0 {
			continue
		}
		node.RemovedAt = b.At.Time
		b.Store(record.Node.Key(id), *node)
	}
	b.Touch(state.OnEverything)
	b.Note(batch.ChangedCluster)
	batch.Audit(b, c.Audit)
	return state.Result{}
}
