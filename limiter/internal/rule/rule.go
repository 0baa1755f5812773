// Package rule has the values that all parts of the limiter share: a [Rule], the [Charge] of a request and its [Verdict], the
// replicated [State], and the arithmetic of windows ([Span], [Grid]).
//
// Every function is pure and uses integers only, so all nodes compute the same bucket names and window numbers. If a rule
// passes [ValidRule], no sum of its counters overflows an int64.
package rule

import "sluice/limiter/calendar"

// Algorithm says how a limit is spread over time. The numbers are part of a bucket's identity and of the wire format:
// never change or reuse one.
type Algorithm uint8

const (
	// FixedWindow admits at most Limit units in each window [n·W, (n+1)·W) of Unix time.
	FixedWindow Algorithm = 1
	// SlidingWindow admits at most Limit units in any 16 consecutive sixteenths of the window. It never refuses a client that
	// sends at most Limit units in any time of one window.
	SlidingWindow Algorithm = 2
	// TokenBucket holds Burst units when full and gains Limit units in Window seconds, evenly: at most
	// Burst + Limit · t / Window units pass in any time t.
	TokenBucket Algorithm = 3
)

// Rule is a limit: at most Limit units in any window of Window seconds, in the sense of Algorithm.
type Rule struct {
	Limit     int64 // units, 0 (nothing passes) to 1e12
	Window    int64 // seconds, 1 to 2,678,400 (31 days); with FixedWindow also a calendar.Window
	Algorithm Algorithm
	Burst     int64 // units that a full TokenBucket holds, 1 to 1e12; 0 for other algorithms
}

// BucketID names a bucket: a keyed 128-bit hash of (policy, window, algorithm, subject), the same on every node. It
// does not depend on limit and burst, so that these may change while the bucket is in use.
type BucketID [16]byte

// Charge is what one policy takes for one request.
type Charge struct {
	Bucket BucketID
	Rule   Rule
	Cost   int64 // units, at least 1

	ticket Ticket
}

// TicketOf returns what the decision noted in c.
func TicketOf(c *Charge) *Ticket { return &c.ticket }

// Ticket is what a decision notes in a Charge.
type Ticket struct {
	// ID is the bucket's name as the decision found it: a reset gives it another one.
	ID BucketID
	// Charged is 1 + the part that Take charged, or which token bucket it was (tokens.birth); 0 for none. It tells Refund
	// where the units belong, however late it comes, and makes a second Refund of the same Charge harmless.
	Charged int64
	// RefundUntil is the value of tokens.filled up to which a token bucket has room for what a refund gives back.
	RefundUntil int64
	// Spare is how many grains the rule left this node after the charge, in a bucket of windows.
	Spare int64
}

// Outcome is the result of a decision.
type Outcome uint8

const (
	// Admitted means that every bucket was charged.
	Admitted Outcome = 1
	// Refused means that at least one limit is exhausted. Nothing was charged.
	Refused Outcome = 2
	// Undecided means that this node cannot decide now without risking the limit. Nothing was charged; answer with 503.
	// [ReasonMark] and the reasons after it list the causes.
	Undecided Outcome = 3
)

// Verdict is one policy's part of a decision, and what the response's headers say.
type Verdict struct {
	Outcome   Outcome // of this policy alone
	Limit     int64
	Remaining int64 // units left in the cluster as far as this node knows, at least 0; of a TokenBucket up to Burst
	// ResetAt is in Unix seconds. For a refusal, it is when a request of this cost may pass. Otherwise it is when the whole limit is
	// free again, if nothing more is spent.
	ResetAt    int64
	RetryAfter int64 // whole seconds, at least 1, until a request of this cost may pass; 0 if it may pass now
	Waited     bool  // the decision waited for a message
	Debt       int64 // units by which the bucket is below zero; see Limiter.Spend
	// ResetAtMillis is ResetAt before it was rounded up, in Unix milliseconds.
	ResetAtMillis int64
}

// resetAt sets both forms of the reset to a time in Unix milliseconds.
func SetReset(v *Verdict, ms int64) { v.ResetAt, v.ResetAtMillis = CeilDiv(ms, 1000), ms }

// Calendar returns the rule's calendar window, if it has one.
func (r Rule) Calendar() (calendar.Window, bool) {
	return calendar.Window(r.Window), r.Window > MaxWindow && calendar.Window(r.Window).Valid()
}

// Seconds returns the length of the window that holds a Unix time.
func (r Rule) Seconds(unix int64) int64 {
	c, ok := r.Calendar()
	if !ok {
		return r.Window
	}
	n := c.At(unix)
	return c.Begin(n+1) - c.Begin(n)
}

// Length returns the seconds by which to compare windows: Window itself, or those of a long calendar period.
func (r Rule) Length() int64 {
	if c, ok := r.Calendar(); ok {
		return c.Seconds()
	}
	return r.Window
}

// End returns the Unix time at which the fixed window that holds a Unix time ends.
func (r Rule) End(unix int64) int64 {
	if c, ok := r.Calendar(); ok {
		return c.Begin(c.At(unix) + 1)
	}
	return unix - unix%r.Window + r.Window
}

// MaxAtOnce is how many units may pass at once.
func MaxAtOnce(r *Rule) int64 {
	switch {
	case r.Algorithm != TokenBucket:
		return r.Limit
	case r.Limit == 0:
		return 0
	}
	return r.Burst
}

// TotalCost is what all charges together take from the i-th one's bucket, which may be named more than once.
func TotalCost(charges []Charge, i int) int64 {
	units := charges[i].Cost
	for j := range charges {
		if j != i && charges[j].Bucket == charges[i].Bucket {
			units += min(max(charges[j].Cost, 0), MaxCost)
		}
	}
	return units
}

func ValidCharge(c *Charge) bool {
	return c.Cost >= 1 && c.Cost <= MaxCost && ValidRule(&c.Rule)
}

func ValidRule(r *Rule) bool {
	if r.Limit < 0 || r.Limit > MaxLimit || !ValidWindow(r.Window) || r.Window > MaxWindow && r.Algorithm != FixedWindow {
		return false
	}
	switch r.Algorithm {
	case FixedWindow, SlidingWindow:
		return r.Burst == 0
	case TokenBucket:
		return r.Burst >= 1 && r.Burst <= MaxLimit
	}
	return false
}
