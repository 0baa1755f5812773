// Package rule has the values that all parts of the limiter share: a [Rule], the [Charge] of a request and its [Verdict], the
// replicated [State], and the arithmetic of windows ([Span], [Grid]).
//
// Every function is pure and uses integers only, so all nodes compute the same bucket IDs and window numbers. If a rule
// passes [ValidRule], no sum of its counters overflows an int64.
package rule

import "sluice/limiter/calendar"

// Algorithm selects how a limit is spread over time. The numbers are part of bucket IDs and of the wire format, so never change
// or reuse a number.
type Algorithm uint8

const (
	// FixedWindow admits at most Limit units in each interval [n·Window, (n+1)·Window) of Unix time.
	FixedWindow Algorithm = 1
	// SlidingWindow divides time into subwindows of Window/16 seconds, and admits at most Limit units in any 16 consecutive
	// subwindows. It never refuses a client that sends at most Limit units in every period of Window seconds.
	SlidingWindow Algorithm = 2
	// TokenBucket holds Burst units when it is full, and refills at an even rate of Limit units per Window seconds. It admits
	// at most Burst + Limit · t / Window units in any period of t seconds.
	TokenBucket Algorithm = 3
)

// Rule is a limit of Limit units per Window seconds. Algorithm defines how the units are counted.
type Rule struct {
	Limit     int64 // in units, from 0 (nothing passes) to 1e12
	Window    int64 // in seconds, from 1 to 2,678,400 (31 days); FixedWindow also accepts a calendar.Window
	Algorithm Algorithm
	Burst     int64 // the units in a full TokenBucket, from 1 to 1e12; 0 for the other algorithms
}

// BucketID identifies a bucket. It is a keyed 128-bit hash of the policy, window, algorithm and subject, and is the same on
// every node. It does not depend on the limit or the burst, so both may change while the bucket is in use.
type BucketID [16]byte

// Charge is the cost of one request under one policy, together with the bucket that pays it.
type Charge struct {
	Bucket BucketID
	Rule   Rule
	Cost   int64 // in units, at least 1
	// Least lets a balance that has less than Cost, but at least this, admit the charge with all that it has. Cost is then lowered.
	Least int64
	// Quota is set if the limit is a quota. The cluster's log then keeps its count.
	Quota QuotaID
	// Tenant is the customer whose request this is. It decides whose requests are refused if memory is full. All charges to one
	// bucket must have the same Tenant.
	Tenant Tenant
	// Provisional promises that Settle or Refund follows if a quota admits the charge. Until then, its period is not closed.
	Provisional bool
	// Estimate promises the same, and means that Cost is only an advance. A quota holds it, and spends only what Settle states.
	Estimate bool
	// Certain promises the same, and means that Settle will state Cost, unless the response cannot be delivered. A quota or a balance
	// holds the units, so a crash leaves them unbilled. But it decides and reports as if they were spent.
	Certain bool
	// ResumeIfLost lets a rate's lost shares be spent once more, even on a node that otherwise refuses in doubt.
	ResumeIfLost bool
	// Terms are optional, and matter only for a quota.
	Terms Terms
	// MaxWaitMillis shortens the wait for a quota's units, unless it is 0.
	MaxWaitMillis uint16

	ofDebt bool // see OfDebt
	ticket Ticket
}

// OfDebt returns c as a charge that pays or examines a debt. Its Tenant 0 proves nothing, because older versions stored no tenant
// with a debt.
func OfDebt(c Charge) Charge {
	c.ofDebt = true
	return c
}

// Tenantless reports whether c proves that its bucket has no tenant.
func Tenantless(c *Charge) bool { return c.Tenant == 0 && !c.ofDebt }

// Tenant identifies the customer whose memory a bucket or a debt uses. All organizations of one user have the same
// Tenant. It is 0 if no customer is behind the bucket, as for a limit by address. Such buckets are counted by their policy.
type Tenant uint32

// TicketOf returns a pointer to c's ticket. It is not a method, so that it stays out of the public API.
func TicketOf(c *Charge) *Ticket { return &c.ticket }

// Ticket is the private part of a Charge. The ledger notes there what it has charged, so that it can commit, undo or refund the
// charge later.
type Ticket struct {
	// ID is the bucket's ID at the time of the decision. It differs from Charge.Bucket if the bucket was reset.
	ID BucketID
	// The field Charged identifies the counter that paid the cost, so that even a late Refund finds it. For a window, the value
	// is the subwindow's number plus 1. For a token bucket, it is the bucket's serial number (table.Tokens.Birth). The value 0
	// means that nothing is charged. Refund sets it to 0, so a second Refund of the same Charge does nothing.
	Charged int64
	// Millis is when a sliding window has admitted the charge, so that a refund finds its stamp.
	Millis int64
	// RefundUntil keeps a refund from returning tokens that the refill has already replaced. Suppose that a charge takes 5 tokens
	// from a full bucket, and 3 are refilled. A refund then returns only 2, because without the charge the bucket would have had
	// no space for those 3.
	//
	// The bucket keeps a running total of its refill, in milliunits (table.Tokens.Filled). RefundUntil is the value that this
	// total will have when the bucket is full again after the charge.
	RefundUntil int64
	// Spare is the number of milliunits that this node could still spend after the charge. A charge that the bucket's
	// headroom pays does not set it.
	Spare int64
	// Since identifies the quota's record at the time of the charge, so that a late refund does not undo a reset. It is 0 if the
	// ledger was charged.
	Since uint64
	// Isolated is true if a quota admitted the charge without an allowance, because the log did not answer.
	Isolated bool
	// Held is true if a quota holds the charge as an advance, and has spent nothing yet.
	Held bool
	// Overdue is all that a settlement leaves of a quota's ticket. It is true if the charge's period had stopped waiting for it.
	Overdue bool
	// NoRoom is true if the ledger has refused the charge because its tenant has filled its room.
	NoRoom bool
	// Announced is true if the charge has caused an extra gossip round. Its refund then causes one too.
	Announced bool
	// InDoubt is the part of the cost that was paid with shares that are lost or out of reach. The ledger has paid the rest.
	InDoubt PaidInDoubt
}

