package rules

import (
	"slices"

	"sluice/raftfsm/record"
	"sluice/raftfsm/shares"
	"sluice/raftfsm/state"
)

func recoverCluster(b *Batch, c state.RecoverCluster) state.Result {
	if c.ClusterID == "" || len(c.ClusterID) > maxID || c.ClusterID == c.Previous || !validID(c.Node) || len(c.Lost) > maxNodes {
		return refuse(state.CodeInvalid)
	}
	for i, node := range c.Lost {
		if !validID(node) || node == c.Node || slices.Contains(c.Lost[:i], node) {
			return refuse(state.CodeInvalid)
		}
	}
	secrets := load[state.ClusterSecrets](b, record.AtSecrets)
	if secrets == nil || secrets.ClusterID != c.Previous {
		return refuse(state.CodeConflict)
	}
	secrets.ClusterID = c.ClusterID
	b.store(record.AtSecrets, *secrets)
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
		limiter.Rosters = append(limiter.Rosters, state.Roster{Index: b.at.Index, From: since, Nodes: lost})
	}
	limiter.Horizon = max(limiter.Horizon, c.Until)
	shares.EndStandIns(&limiter)
	storeLimiter(b, limiter)

	for _, id := range c.Lost {
		loseAllowances(b, id)
		node := load[state.NodeInfo](b, record.Node.Key(id))
		if node == nil || node.RemovedAt != 0 {
			continue
		}
		node.RemovedAt = b.at.Time
		b.store(record.Node.Key(id), *node)
	}
	b.touch(state.OnEverything)
	b.effects |= ChangedCluster
	audit(b, c.Audit)
	return state.Result{}
}
