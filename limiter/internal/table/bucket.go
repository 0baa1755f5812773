package table

import (
	"slices"

	"sluice/limiter/internal/clock"
	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/wire"
)

const (
	TransferLoan wire.TransferKind = 0 // or a return

	maxTransferCounters = 1024 // in one part
)

// Subwindow holds this node's counts of a bucket in one part of a window, in grains.
type Subwindow struct {
	N         int64
	Used      int64 // spent here
	Given     int64 // handed to others, debited before they heard of it
	Received  int64 // handed to this node's present incarnation, and what its record proves of earlier ones
	Transfers []wire.TransferCounter
	Slot      int32 // of a fixed window's record, NoSlot for none
	// Lost means that this node may have acted in a fixed window and cannot prove what it did: its base share there is 0.
	Lost bool
	// For the auditor (audit.go): used may still fall; the window was audited; 0 if no request was refused, otherwise 1 + the
	// 254ths of the limit that were left then.
	Inexact bool
	Audited bool
	Refused uint8
}

const NoSlot int32 = -1

func (w *Subwindow) Net() int64 { return w.Used + w.Given - w.Received }

// touched reports whether the node has spent or given in the window.
func (w *Subwindow) touched() bool { return w.Used+w.Given > 0 }

// counter finds the cell with the ends and the kind of key. w may be nil.
func (w *Subwindow) counter(key wire.TransferCounter) *wire.TransferCounter {
	for i := 0; w != nil && i < len(w.Transfers); i++ {
		if c := &w.Transfers[i]; c.Peer == key.Peer && c.Inc == key.Inc && c.Out == key.Out && c.Kind == key.Kind {
			return c
		}
	}
	return nil
}

func (w *Subwindow) Transferred(key wire.TransferCounter) int64 {
	if c := w.counter(key); c != nil {
		return c.Value
	}
	return 0
}

// AddTransfer adds x to a cell, and returns it; nil if there are too many.
func (w *Subwindow) AddTransfer(key wire.TransferCounter, x int64) *wire.TransferCounter {
	c := w.counter(key)
	if c == nil {
		if len(w.Transfers) >= maxTransferCounters {
			return nil
		}
		key.Value = 0
		w.Transfers = append(w.Transfers, key)
		c = &w.Transfers[len(w.Transfers)-1]
	}
	c.Value, c.After = c.Value+x, max(c.After, key.After)
	return c
}

// Bucket is one live bucket. Its shard's mutex guards it.
type Bucket struct {
	ID       rule.BucketID
	Span     rule.Span
	Alg      rule.Algorithm
	Overflow bool // an overflow cell, shared by buckets that found no room in the table
	Live     bool
	Dirty    bool // has counters that no packet has carried yet
	// recent: named since trim last came by.
	recent     bool
	Index      int32
	dirtyKind  int         // of its list of those with news
	ListAt     int32       // its place there
	Limit      int64       // as last asked for here
	Subwindows []Subwindow // in the order of time
	// Headroom lies next to the fields that are used with it. The packed form drops it.
	Headroom  Headroom
	Slots     []int32 // the records of a sliding window
	rank      [2]rankMemo
	Peers     []PeerState            // what peers said of themselves
	transfers []wire.TransferCounter // backing of windows' cells that came out of the packed form
	Ask       ask
	Tokens    *Tokens      // of a token bucket, which has no windows
	Spare     *Tokens      // memory for the next one
	First     [3]Subwindow // wins' first backing
}

// rankMemo saves computing the rendezvous order for each request.
type rankMemo struct {
	roster uint64 // index + 1
	rank   int32
}

// Find returns the counts of part n, or nil.
func (b *Bucket) Find(n int64) *Subwindow {
	for i := len(b.Subwindows) - 1; i >= 0 && b.Subwindows[i].N >= n; i-- {
		if b.Subwindows[i].N == n {
			return &b.Subwindows[i]
		}
	}
	return nil
}

// Open finds or makes the counts of part n. Pointers to other parts become invalid.
func (b *Bucket) Open(n int64) *Subwindow {
	i := len(b.Subwindows)
	for i > 0 && b.Subwindows[i-1].N >= n {
		i--
	}
	if i == len(b.Subwindows) || b.Subwindows[i].N != n {
		b.Subwindows = slices.Insert(b.Subwindows, i, Subwindow{N: n, Slot: NoSlot})
	}
	return &b.Subwindows[i]
}

// reset resets b, and keeps what it has allocated.
func (b *Bucket) reset() {
	*b = Bucket{Index: b.Index, Subwindows: b.Subwindows[:0], Slots: b.Slots[:0], Peers: b.Peers[:0], transfers: b.transfers[:0], Spare: b.TokenMemory()}
}

// PeerState is what a peer last said of a bucket, and how this node's asks to it stand.
type PeerState struct {
	Peer       uint16
	Denied     uint8 // answers in a row that gave nothing, though the peer had something
	Unanswered bool  // the last ask has had no answer
	Inc        uint64
	Seq        uint64 // of the packet that the counters came in; a lower one is old news
	// The last ask: its sequence (0 once it is answered or given up), part, grains and monotonic time.
	AskSeq                         uint64
	AskSubwindow, AskWant, AskSent int64
	// quietTo is the monotonic time before which the peer is not asked again for AskSubwindow.
	BackoffUntil int64
	wire.Counters
}

// Headroom is what the last admission found out about a bucket of windows. The zero value covers nothing.
type Headroom struct {
	View      *roster.View
	History   *clock.History
	From, To  int64 // the clock readings that it holds for, to excluded
	Subwindow int64
	Available int64 // units that can be spent before the node must ask ahead, or tell its peers sooner
	Remaining int64 // Verdict.Remaining
	ResetAt   int64 // Verdict.ResetAtMillis
	DirtyKind uint8 // of the bucket's news
	Stale     bool  // the bucket may have changed since
}

// OwnRank is this node's place in the bucket's rendezvous order, which must have one.
func OwnRank(tb *Table, b *Bucket, r *roster.Version) int32 {
	memo := &b.rank[r.Index&1]
	if memo.roster != r.Index+1 {
		*memo = rankMemo{roster: r.Index + 1, rank: int32(r.Rank(rule.LowHash(&b.ID), r.Self))}
	}
	return memo.rank
}

// OtherName returns the other name of a sliding window that is handed back.
func OtherName(v *roster.View, b *Bucket) (id rule.BucketID, ok bool) {
	if v.Generations != nil && b.Alg == rule.SlidingWindow {
		id, ok = v.Generations.OtherNames[b.ID]
	}
	return id, ok
}

// Is reports whether b is the bucket of a rule: names come from packets.
func (b *Bucket) Is(rl *rule.Rule) bool {
	return b.Span == rule.SpanOf(rl.Window) && b.Alg == rl.Algorithm
}

func (b *Bucket) Grid() rule.Grid { return rule.NewGrid(b.Span, b.Alg) }
