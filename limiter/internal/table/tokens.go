package table

import (
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/wire"
)

// Tokens is what this node holds of a token bucket, in grains. Together the nodes' caps are at most the burst and
// their rates at most the limit in a window, so what passes in any time t is at most burst + rate · t.
//
// When the rule changes, the bucket accrues by the lower of both rules, and its content does not jump unless it was full. So
// the highest limit and burst in force bound what passes. A small burst is split into grains, not into whole tokens: the rate
// would have to follow that split, and could exceed the limit while nodes know different bursts.
type Tokens struct {
	Content int64
	Frac    int64 // what has accrued of the next grain, in parts of one: there are as many as the window has nanoseconds
	At      int64 // monotonic nanoseconds up to which all is computed
	// The rule that it was last computed by.
	Limit, Burst int64
	// Spent says that content may be missing because it was spent or lent, at SpentAt or before, by SpentLimit; and highest is the
	// greatest burst since it was full. Without it the bucket is as good as new.
	Spent               bool
	SpentAt, SpentLimit int64
	Highest             int64
	// Due is when all that was spent here would be back in the buckets that an overflow cell stands for, by each one's rule.
	Due int64
	// Missing is cap − content. filled is by how much it ever fell, in all: what a refund may give back is what the bucket would
	// hold now had the units never been spent, and that is no more than had room all the time.
	Missing, Filled int64
	Birth           int64  // of no other bucket in this process, 0 in none
	Generation      uint64 // of the newest reset of the bucket that it was emptied after (ledger.inName)
	// For the auditor (token_audit.go): the units admitted since CountFrom, in whole LevelNanos. In the future: none are counted yet.
	Counted, CountFrom int64
	Loans              *TokenLoans
}

// TokenLoans is the part of a token bucket that only buckets with a life on other nodes need.
type TokenLoans struct {
	In, Out []Lease
	Levels  []Level // what peers said of themselves
	Listed  bool    // among the shard's borrowers
	Lost    uint8   // times in a row that what was gathered did not do (token_contest.go)
	YieldTo int64   // monotonic time up to which tokens are left to others for it
}

// Lease is a loan of content together with the cap to hold it: the receiver has both until end, by its own clock, and the
// donor neither, until a later end, by its own. One ask, named by the asker's incarnation and a sequence, takes
// at most one.
type Lease struct {
	Units int64 // grains
	End   int64 // monotonic nanoseconds here
	Inc   uint64
	Seq   uint64
	Peer  uint16
}

func (tk *Tokens) EnsureLoans() *TokenLoans {
	if tk.Loans == nil {
		tk.Loans = &TokenLoans{}
	}
	return tk.Loans
}

// Level is what is known of a peer's part of a token bucket: knowledge, never a right.
type Level struct {
	Content int64 // grains that it held at heard, on this node's monotonic clock, in whole LevelNanos
	Heard   int64
	Inc     uint64 // its incarnation and the sequence of the packet
	Seq     uint64
	// The ask that it has not answered: its sequence (0: none), since when it runs, when it was last sent, and for how much.
	AskSeq           uint64
	AskMono, AskSent int64
	AskWant          int64
	AskSilent        bool   // held against it already
	Replaced         uint64 // an unanswered ask that a later one has replaced; what it brings goes back
	// The newest ask of its that was answered here: an older one is a replay.
	ServedInc, ServedSeq uint64
	BackoffUntil         int64 // monotonic time before which it is not asked
	// What it counts (token_audit.go), since CountFrom or later by this node's monotonic clock; 0 for nothing known.
	Counted, CountFrom int64
	Denied             uint8
	Peer               uint16
}

// Merge takes over what a peer said of itself, if it is news.
func (k *Level) Merge(content int64, inc, seq uint64, mono int64) bool {
	if inc < k.Inc || inc == k.Inc && seq <= k.Seq {
		return false
	}
	k.Content, k.Heard, k.Inc, k.Seq = content, rule.CeilDiv(mono, wire.LevelNanos)*wire.LevelNanos, inc, seq
	return true
}

// AskPending reports whether an ask was sent so lately that the answer may be on its way.
func (k *Level) AskPending(mono int64) bool {
	return k.AskSeq != 0 && mono-k.AskSent < AskAgainNanos
}

func (tk *Tokens) Inexact() bool { return tk.At < tk.CountFrom }