// PaidInDoubt says who has paid a charge beside the ledger, so that a refund finds the counts.
type PaidInDoubt struct {
	Units  int64       // what this node and its peers have paid together
	Millis int64       // the time of the payment, in Unix milliseconds
	Peers  *PaidByPeer // nil if this node has paid all
}

// PaidByPeer is an element of an immutable list of payments.
type PaidByPeer struct {
	Node  string
	Units int64
	Next  *PaidByPeer
}

// OfQuota reports whether the charge went to a quota in the log, and not to the ledger.
func (t *Ticket) OfQuota() bool { return t.Since != 0 || t.Isolated }

// Outcome is the result of a decision.
type Outcome uint8

const (
	// Admitted means that every bucket was charged.
	Admitted Outcome = 1
	// Refused means that at least one limit is exhausted. Nothing was charged.
	Refused Outcome = 2
	// Undecided means that this node cannot decide now without the risk of exceeding the limit. Nothing was charged, and the
	// caller should answer with 503. The [Reason] constants from [ReasonMark] on list the possible causes.
	Undecided Outcome = 3
)

// Verdict is the result of a decision for one policy. It has the values for the response's rate-limit headers.
type Verdict struct {
	Outcome Outcome // the outcome for this policy alone
	Limit   int64
	// Remaining is the number of units left in the whole cluster, as far as this node knows. It is never negative. For a
	// TokenBucket, it is at most Burst.
	Remaining int64
	// ResetAt is a time in Unix seconds. For a refusal, it is when a request of this cost may pass. Otherwise it is when the
	// whole limit is free again, if nothing more is spent.
	ResetAt int64
	// RetryAfter is the number of seconds, rounded up, until a request of this cost may pass. It is 0 if the request may pass
	// now.
	RetryAfter int64
	// Waited is true if the decision waited for a message from another node.
	Waited bool
	// Debt is the number of units still unpaid after Limiter.Spend has charged more than the limit allows.
	Debt int64
	// ResetAtMillis is ResetAt before it was rounded up, in Unix milliseconds.
	ResetAtMillis int64
	// Reason is why the request was not admitted, or 0.
	Reason Reason
	// InDoubt is what lost or silent nodes may have spent of a balance. It is set only for ReasonBalance.
	InDoubt int64
}

// SetReset sets v.ResetAtMillis to ms, a time in Unix milliseconds, and v.ResetAt to that time rounded up to seconds.
func SetReset(v *Verdict, ms int64) {
	v.ResetAt = CeilDiv(ms, 1000)
	v.ResetAtMillis = ms
}

// Calendar returns the rule's calendar window, if it has one.
func (r Rule) Calendar() (calendar.Window, bool) {
	return calendar.Window(r.Window), r.Window > MaxWindow && calendar.Window(r.Window).Valid()
}

// Seconds returns the length, in seconds, of the window that contains the given Unix time. Calendar windows vary in length.
func (r Rule) Seconds(unix int64) int64 {
	c, ok := r.Calendar()
	if !ok {
		return r.Window
	}
	n := c.At(unix)
	return c.Begin(n+1) - c.Begin(n)
}

// Length returns the length of the rule's window in seconds, for comparing rules. For a calendar window, it returns the longest
// possible length, such as 31 days for a month.
func (r Rule) Length() int64 {
	if c, ok := r.Calendar(); ok {
		return c.Seconds()
	}
	return r.Window
}

// End returns the end of the fixed window that contains the given time. Both times are Unix seconds.
func (r Rule) End(unix int64) int64 {
	if c, ok := r.Calendar(); ok {
		return c.Begin(c.At(unix) + 1)
	}
	return unix - unix%r.Window + r.Window
}

// MaxAtOnce returns the highest cost, in units, that r can ever admit in one request.
func MaxAtOnce(r *Rule) int64 {
	switch {
	case r.Algorithm != TokenBucket:
		return r.Limit
	case r.Limit == 0:
		return 0
	}
	return r.Burst
}

// TotalCost returns the units that all charges together take from the bucket of charges[i]. Several charges of one request may
// have the same bucket.
func TotalCost(charges []Charge, i int) int64 {
	units := charges[i].Cost
	for j := range charges {
		if j != i && charges[j].Bucket == charges[i].Bucket {
			units += min(max(charges[j].Cost, 0), MaxCost) // an invalid cost must not lower or overflow the sum
		}
	}
	return units
}

// ValidCharge reports whether c has a valid rule and a cost from 1 to MaxCost.
func ValidCharge(c *Charge) bool {
	return c.Cost >= 1 && c.Cost <= MaxCost && ValidRule(&c.Rule)
}

// ValidRule reports whether all fields of r are within the ranges that [Rule] documents.
func ValidRule(r *Rule) bool {
	if r.Limit < 0 || r.Limit > MaxLimit || !ValidWindow(r.Window) {
		return false
	}
	if r.Window > MaxWindow && r.Algorithm != FixedWindow {
		return false // only a fixed window can follow the calendar
	}
	switch r.Algorithm {
	case FixedWindow, SlidingWindow:
		return r.Burst == 0
	case TokenBucket:
		return r.Burst >= 1 && r.Burst <= MaxLimit
	}
	return false
}
