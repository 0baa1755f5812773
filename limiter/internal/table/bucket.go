package table

import (
	"slices"

	"sluice/limiter/internal/clock"
	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/wire"
)

const (
	CellLoan wire.CellKind = 0 // or a return

	maxCells = 1024 // in one part
)

// Window holds this node's counts of a bucket in one part of a window, in grains.
type Window struct {
	N        int64
	Used     int64 // spent here
	Given    int64 // handed to others, debited before they heard of it
	Received int64 // handed to this node's present incarnation, and what its record proves of earlier ones
	Cells    []wire.Cell
	Slot     int32 // of a fixed window's record, NoSlot for none
	// Lost means that this node may have acted in a fixed window and cannot prove what it did: its base share there is 0.
	Lost bool
	// For the auditor (audit.go): used may still fall; the window was audited; 0 if no request was refused, otherwise 1 + the
	// 254ths of the limit that were left then.
	Vague   bool
	Audited bool
	Refused uint8
}

const NoSlot int32 = -1

func (w *Window) Net() int64 { return w.Used + w.Given - w.Received }

// touched reports whether the node has spent or given in the window.
func (w *Window) touched() bool { return w.Used+w.Given > 0 }

// cell finds the cell with the ends and the kind of key. w may be nil.
func (w *Window) cell(key wire.Cell) *wire.Cell {
	for i := 0; w != nil && i < len(w.Cells); i++ {
		if c := &w.Cells[i]; c.Peer == key.Peer && c.Inc == key.Inc && c.Out == key.Out && c.Kind == key.Kind {
			return c
		}
	}
	return nil
}

func (w *Window) Value(key wire.Cell) int64 {
	if c := w.cell(key); c != nil {
		return c.Value
	}
	return 0
}

// Raise adds x to a cell, and returns it; nil if there are too many.
func (w *Window) Raise(key wire.Cell, x int64) *wire.Cell {
	c := w.cell(key)
	if c == nil {
		if len(w.Cells) >= maxCells {
			return nil
		}
		key.Value = 0
		w.Cells = append(w.Cells, key)
		c = &w.Cells[len(w.Cells)-1]
	}
	c.Value, c.After = c.Value+x, max(c.After, key.After)
	return c
}

// Bucket is one live bucket. Its shard's mutex guards it.
type Bucket struct {
	ID    rule.BucketID
	Span  rule.Span
	Alg   rule.Algorithm
	Cell  bool // an overflow cell, shared by buckets that found no room in the table
	Live  bool
	Dirty bool // has counters that no packet has carried yet
	// recent: named since trim last came by.
	recent bool
	Index  int32
	kind   int      // of its list of those with news
	ListAt int32    // its place there
	Limit  int64    // as last asked for here
	Wins   []Window // in the order of time
	// Headroom lies next to the fields that are used with it. The packed form drops it.
	Headroom Headroom
	Slots    []int32 // the records of a sliding window
	rank     [2]rankMemo
	Know     []Known     // what peers said of themselves
	cells    []wire.Cell // backing of windows' cells that came out of the packed form
	Ask      ask
	Tok      *Tokens   // of a token bucket, which has no windows
	Spare    *Tokens   // memory for the next one
	First    [3]Window // wins' first backing
}

// rankMemo saves computing the rendezvous order for each request.
type rankMemo struct {
	roster uint64 // index + 1
	rank   int32
}

// Find returns the counts of part n, or nil.
func (b *Bucket) Find(n int64) *Window {
	for i := len(b.Wins) - 1; i >= 0 && b.Wins[i].N >= n; i-- {
		if b.Wins[i].N == n {
			return &b.Wins[i]
		}
	}
	return nil
}

// Open finds or makes the counts of part n. Pointers to other parts become invalid.
func (b *Bucket) Open(n int64) *Window {
	i := len(b.Wins)
	for i > 0 && b.Wins[i-1].N >= n {
		i--
	}
	if i == len(b.Wins) || b.Wins[i].N != n {
		b.Wins = slices.Insert(b.Wins, i, Window{N: n, Slot: NoSlot})
	}
	return &b.Wins[i]
}

// empty resets b, and keeps what it has allocated.
func (b *Bucket) empty() {
	*b = Bucket{Index: b.Index, Wins: b.Wins[:0], Slots: b.Slots[:0], Know: b.Know[:0], cells: b.cells[:0], Spare: b.TokenMemory()}
}

// Known is what a peer last said of a bucket, and how this node's asks to it stand.
type Known struct {
	Peer   uint16
	Denied uint8 // answers in a row that gave nothing, though the peer had something
	Owing  bool  // the last ask has had no answer
	Inc    uint64
	Seq    uint64 // of the packet that the counters came in; a lower one is old news
	// The last ask: its sequence (0 once it is answered or given up), part, grains and monotonic time.
	AskSeq                    uint64
	AskPart, AskWant, AskSent int64
	// quietTo is the monotonic time before which the peer is not asked again for AskPart.
	QuietTo int64
	wire.Counters
}

// Headroom is what the last admission found out about a bucket of windows. The zero value covers nothing.
type Headroom struct {
	View     *roster.View
	Times    *clock.Times
	From, To int64 // the clock readings that it holds for, to excluded
	Part     int64
	Room     int64 // units that can be spent before the node must ask ahead, or tell its peers sooner
	Left     int64 // Verdict.Remaining
	ResetAt  int64 // Verdict.ResetAtMillis
	Kind     uint8 // of the bucket's news
	Void     bool  // the bucket may have changed since
}

// Order is this node's place in the bucket's rendezvous order, which must have one.
func Order(tb *Table, b *Bucket, r *roster.RosterView) int32 {
	memo := &b.rank[r.Index&1]
	if memo.roster != r.Index+1 {
		*memo = rankMemo{roster: r.Index + 1, rank: int32(r.Rank(rule.LowHash(&b.ID), r.Self))}
	}
	return memo.rank
}

// Twin returns the other name of a sliding window that is handed back.
func Twin(v *roster.View, b *Bucket) (id rule.BucketID, ok bool) {
	if v.Gens != nil && b.Alg == rule.SlidingWindow {
		id, ok = v.Gens.Twins[b.ID]
	}
	return id, ok
}

// Is reports whether b is the bucket of a rule: names come from packets.
func (b *Bucket) Is(rl *rule.Rule) bool {
	return b.Span == rule.SpanOf(rl.Window) && b.Alg == rl.Algorithm
}

func (b *Bucket) Grid() rule.Grid { return rule.NewGrid(b.Span, b.Alg) }
