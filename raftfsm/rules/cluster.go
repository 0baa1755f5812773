package rules

import (
	"encoding/binary"
	"math"

	"sluice/raftfsm/record"
	"sluice/raftfsm/shares"
	"sluice/raftfsm/state"
)

func initCluster(b *Batch, c state.InitCluster) state.Result {
	if b.has(record.AtSecrets) {
		return refuse(state.CodeConflict)
	}
	if c.Secrets.ClusterID == "" || len(c.Secrets.ClusterID) > maxID || !validID(c.SigningKey.ID) {
		return refuse(state.CodeInvalid)
	}
	b.store(record.AtSecrets, c.Secrets)
	b.store(record.SigningKey.Numbered(1), c.SigningKey)
	b.touch(state.OnEverything)
	return state.Result{}
}

func appendAudit(b *Batch, c state.AppendAudit) state.Result {
	audit(b, c.Events)
	return state.Result{}
}

// maxSigningKeys is more than there can be: keys that verify nothing any more go when a new one comes.
const maxSigningKeys = 1000

func putSigningKey(b *Batch, c state.PutSigningKey) state.Result {
	if !validID(c.Key.ID) {
		return refuse(state.CodeInvalid)
	}
	var sequence, earlier uint64
	var newest, before state.SigningKey
	for _, r := range b.scan(record.SigningKey.Prefix(), nil, maxSigningKeys) {
		key := load[state.SigningKey](b, r.key)
		if key == nil {
			continue
		}
		if key.ID == c.Key.ID {
			return refuse(state.CodeConflict)
		}
		before, earlier = newest, sequence
		newest, sequence = *key, binary.BigEndian.Uint64(r.key[1:])
		if key.VerifiesTo != 0 && key.VerifiesTo < c.Key.CreatedAt {
			b.delete(r.key)
		}
	}
	if newest.ID != c.PreviousID {
		return refuse(state.CodeConflict)
	}
	if newest.SignsFrom > c.Key.CreatedAt && before.VerifiesTo >= c.Key.CreatedAt && b.level() >= 3 {
		// The newest has signed nothing: it goes, and the one before it signs on until the new one does.
		b.delete(record.SigningKey.Numbered(sequence))
		before.VerifiesTo = c.PreviousVerifiesTo
		b.store(record.SigningKey.Numbered(earlier), before)
	} else if sequence != 0 {
		newest.VerifiesTo = c.PreviousVerifiesTo
		b.store(record.SigningKey.Numbered(sequence), newest)
	}
	b.store(record.SigningKey.Numbered(sequence+1), c.Key)
	b.touch(state.OnSigningKeys)
	audit(b, c.Audit)
	return state.Result{}
}

func setRoster(b *Batch, c state.SetRoster) state.Result {
	if len(c.Nodes) == 0 || len(c.Nodes) > maxNodes {
		return refuse(state.CodeInvalid)
	}
	seen := make(map[string]bool, len(c.Nodes))
	for _, node := range c.Nodes {
		if !validID(node) || seen[node] {
			return refuse(state.CodeInvalid)
		}
		seen[node] = true
	}
	limiter := loadLimiter(b)
	for _, node := range c.Nodes {
		if shares.HasLeft(&limiter, node) {
			return refuse(state.CodeConflict)
		}
	}
	var newest uint64
	if n := len(limiter.Rosters); n > 0 {
		newest = limiter.Rosters[n-1].Index
	}
	if newest != c.PreviousIndex {
		return refuse(state.CodeConflict)
	}
	shares.AddRoster(&limiter, c.Nodes, b.at.Index, b.level())
	shares.Prune(&limiter, c.KeepFrom, func(id string) bool {
		node := load[state.NodeInfo](b, record.Node.Key(id))
		return node != nil && node.RemovedAt == 0
	})
	storeLimiter(b, limiter)
	audit(b, c.Audit)
	return state.Result{}
}

func leave(b *Batch, c state.Leave) state.Result {
	if !validID(c.Leaver) || !validID(c.Heir) || c.Leaver == c.Heir || len(c.List) != record.HashSize || c.Mark < 0 {
		return refuse(state.CodeInvalid)
	}
	limiter := loadLimiter(b)
	if shares.HasLeft(&limiter, c.Leaver) || shares.HasLeft(&limiter, c.Heir) || len(limiter.Leaves) >= maxLeaves {
		return refuse(state.CodeConflict)
	}
	if node := load[state.NodeInfo](b, record.Node.Key(c.Heir)); node != nil && node.RemovedAt != 0 || b.has(record.Gone.Key(c.Heir)) {
		return refuse(state.CodeConflict)
	}
	for _, l := range limiter.Leaves {
		if l.Heir == c.Leaver && l.Index > c.Applied {
			return refuse(state.CodeConflict)
		}
	}
	limiter.Leaves = append(limiter.Leaves, state.LeaveInfo{Index: b.at.Index, Leaver: c.Leaver, Heir: c.Heir, List: c.List, Mark: c.Mark})
	storeLimiter(b, limiter)
	audit(b, c.Audit)
	return state.Result{}
}

