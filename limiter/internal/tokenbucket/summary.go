package tokenbucket

import (
	"bytes"
	"encoding/binary"
	"math/bits"
	"slices"
	"strings"

	"sluice/limiter/internal/mapped"
	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/wire"
)

// When the roster changes, a node's new part of a token bucket begins empty, because the previous holder may have spent it. A
// census finds out what was spent: a node asks all others when they last touched each bucket.
//
// Proof: the limit holds while the nodes together hold no more than one exact bucket would. If no node has touched a bucket for
// as long as it takes to fill, the exact bucket is full, and every node may fill its part. If no node has touched it since a
// part shrank, the exact bucket still has what was cut off, and the node may take that back. Nodes need not agree on a census.
//
//	magic (8) · known · due · taken · length of the nodes' ids · the ids, one on each line · cells
const (
	summaryMagic    = "SLCENSU1"
	SummaryName     = "limits.census"
	maxSummaryNames = 1 << 16
	// MaxSummary bounds the bytes that [Limiter.Census] returns.
	MaxSummary = mapped.MaxSummarySlots + maxSummaryNames + 64
	// maxSummaries are kept: an older one may know more, if a node has died since.
	maxSummaries = 3
	ageUntouched = 255
)

// ageCode rounds nanoseconds down to seconds with four significant bits.
func ageCode(nanos int64) byte {
	s := uint64(min(max(nanos, 0), rule.MaxRefill) / 1e9)
	e := max(bits.Len64(s)-4, 0)
	return byte(uint64(e)<<3 + s>>e)
}

func ageOf(code byte) int64 {
	e := max(int64(code>>3)-1, 0)
	return min((int64(code)-e<<3)<<e, rule.MaxRefill/1e9) * 1e9
}

// idleFor returns for how long before c.at a bucket was left alone, and whether all its known spending has come back.
func idleFor(c *roster.SpendSummary, tag uint64) (nanos int64, untouched bool) {
	code := c.Ages[tag&uint64(len(c.Ages)-1)]
	if nanos = c.Known; code != ageUntouched {
		nanos = min(nanos, ageOf(code))
	}
	return nanos - (c.Ended - c.At) - rule.LeaseNanos - rule.GraceNanos, code == ageUntouched
}

// later returns the census of nodes that have left as of ms. Its cells keep their ages until they are all due.
func later(c *roster.SpendSummary, ms int64) *roster.SpendSummary {
	d := *c
	passed := min(max(ms-c.Taken, 0), rule.MaxRefill/1e6) * 1e6
	if d.Known, d.Due = min(c.Known+passed, 2*rule.MaxRefill), max(c.Due-passed, 0); d.Due == 0 {
		d.Ages = []byte{ageUntouched}
	}
	return &d
}

func EncodeSummary(c *roster.SpendSummary) []byte {
	names := strings.Join(c.Nodes, "\n")
	for len(names) > maxSummaryNames { // the oldest leavers count as dead
		names = names[:max(strings.LastIndexByte(names, '\n'), 0)]
	}
	b := []byte(summaryMagic)
	for _, v := range []int64{c.Known, c.Due, c.Taken, int64(len(names))} {
		b = binary.AppendUvarint(b, uint64(max(v, 0)))
	}
	return append(append(b, names...), c.Ages...)
}

// DecodeSummary returns nil for bytes that encode did not write.
func DecodeSummary(b []byte) *roster.SpendSummary {
	b, ok := bytes.CutPrefix(b, []byte(summaryMagic))
	r := wire.Reader{B: b}
	c := &roster.SpendSummary{Known: r.Units(2 * rule.MaxRefill), Due: r.Units(2 * rule.MaxRefill), Taken: r.Units(rule.MaxWireUnit)}
	names := int(r.Units(maxSummaryNames))
	if n := len(r.B) - names; !ok || r.Bad || n < 1 || n > mapped.MaxSummarySlots || n&(n-1) != 0 {
		return nil
	}
	c.Nodes, c.Ages = strings.Split(string(r.B[:names]), "\n"), slices.Clone(r.B[names:])
	return c
}

