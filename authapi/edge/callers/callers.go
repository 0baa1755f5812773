// Package callers counts how many recently admitted customers a node now refuses.
//
// Start with [Table.Note] and [Table.Count]. A count of requests cannot tell an outage from one client's retry loop, but a count of
// callers can. There is one rule: a caller no longer passes if it was admitted recently, and most of its requests in the last minute were
// refused. The cause of the refusals only names the outage.
//
// The table remembers credentials by their hash, so it recognizes one that is no longer valid. All credentials of one customer count as
// one caller. A customer who was not admitted recently does not count at all.
//
// The table has a fixed size. An admitted credential keeps its entry while it is in use, so a customer with many keys cannot evict the
// others. If there are more credentials than entries, the counts are those of a sample.
package callers

import (
	"hash/maphash"
	"slices"
	"sync/atomic"
	"time"
)

// Outcome is how a request has ended.
type Outcome uint8

// The outcomes. All refusals are Sluice's own, and not an upstream's.
const (
	Admitted     Outcome = iota
	Unauthorized         // the credential is not accepted
	NoRoute              // no route covers the request
	Limited              // a limit is used up
	Unavailable          // the node cannot serve the request
	Refused              // any other refusal
	outcomes
)

// Lately is how long an admission is remembered. So a customer who goes on with a revoked key counts for an hour.
const Lately = time.Hour

// The table measures time in periods.
const (
	periodSeconds = 20
	// The last minute is the current period and the three before it, which makes 60 to 80 seconds.
	minutePeriods = 4
	// A caller is recent if it has sent a request within activePeriods, and was admitted within admittedPeriods.
	activePeriods   = 5 * 60 / periodSeconds
	admittedPeriods = int32(Lately / time.Second / periodSeconds)
)

const (
	// minRefused is the fewest refused callers that make an outage.
	minRefused = 5

	buckets, ways = 2048, 4
)

func periodOf(at time.Time) uint32 { return uint32(uint64(at.Unix()) / periodSeconds) }

// within reports whether two periods are at most n apart. then may be later than now, if the clock was set back.
func within(n int32, then, now uint32) bool {
	age := int32(now - then)
	return -n <= age && age <= n
}

// Caller says who has sent a request.
type Caller struct {
	Credential uint64 // the beginning of a cryptographic hash of the credential as it was sent
	// Account and Name together identify the customer.
	Account uint32
	Name    string
	// Admitted is an earlier admission that the table has not seen, or zero.
	Admitted time.Time
}

// entry is one credential. Its fields change one by one, so a count can be off by the requests that race with a new period or entry.
type entry struct {
	customer         atomic.Uint32
	active, admitted atomic.Uint32 // the periods of the last request, and of the last admitted one
	minute           [minutePeriods]tally
}

// tally counts the requests of one period.
type tally struct {
	period   atomic.Uint32
	requests [outcomes]atomic.Uint32
}

func (e *entry) note(o Outcome, now uint32) {
	t := &e.minute[now%minutePeriods]
	if t.period.Load() != now && t.period.Swap(now) != now {
		for i := range t.requests {
			t.requests[i].Store(0)
		}
		e.active.Store(now)
	}
	if t.requests[o].Add(1) == 1 && o == Admitted {
		e.admitted.Store(now)
	}
}

type bucket struct {
	credentials [ways]atomic.Uint64 // apart from the entries, so that a search reads one cache line
	entries     [ways]entry
}

// room returns the place that a new credential may take, or -1. It prefers an entry that was not admitted lately, and then the one
// that has been idle longest.
func (b *bucket) room(now uint32) int {
	place, least := -1, uint64(1<<63)
	for i := range b.entries {
		active := b.entries[i].active.Load()
		worth := uint64(active)
		if within(admittedPeriods, b.entries[i].admitted.Load(), now) {
			if within(activePeriods, active, now) {
				continue
			}
			worth |= 1 << 32
		}
		if worth < least {
			place, least = i, worth
		}
	}
	return place
}