func putNode(b *Batch, c state.PutNode) state.Result {
	node := c.Node
	if !validID(node.ID) || len(node.Name) > maxName || len(node.PeerAddress) > maxName || len(node.GossipAddress) > maxName || len(node.Version) > maxName {
		return refuse(state.CodeInvalid)
	}
	key := record.Node.Key(node.ID)
	if b.has(record.Gone.Key(node.ID)) {
		return state.Result{} // it was removed long ago
	}
	if old := load[state.NodeInfo](b, key); old != nil {
		if node.JoinedAt == 0 {
			node.JoinedAt = old.JoinedAt
		}
		// An id is never used again: what was removed stays removed, whatever it still says of itself.
		if node.RemovedAt == 0 {
			node.RemovedAt = old.RemovedAt
		}
	}
	b.store(key, node)
	if node.RemovedAt != 0 {
		loseAllowances(b, node.ID)
	}
	if node.RemovedAt != 0 && b.level() >= 3 && !shares.Named(loadLimiter(b))[node.ID] {
		forgetNode(b, node.ID)
	}
	b.effects |= ChangedCluster
	return state.Result{}
}

// forgetNode keeps nothing of a node that was removed but its id, which must never come back.
func forgetNode(b *Batch, id string) {
	b.delete(record.Node.Key(id))
	b.put(record.Gone.Key(id), nil)
}

// pruneNodes forgets up to limit nodes that were removed and that nothing names any more.
func pruneNodes(b *Batch, limit int) int {
	var named map[string]bool
	count := 0
	for _, r := range b.scan(record.Node.Prefix(), nil, math.MaxInt) {
		node := load[state.NodeInfo](b, r.key)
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
		b.effects |= ChangedCluster
	}
	return count
}

func prune(b *Batch, c state.Prune) state.Result {
	limit := c.Max
	if limit <= 0 || limit > maxPrune {
		limit = maxPrune
	}
	count := 0
	if c.IdempotencyBefore > 0 {
		count += pruneByTime(b, record.IdempotencyAge, c.IdempotencyBefore, limit, func(_ int64, scope string) {
			b.delete(record.Idempotency.Key(scope))
		})
	}
	if c.SessionsBefore > 0 {
		count += pruneByTime(b, record.SessionEnd, c.SessionsBefore, limit, func(_ int64, id string) {
			if s := load[state.Session](b, record.Session.Key(id)); s != nil {
				b.delete(record.UserSession.Pair(s.UserID, id))
				b.delete(record.Session.Key(id))
				if s.EndedAt == 0 { // it may have expired only by the proposer's clock
					b.touch(state.OnRecord(id))
				}
			}
		})
	}
	if c.AuditBefore > 0 {
		count += pruneByTime(b, record.Audit, c.AuditBefore, limit, func(at int64, id string) {
			if event := load[state.AuditEvent](b, record.Audit.Timed(at, id)); event != nil && event.OrganizationID != "" {
				b.delete(record.OrgAuditKey(event.OrganizationID, at, id))
			}
			b.delete(record.AuditTime.Key(id))
		})
	}
	if c.RequestsBefore > 0 {
		count += b.requests.prune(b, c.RequestsBefore, limit)
	}
	if b.level() >= 3 {
		count += pruneNodes(b, limit)
		count += pruneInvitations(b, min(limit, maxPrunedInvitations))
	}
	if b.level() >= quotaLevel { // no new pledge removes the old ones any more
		count += pruneByTime(b, record.Pledge, record.TimeOf(b.get(record.AtHorizon)), limit, func(int64, string) {})
	}
	return state.Result{Count: count}
}

// pruneByTime removes up to limit records of an index by time, those before a time, and calls remove for each first.
func pruneByTime(b *Batch, prefix record.Kind, before int64, limit int, remove func(at int64, rest string)) int {
	count := 0
	for _, r := range b.scan(prefix.Prefix(), nil, limit) {
		at := record.TimeOf(r.key[1:])
		if at >= before {
			break
		}
		remove(at, string(r.key[9:]))
		b.delete(r.key)
		count++
	}
	return count
}
