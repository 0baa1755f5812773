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

// When the roster changes, a node's new share of a token bucket starts empty, because the previous holder may have spent the
// tokens. A spend summary shows which tokens were really spent: the node asks all other nodes when they last touched each bucket.
//
// It is safe to add tokens on the evidence of a summary. Imagine one ideal, central bucket that sees all requests. The limit
// holds as long as the nodes together have no more tokens than that bucket. There are two cases:
//
//  1. No node has touched the bucket for as long as it takes to fill. Then the ideal bucket is full, and every node may fill
//     its share.
//  2. A node's share was full and then shrank, say from 5 tokens to 3, and no node has touched the bucket since. Then the ideal
//     bucket still has the other 2 tokens, so the node may take them back when its share grows again.
//
// Each node can reason like this alone, so the nodes need not agree on a summary.
//
// An encoded summary has the following format. The capitalized names are fields of roster.SpendSummary. The numbers are unsigned
// varints, and each element of Ages is one byte (see AgeCode).
//
//	magic (8 bytes) · Known · Due · Taken · length of the node IDs · the node IDs, one on each line · Ages

const (
	summaryMagic = "SLCENSU1"
	// SummaryName is the name of the file in which an heir keeps the removed nodes' summary of when they last spent tokens.
	SummaryName = "limits.census"
	// maxSummaryNames bounds the total bytes of the node IDs in an encoded summary.
	maxSummaryNames = 1 << 16
	// MaxSummary bounds the bytes that [EncodeSummary] returns.
	MaxSummary = mapped.MaxSummarySlots + maxSummaryNames + 64
	// maxSummaries is how many summaries of the cluster's spending a node keeps. The newest one is not always enough: it knows
	// nothing about the spending of nodes that have died, so an older one may reach further into the past.
	maxSummaries = 3
	// AgeUntouched is the age code for buckets that have no recent spending.
	AgeUntouched = 255
)

// AgeCode encodes a duration in one byte. It rounds the duration down to whole seconds with four significant bits, so 100 s
// become 96 s.
func AgeCode(nanos int64) byte {
	s := uint64(min(max(nanos, 0), rule.MaxRefill) / 1e9)
	e := max(bits.Len64(s)-4, 0)
	return byte(uint64(e)<<3 + s>>e)
}

// AgeOf returns the nanoseconds that a result of AgeCode stands for.
func AgeOf(code byte) int64 {
	e := max(int64(code>>3)-1, 0)
	return min((int64(code)-e<<3)<<e, rule.MaxRefill/1e9) * 1e9
}

// IdleFor returns for how many nanoseconds a bucket had been unused on all nodes when the summary c was collected (c.At). The
// parameter tag is a hash of the bucket's ID. The result untouched is true if c shows no recent spending: all tokens that it
// knows to have been spent have been refilled since.
func IdleFor(c *roster.SpendSummary, tag uint64) (nanos int64, untouched bool) {
	code := c.Ages[tag&uint64(len(c.Ages)-1)]
	nanos = c.Known
	if code != AgeUntouched {
		nanos = min(nanos, AgeOf(code))
	}
	// The nodes answered at any time up to c.Ended, and a borrower may spend tokens for as long as their lease lasts.
	return nanos - (c.Ended - c.At) - rule.LeaseNanos - rule.GraceNanos, code == AgeUntouched
}

// later returns a copy of the spend summary c, brought forward to the time ms in Unix milliseconds. The summary must be that of
// removed nodes, which spend nothing more. The copy keeps each bucket's idle time unchanged, although time has passed. That is
// safe, because a shorter idle time can only lead to fewer tokens. Once enough time has passed for all buckets to refill, the
// copy shows no recent spending at all.
func later(c *roster.SpendSummary, ms int64) *roster.SpendSummary {
	d := *c
	passed := min(max(ms-c.Taken, 0), rule.MaxRefill/1e6) * 1e6
	d.Known = min(c.Known+passed, 2*rule.MaxRefill)
	d.Due = max(c.Due-passed, 0)
	if d.Due == 0 {
		d.Ages = []byte{AgeUntouched}
	}
	return &d
}