// OwnSummary returns what this node has spent, and those that left it their census. It returns nil without a token file.
func (bs *Buckets) OwnSummary(t rule.Instant) *roster.SpendSummary {
	if bs.TokenFile == nil {
		return nil
	}
	c := &roster.SpendSummary{Nodes: []string{bs.Self}, Taken: t.Millis, Ages: []byte{ageUntouched}}
	for i := range bs.Shards {
		if !bs.summarizeShard(i, t.Mono+bs.TokenFile.Ahead, c) {
			return nil
		}
	}
	if left := bs.InheritedSummary.Load(); left != nil {
		c.Merge(later(left, min(t.Millis, bs.View.Load().Horizon)-bs.SlackMillis))
	}
	return c
}

func (bs *Buckets) summarizeShard(shard int, clock int64, c *roster.SpendSummary) bool {
	sh, f := &bs.Shards[shard], bs.TokenFile
	sh.Mu.Lock()
	defer sh.Mu.Unlock()
	if sh.Closed {
		return false
	}
	c.Known = min(clock-f.Since, 2*rule.MaxRefill)
	for i := shard; i < len(f.Sets) && f.Used.Load(); i += rule.ShardCount {
		f.Sets[i].Each(func(tag uint64, r *mapped.TokenRecord) {
			if !r.Within(1, clock) {
				return
			}
			c.Widen(min(8*mapped.TokenWays*len(f.Sets), mapped.MaxSummarySlots))
			age := max(clock-r.At.Load(), 0)
			c.Due = max(c.Due, r.Fill.Load()+mapped.RecordMargin-age)
			at, step := int(tag&uint64(len(c.Ages)-1)), len(c.Ages)
			if tag == 0 {
				at, step = i, len(f.Sets)
			}
			for ; at < len(c.Ages); at += step {
				c.Ages[at] = min(c.Ages[at], ageCode(age))
			}
		})
	}
	return true
}

// Summaries returns those that were taken, the newest first.
func (bs *Buckets) Summaries() []*roster.SpendSummary {
	if list := bs.summaries.Load(); list != nil {
		return *list
	}
	return nil
}

// BeginSummary returns this node's own census if one roster alone governs and no other is announced, otherwise nil.
func (bs *Buckets) BeginSummary(t rule.Instant) *roster.SpendSummary {
	v := bs.View.Load()
	if ps := bs.Governing(v, t); ps == nil || ps.First != v.Newest()+1 {
		return nil
	}
	c := bs.OwnSummary(t)
	if c != nil {
		c.At, c.Roster = t.Mono, v.Newest()
	}
	return c
}

// EndSummary puts c into force. It has merged the answers of the running nodes, which were asked after it began. A node that it
// does not cover may have spent anything for as long as it was in a roster.
func (bs *Buckets) EndSummary(t rule.Instant, c *roster.SpendSummary, running []string) bool {
	v := bs.View.Load()
	if v.Newest() != c.Roster || t.Mono-c.At > mapped.RecordMargin/2 {
		return false
	}
	lacks := func(r *roster.Version, nodes []string) bool {
		return bs.Disabled&rule.SummaryOfAll == 0 && slices.ContainsFunc(r.Peers, func(p uint16) bool { return !slices.Contains(nodes, bs.Peers.At(p).ID) })
	}
	i := len(v.Rosters) - 1
	if lacks(&v.Rosters[i], running) {
		return false
	}
	for i > 0 && !lacks(&v.Rosters[i-1], c.Nodes) {
		i--
	}
	if from := v.Rosters[i].From; from != 0 {
		c.Known = min(c.Known, min(c.Taken-from-bs.pauseMillis(), rule.MaxRefill/1e6)*1e6)
	}
	c.Ended = t.Mono + 1
	list := []*roster.SpendSummary{c}
	for _, old := range bs.Summaries() {
		if len(list) < maxSummaries && old.Known+c.At-old.At > c.Known {
			list = append(list, old)
		}
	}
	bs.summaries.Store(&list)
	if len(c.Ages) > 1 {
		bs.MarkAllDirty() // the peers believe that this node holds less
	}
	return true
}

func (bs *Buckets) InheritSummary(t rule.Instant, c *roster.SpendSummary) {
	c.Taken = max(c.Taken, t.Millis)
	if left := bs.InheritedSummary.Load(); left != nil {
		c.Merge(later(left, min(t.Millis, bs.View.Load().Horizon)-bs.SlackMillis))
	}
	bs.InheritedSummary.Store(c)
}
