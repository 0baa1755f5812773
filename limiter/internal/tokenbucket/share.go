package tokenbucket

import (
	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
)

// This file divides a bucket's burst and its rate among the nodes. All results are milliunits, because shares need not be whole
// tokens. The burst is divided like the limit of a window (see rule.Divide), so a small burst lies whole on the bucket's first node.
//
// The rate is always divided evenly, and the first node claims what the others spill (see whole.go). If the rate followed the
// burst, two nodes that know different bursts would both use the same refill.

// ownBurst returns this node's share of a burst.
func ownBurst(b *table.Bucket, p *roster.Phase, burst int64) int64 {
	return minPortion(b, p, burst, true)
}

// ownRate returns what this node gains in each window under the given limit.
func ownRate(b *table.Bucket, p *roster.Phase, limit int64) int64 {
	return minPortion(b, p, limit, false)
}

// minPortion returns this node's share of a limit or a burst. If p.Rosters holds several rosters, as it does after a roster change,
// the smallest share applies. If it is empty, the result is 0.
func minPortion(b *table.Bucket, p *roster.Phase, units int64, ofBurst bool) int64 {
	if len(p.Rosters) == 0 {
		return 0
	}
	if p.Away && b.Span.Short() {
		return 0 // A stand-in may still lend this share, so using it here too would double it.
	}
	share, rosters := rule.Forever, p.Rosters
	if skipsPause(b, p) {
		rosters = rosters[1:]
	}
	for i := range rosters {
		r, reserved := &rosters[i], int64(0)
		if ofBurst {
			reserved = r.Reserved(units)
		}
		share = min(share, portion(b, r, units*rule.Unit, reserved*rule.Unit, p.Inherits))
	}
	return share
}

// portion returns this node's share of an amount under the roster r. The parameter reserved is as for rule.Divide.
//
// If heir is true, the result includes the shares that this node has inherited from removed nodes. An overflow bucket never
// includes inherited shares.
func portion(b *table.Bucket, r *roster.Version, amount, reserved int64, heir bool) (share int64) {
	if r.Self < 0 {
		return 0
	}
	if r.Holds == nil || !heir || b.Overflow {
		if r.Self >= r.Size {
			return 0
		}
		return table.ShareOf(b, r, r.Self, amount, reserved)
	}
	for _, slot := range r.Holds[r.Self] {
		share += table.ShareOf(b, r, slot, amount, reserved)
	}
	return share
}

// heldShares returns how many shares the node at position pos of r holds.
func heldShares(r *roster.Version, pos int) int64 {
	if r.Holds == nil {
		return 1
	}
	return int64(len(r.Holds[pos]))
}

// peerRate returns what the node at position pos of r gains in each window under the given limit. The result is rounded up, which is
// accurate enough for estimates about peers.
func peerRate(r *roster.Version, pos int, limit int64) int64 {
	return rule.CeilDiv(limit*rule.Unit, int64(r.Size)) * heldShares(r, pos)
}

// peerBurst returns the share of a burst that the node at position pos of r holds. It is rounded up, as in peerRate.
func peerBurst(b *table.Bucket, r *roster.Version, pos int, burst int64) int64 {
	reserved := r.Reserved(burst)
	if reserved == 0 {
		return peerRate(r, pos, burst)
	}
	others := rule.CeilDiv((burst-reserved)*rule.Unit, int64(r.Size-1))
	if r.Holder(table.FirstNode(b, r)) == pos {
		return reserved*rule.Unit + others*(heldShares(r, pos)-1)
	}
	return others * heldShares(r, pos)
}

// slowestBurst returns rule.SlowestBurst under the newest roster in force. A node may take its share for full only if the bucket has
// had time to gain that many tokens. Earlier, the node would credit refill that its peers have not given.
func slowestBurst(ps *roster.Phases, burst int64) int64 {
	r := ps.Roster()
	if r == nil {
		return burst
	}
	return rule.SlowestBurst(burst, r.Size, r.Whole)
}
