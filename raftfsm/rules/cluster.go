package rules

import (
	"cmp"
	"encoding/binary"
	"math"

	"sluice/raftfsm/batch"
	"sluice/raftfsm/record"
	"sluice/raftfsm/rules/storage"
	"sluice/raftfsm/rules/usage"
	"sluice/raftfsm/shares"
	"sluice/raftfsm/state"
)

func initCluster(b *batch.Batch, c state.InitCluster) state.Result {
	if b.Has(record.AtSecrets) {
		return batch.Refuse(state.CodeConflict)
	}
	if c.Secrets.ClusterID == "" || len(c.Secrets.ClusterID) > batch.MaxID || !batch.ValidID(c.SigningKey.ID) {
		return batch.Refuse(state.CodeInvalid)
	}
	b.Store(record.AtSecrets, c.Secrets)
	b.Store(record.SigningKey.Numbered(1), c.SigningKey)
	b.Touch(state.OnEverything)
	return state.Result{}
}

func appendAudit(b *batch.Batch, c state.AppendAudit) state.Result {
	batch.Audit(b, storage.WithinBudget(b, c.Events))
	return state.Result{}
}

// maxSigningKeys is more than there can be: keys that verify nothing any more go when a new one comes.
const maxSigningKeys = 1000

func putSigningKey(b *batch.Batch, c state.PutSigningKey) state.Result {
	if !batch.ValidID(c.Key.ID) {
		return batch.Refuse(state.CodeInvalid)
	}
	var sequence, earlier uint64
	var newest, before state.SigningKey
	for _, r := range b.Scan(record.SigningKey.Prefix(), nil, maxSigningKeys) {
		key := batch.Load[state.SigningKey](b, r.Key)
		if key == nil {
			continue
		}
		if key.ID == c.Key.ID {
			return batch.Refuse(state.CodeConflict)
		}
		before, earlier = newest, sequence
		newest, sequence = *key, binary.BigEndian.Uint64(r.Key[1:])
		if key.VerifiesTo != 0 && key.VerifiesTo < c.Key.CreatedAt {
			b.Delete(r.Key)
		}
	}
	if newest.ID != c.PreviousID {
		return batch.Refuse(state.CodeConflict)
	}
	if newest.SignsFrom > c.Key.CreatedAt && before.VerifiesTo >= c.Key.CreatedAt && b.Level() >= replacedSigningKeysLevel {
		// The newest has signed nothing: it goes, and the one before it signs on until the new one does.
		b.Delete(record.SigningKey.Numbered(sequence))
		before.VerifiesTo = c.PreviousVerifiesTo
		b.Store(record.SigningKey.Numbered(earlier), before)
	} else if sequence != 0 {
		newest.VerifiesTo = c.PreviousVerifiesTo
		b.Store(record.SigningKey.Numbered(sequence), newest)
	}
	b.Store(record.SigningKey.Numbered(sequence+1), c.Key)
	b.Touch(state.OnSigningKeys)
	batch.Audit(b, c.Audit)
	return state.Result{}
}

func setRoster(b *batch.Batch, c state.SetRoster) state.Result {
	if len(c.Nodes) == 0 || len(c.Nodes) > maxNodes {
		return batch.Refuse(state.CodeInvalid)
	}
	seen := make(map[string]bool, len(c.Nodes))
	for _, node := range c.Nodes {
		if !batch.ValidID(node) || seen[node] {
			return batch.Refuse(state.CodeInvalid)
		}
		seen[node] = true
	}
	limiter := loadLimiter(b)
	for _, node := range c.Nodes {
		if shares.HasLeft(&limiter, node) {
			return batch.Refuse(state.CodeConflict)
		}
	}
	var newest uint64
	if n := len(limiter.Rosters); n > 0 {
		newest = limiter.Rosters[n-1].Index
	}
	if newest != c.PreviousIndex {
		return batch.Refuse(state.CodeConflict)
	}
	shares.AddRoster(&limiter, c.Nodes, b.At.Index, b.Level())
	shares.Prune(&limiter, c.KeepFrom, func(id string) bool {
		node := batch.Load[state.NodeInfo](b, record.Node.Key(id))
		return node != nil && node.RemovedAt == 0
	})
	storeLimiter(b, limiter)
	batch.Audit(b, c.Audit)
	return state.Result{}
}

func leave(b *batch.Batch, c state.Leave) state.Result {
	if !batch.ValidID(c.Leaver) || !batch.ValidID(c.Heir) || c.Leaver == c.Heir || len(c.List) != record.HashSize || c.Mark < 0 {
		return batch.Refuse(state.CodeInvalid)
	}
	limiter := loadLimiter(b)
	if shares.HasLeft(&limiter, c.Leaver) || shares.HasLeft(&limiter, c.Heir) || len(limiter.Leaves) >= maxLeaves {
		return batch.Refuse(state.CodeConflict)
	}
	if node := batch.Load[state.NodeInfo](b, record.Node.Key(c.Heir)); node != nil && node.RemovedAt != 0 || b.Has(record.Gone.Key(c.Heir)) {
		return batch.Refuse(state.CodeConflict)
	}
	for _, l := range limiter.Leaves {
		if l.Heir == c.Leaver && l.Index > c.Applied {
			return batch.Refuse(state.CodeConflict)
		}
	}
	limiter.Leaves = append(limiter.Leaves, state.LeaveInfo{Index: b.At.Index, Leaver: c.Leaver, Heir: c.Heir, List: c.List, Mark: c.Mark})
	storeLimiter(b, limiter)
	batch.Audit(b, c.Audit)
	return state.Result{}
}