// Table holds the recent callers of one node, in about 1 MiB. It is safe for concurrent use, takes no lock, and its zero value is empty.
type Table struct {
	buckets [buckets]bucket
}

var seed = maphash.MakeSeed()

// Note counts a request with a credential that the table has. If the table lacks the credential but has room, Note returns true. The
// caller should then find out whose credential it is, and call [Table.Add]. Neither method allocates.
func (t *Table) Note(credential uint64, o Outcome, at time.Time) (wanted bool) {
	b, now := &t.buckets[credential%buckets], periodOf(at)
	for i := range b.credentials {
		if b.credentials[i].Load() == credential {
			b.entries[i].note(o, now)
			return false
		}
	}
	return b.room(now) >= 0
}

// Add enters a genuine credential, and counts its first request.
func (t *Table) Add(c Caller, o Outcome, at time.Time) {
	if !t.Note(c.Credential, o, at) { // another request was faster
		return
	}
	b, now := &t.buckets[c.Credential%buckets], periodOf(at)
	place := b.room(now)
	if place < 0 {
		return
	}
	e := &b.entries[place]
	e.admitted.Store(0)
	for i := range e.minute {
		e.minute[i].period.Store(0)
	}
	e.customer.Store(c.Account ^ uint32(maphash.String(seed, c.Name)))
	if !c.Admitted.IsZero() {
		e.admitted.Store(periodOf(c.Admitted))
	}
	e.note(o, now)
	b.credentials[place].Store(c.Credential)
}

// Counts holds numbers of callers.
type Counts struct {
	Recent int
	// Had counts each recent caller who has sent a request in the last minute once. If most of these requests were refused, the caller
	// counts for its most frequent refusal. Otherwise it counts for Admitted.
	Had [outcomes]int
}

// Refused returns the number of callers who no longer pass.
func (c Counts) Refused() (n int) {
	for _, had := range c.Had[Unauthorized:] {
		n += had
	}
	return n
}

// Outage reports whether at least five callers, and half of the recent ones, no longer pass, and no refusal has hit more of them than
// this one.
func (c Counts) Outage(refusal Outcome) bool {
	n := c.Refused()
	return n >= minRefused && 2*n >= c.Recent && c.Had[refusal] == slices.Max(c.Had[Unauthorized:])
}

// customer is the sum of a customer's entries. A token that replaces an admitted one is new to the table, but its customer is not.
type customer struct {
	active, admitted bool
	requests         [outcomes]int64 // in the last minute
}

func (c *customer) add(e *entry, now uint32) {
	c.active = c.active || within(activePeriods, e.active.Load(), now)
	c.admitted = c.admitted || within(admittedPeriods, e.admitted.Load(), now)
	for i := range e.minute {
		if t := &e.minute[i]; within(minutePeriods-1, t.period.Load(), now) {
			for o := range outcomes {
				c.requests[o] += int64(t.requests[o].Load())
			}
		}
	}
}

// outcome returns what the customer counts for in [Counts.Had]. ok is false if the customer has sent nothing in the last minute.
func (c *customer) outcome() (o Outcome, ok bool) {
	refused, cause := int64(0), Unauthorized
	for refusal := Unauthorized; refusal < outcomes; refusal++ {
		refused += c.requests[refusal]
		if c.requests[refusal] > c.requests[cause] {
			cause = refusal
		}
	}
	if refused > c.requests[Admitted] {
		return cause, true
	}
	return Admitted, c.requests[Admitted] > 0
}

// Count reads the whole table.
func (t *Table) Count(at time.Time) (counts Counts) {
	now := periodOf(at)
	customers := map[uint32]customer{}
	for b := range t.buckets {
		for i := range ways {
			if e := &t.buckets[b].entries[i]; within(admittedPeriods, e.active.Load(), now) {
				id := e.customer.Load()
				c := customers[id]
				c.add(e, now)
				customers[id] = c
			}
		}
	}
	for _, c := range customers {
		if !c.active || !c.admitted {
			continue
		}
		counts.Recent++
		if o, ok := c.outcome(); ok {
			counts.Had[o]++
		}
	}
	return counts
}
