package ledger

import (
	"encoding/binary"
	"math"

	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/wire"
)

// A node that has lost its counters learns from others what it had spent, before its share can be restored. What it learns only
// lowers the share. So a missing, late or repeated list never lets it admit more than the restore has announced.
//
// A list is a series of entries, one for each [table.Spent]. The numbers are unsigned varints.
//
//	entry  ID (16 bytes) · tenant · window in seconds · algorithm · Limit · Burst · N · Used · Net · Reported

// AppendSpent appends one entry to a list.
func AppendSpent(list []byte, s *table.Spent) []byte {
	list = append(list, s.ID[:]...)
	for _, n := range [...]int64{int64(s.Tenant), s.Span.Window(), int64(s.Alg), s.Limit, s.Burst, s.N, s.Used, s.Net, int64(rule.Bit(s.Reported))} {
		list = binary.AppendUvarint(list, uint64(n))
	}
	return list
}

// readSpent reads one entry. It sets r.Bad if the entry is malformed.
func readSpent(r *wire.Reader) (s table.Spent) {
	s.ID = r.BucketID()
	s.Tenant = rule.Tenant(r.Bounded(math.MaxUint32))
	s.Span, s.Alg = rule.SpanOf(r.Bounded(math.MaxInt32)), rule.Algorithm(r.Bounded(math.MaxUint8))
	s.Limit, s.Burst = r.Bounded(rule.MaxLimit), r.Bounded(rule.MaxLimit)
	s.N, s.Used, s.Net = r.Bounded(math.MaxUint32), r.Bounded(rule.MaxWireUnit), r.Bounded(rule.MaxWireUnit)
	s.Reported = r.Bounded(1) == 1
	rl, wholeUnits := s.Rule(), s.Used%rule.Unit == 0 && s.Net%rule.Unit == 0
	r.Bad = r.Bad || !rule.ValidRule(&rl) || (s.Alg != rule.TokenBucket && !wholeUnits)
	return s
}

// HeardOf returns a list of what a node has spent in windows of a minute or more, according to its updates. For token buckets, only the
// updates of its processes before the incarnation inc count. The list ends once it has maxBytes. The caller must hold no shard's lock.
func (l *Ledger) HeardOf(t rule.Instant, node string, inc uint64, maxBytes int) (list []byte) {
	peer, known := l.Peers.Find(node)
	if !known {
		return nil
	}
	add := func(s *table.Spent) {
		if len(list) < maxBytes {
			list = AppendSpent(list, s)
		}
	}
	for i := range l.Shards {
		sh := &l.Shards[i]
		sh.Mu.Lock()
		if !sh.Closed {
			sh.All(func(b *table.Bucket) {
				switch {
				case int64(b.Span) < rule.RecordedMillis:
				case b.Alg == rule.TokenBucket:
					l.Tokens.HeardOf(b, peer, inc, t, add)
				default:
					l.Windows.HeardOf(b, peer, t, add)
				}
			})
		}
		sh.Mu.Unlock()
	}
	return list
}

// Learn takes a list of what a node had spent. That is this node, or a removed node whose shares it has inherited. Learn reports
// whether the list was well-formed and the table had room for it. The caller must hold no shard's lock.
func (l *Ledger) Learn(t rule.Instant, node string, list []byte) (complete bool) {
	peer, complete := l.Peers.Add(node)
	var tokens []table.Spent
	for r := (wire.Reader{B: list}); len(r.B) > 0; {
		s := readSpent(&r)
		switch {
		case r.Bad:
			return false
		case s.Alg != rule.TokenBucket:
			complete = l.Windows.Learn(t, peer, &s) && complete
		case node == l.Self:
			tokens = append(tokens, s)
		}
	}
	l.Tokens.Learn(t, tokens)
	return complete
}