// EncodeSummary returns c in the format that is sent to other nodes and stored on disk.
func EncodeSummary(c *roster.SpendSummary) []byte {
	names := strings.Join(c.Nodes, "\n")
	// If the list is too long, drop its last entries, the nodes that were removed longest ago. The summary then proves nothing
	// about their spending, as if they had died.
	for len(names) > maxSummaryNames {
		names = names[:max(strings.LastIndexByte(names, '\n'), 0)]
	}
	b := []byte(summaryMagic)
	for _, v := range []int64{c.Known, c.Due, c.Taken, int64(len(names))} {
		b = binary.AppendUvarint(b, uint64(max(v, 0)))
	}
	return append(append(b, names...), c.Ages...)
}

// DecodeSummary decodes the result of [EncodeSummary]. It returns nil if b is malformed.
func DecodeSummary(b []byte) *roster.SpendSummary {
	b, ok := bytes.CutPrefix(b, []byte(summaryMagic))
	r := wire.Reader{B: b}
	c := &roster.SpendSummary{
		Known: r.Bounded(2 * rule.MaxRefill),
		Due:   r.Bounded(2 * rule.MaxRefill),
		Taken: r.Bounded(rule.MaxWireUnit),
	}
	names := int(r.Bounded(maxSummaryNames))
	ages := len(r.B) - names
	powerOfTwo := ages >= 1 && ages&(ages-1) == 0
	if !ok || r.Bad || !powerOfTwo || ages > mapped.MaxSummarySlots {
		return nil
	}
	c.Nodes = strings.Split(string(r.B[:names]), "\n")
	c.Ages = slices.Clone(r.B[names:])
	return c
}

// OwnSummary returns a summary of when this node last spent from each bucket. It includes the summaries that removed nodes have
// handed to this node. It returns nil if the node has no token file or is closed.
func (ev *Evidence) OwnSummary(t rule.Instant) *roster.SpendSummary {
	if ev.TokenFile == nil {
		return nil
	}
	c := &roster.SpendSummary{Nodes: []string{ev.tb.Self}, Taken: t.Millis, Ages: []byte{AgeUntouched}}
	for i := range ev.tb.Shards {
		open := ev.summarizeShard(i, t.Mono+ev.TokenFile.Ahead, c)
		if !open {
			return nil
		}
	}
	if left := ev.InheritedSummary.Load(); left != nil {
		c.Merge(later(left, min(t.Millis, ev.tb.View.Load().Horizon)-ev.tb.SlackMillis))
	}
	return c
}

// summarizeShard adds to the summary c when each of the shard's token buckets was last used. It reads these times from the token
// buckets' file, which has its own clock; fileClock is that clock's current time. It returns false if the shard is closed.
func (ev *Evidence) summarizeShard(shard int, fileClock int64, c *roster.SpendSummary) bool {
	sh, f := &ev.tb.Shards[shard], ev.TokenFile
	sh.Mu.Lock()
	defer sh.Mu.Unlock()
	if sh.Closed {
		return false
	}
	c.Known = min(fileClock-f.Since, 2*rule.MaxRefill)
	for i := shard; i < len(f.Sets) && f.Used.Load(); i += rule.ShardCount {
		f.Sets[i].Each(func(tag uint64, r *mapped.TokenRecord) {
			if !r.Within(1, fileClock) {
				return
			}
			c.Widen(min(8*mapped.TokenWays*len(f.Sets), mapped.MaxSummarySlots))
			age := max(fileClock-r.At.Load(), 0)
			c.Due = max(c.Due, r.Fill.Load()+mapped.RecordMargin-age)
			at, step := int(tag&uint64(len(c.Ages)-1)), len(c.Ages)
			if tag == 0 { // The shared record may stand for any bucket of its row.
				at = i
				step = len(f.Sets)
			}
			for ; at < len(c.Ages); at += step {
				c.Ages[at] = min(c.Ages[at], AgeCode(age))
			}
		})
	}
	return true
}