func putNode(b *batch.Batch, c state.PutNode) state.Result {
	node := c.Node
	if !batch.ValidID(node.ID) || len(node.Name) > maxName || len(node.PeerAddress) > maxName || len(node.GossipAddress) > maxName || len(node.Version) > maxName {
		return batch.Refuse(state.CodeInvalid)
	}
	key := record.Node.Key(node.ID)
	if b.Has(record.Gone.Key(node.ID)) {
		return state.Result{} // it was removed long ago
	}
	node.Standby = false
	if old := batch.Load[state.NodeInfo](b, key); old != nil {
		node.Standby = old.Standby
		node.JoinedAt = cmp.Or(node.JoinedAt, old.JoinedAt)
		// An id is never used again: what was removed stays removed, whatever it still says of itself.
		if node.RemovedAt == 0 {
			node.RemovedAt = old.RemovedAt
		} else if old.RemovedAt == 0 {
			usage.LoseNode(b, node.ID)
		}
	}
	b.Store(key, node)
	if node.RemovedAt != 0 {
		loseAllowances(b, node.ID)
	}
	if node.RemovedAt != 0 && b.Level() >= forgottenNodesLevel && !shares.Named(loadLimiter(b))[node.ID] {
		forgetNode(b, node.ID)
	}
	b.Note(batch.ChangedCluster)
	return state.Result{}
}

func setStandby(b *batch.Batch, c state.SetStandby) state.Result {
	if !batch.ValidID(c.Node) {
		return batch.Refuse(state.CodeNotFound)
	}
	key := record.Node.Key(c.Node)
	node := batch.Load[state.NodeInfo](b, key)
	if node == nil {
		return batch.Refuse(state.CodeNotFound)
	}
	node.Standby = c.Standby
	b.Store(key, *node)
	b.Note(batch.ChangedCluster)
	return state.Result{}
}

// forgetNode keeps nothing of a node that was removed but its id, which must never come back.
func forgetNode(b *batch.Batch, id string) {
	b.Delete(record.Node.Key(id))
	b.Put(record.Gone.Key(id), nil)
}

// pruneNodes forgets up to limit nodes that were removed and that nothing names any more.
func pruneNodes(b *batch.Batch, limit int) int {
	var named map[string]bool
	count := 0
	for _, r := range b.Scan(record.Node.Prefix(), nil, math.MaxInt) {
		node := batch.Load[state.NodeInfo](b, r.Key)
		if node == nil || node.RemovedAt == 0 {
			continue
		}
		if named == nil {
			named = shares.Named(loadLimiter(b))
		}
		if named[node.ID] {
			continue
		}
		if count == limit {
			break
		}
		forgetNode(b, node.ID)
		count++
	}
	if count > 0 {
		b.Note(batch.ChangedCluster)
	}
	return count
}

func prune(b *batch.Batch, c state.Prune) state.Result {
	limit := c.Max
	if limit <= 0 || limit > maxPrune {
		limit = maxPrune
	}
	count := 0
	if pruneOwners(b) {
		count = limit // so that the leader goes on at once
	}
	if c.IdempotencyBefore > 0 {
		count += batch.PruneByTime(b, record.IdempotencyAge, c.IdempotencyBefore, limit, func(_ int64, scope string) {
			b.Delete(record.Idempotency.Key(scope))
		})
	}
	if c.SessionsBefore > 0 {
		count += batch.PruneByTime(b, record.SessionEnd, c.SessionsBefore, limit, func(_ int64, id string) {
			if s := batch.Load[state.Session](b, record.Session.Key(id)); s != nil {
				b.Delete(record.UserSession.Pair(s.UserID, id))
				b.Delete(record.Session.Key(id))
				if s.EndedAt == 0 { // it may have expired only by the proposer's clock
					b.Touch(state.OnRecord(id))
				}
			}
		})
	}
	if c.AuditBefore > 0 {
		count += batch.PruneByTime(b, record.Audit, c.AuditBefore, limit, func(at int64, id string) {
			if event := batch.Load[state.AuditEvent](b, record.Audit.Timed(at, id)); event != nil && event.OrganizationID != "" {
				b.Delete(record.OrgAuditKey(event.OrganizationID, at, id))
			}
			b.Delete(record.AuditTime.Key(id))
		})
	}
	if c.RequestsBefore > 0 {
		count += b.PruneRequests(c.RequestsBefore, limit)
	}
	if b.Level() >= forgottenNodesLevel {
		count += pruneNodes(b, limit)
		count += pruneInvitations(b, min(limit, maxPrunedInvitations))
	}
	if b.Level() >= quotasInLogLevel { // no new pledge removes the old ones any more
		count += batch.PruneByTime(b, record.Pledge, record.TimeOf(b.Get(record.AtHorizon)), limit, func(int64, string) {})
	}
	return state.Result{Count: count}
}