// Summaries returns the cluster's completed spend summaries, the newest first. The caller must not modify them.
func (ev *Evidence) Summaries() []*roster.SpendSummary {
	if list := ev.summaries.Load(); list != nil {
		return *list
	}
	return nil
}

// BeginSummary starts a summary of when the whole cluster last spent from each bucket, and returns this node's contribution. It
// returns nil while a roster change is pending or under way. The caller merges the other nodes' summaries into the result, and
// then calls EndSummary.
func (ev *Evidence) BeginSummary(t rule.Instant) *roster.SpendSummary {
	v := ev.tb.View.Load()
	if ps := ev.timeline.Governing(v, t); ps == nil || ps.First != v.Newest()+1 {
		return nil
	}
	c := ev.OwnSummary(t)
	if c != nil {
		c.At = t.Mono
		c.Roster = v.Newest()
	}
	return c
}

// EndSummary accepts the cluster's spend summary c as evidence for refilling buckets, and reports whether it did. The parameter
// running holds the IDs of the nodes whose summaries the caller has merged into c. These nodes must have been asked after
// BeginSummary. EndSummary refuses c if the roster has changed, if collecting took too long, or if a node of the roster has not
// answered.
//
// If c lacks the answer of a former member of the roster, that node may have spent any amount. The summary then reaches back only
// to the end of that node's share.
func (ev *Evidence) EndSummary(t rule.Instant, c *roster.SpendSummary, running []string) bool {
	rosters := ev.tb.View.Load().Rosters
	if len(rosters) == 0 || !ev.closeSummary(t, c, running, rosters[len(rosters)-1:]) {
		return false
	}
	list := []*roster.SpendSummary{c}
	for _, old := range ev.Summaries() {
		reachesFurther := old.Known+c.At-old.At > c.Known
		if len(list) < maxSummaries && reachesFurther {
			list = append(list, old)
		}
	}
	ev.summaries.Store(&list)
	if len(c.Ages) > 1 {
		ev.tb.MarkAllDirty() // The summary may have refilled buckets, so gossip their state again.
	}
	return true
}

// closeSummary completes the fields of the cluster's summary c. It reports false if the roster has changed, if collecting took too
// long, or if a node of the needed rosters is not in running.
func (ev *Evidence) closeSummary(t rule.Instant, c *roster.SpendSummary, running []string, needed []roster.Version) bool {
	v := ev.tb.View.Load()
	if v.Newest() != c.Roster || t.Mono-c.At > mapped.RecordMargin/2 {
		return false
	}
	lacks := func(r *roster.Version, nodes []string) bool {
		return ev.tb.Disabled.Keeps(rule.SummaryOfAll) &&
			slices.ContainsFunc(r.Peers, func(p uint16) bool { return !slices.Contains(nodes, ev.tb.Peers.At(p).ID) })
	}
	if slices.ContainsFunc(needed, func(r roster.Version) bool { return lacks(&r, running) }) {
		return false
	}
	i := len(v.Rosters) - 1
	for i > 0 && !lacks(&v.Rosters[i-1], c.Nodes) {
		i--
	}
	if from := v.Rosters[i].From; from != 0 {
		c.Known = min(c.Known, min(c.Taken-from-ev.timeline.PauseMillis(), rule.MaxRefill/1e6)*1e6)
	}
	c.Ended = t.Mono + 1
	return true
}

// InheritSummary takes over the spend summary c of a node that is being removed. It merges the previously inherited summary into
// c, and keeps c. From then on, OwnSummary covers the removed node too.
func (ev *Evidence) InheritSummary(t rule.Instant, c *roster.SpendSummary) {
	c.Taken = max(c.Taken, t.Millis)
	if left := ev.InheritedSummary.Load(); left != nil {
		c.Merge(later(left, min(t.Millis, ev.tb.View.Load().Horizon)-ev.tb.SlackMillis))
	}
	ev.InheritedSummary.Store(c)
}
