// Package callers counts how many of the customers whom a node has recently admitted are now refused.
//
// Start with [Table.Note] and [Table.Count]. A count of requests cannot tell an outage from one client's retry loop, but a count of
// callers can.
//
// The table remembers credentials by their hash, so it recognizes one that is no longer valid. Only an admitted request adds a
// credential, so strangers change nothing. All credentials of one customer count as one caller.
//
// The table has a fixed size. A credential keeps its place while it is in use, so a customer with many keys cannot evict the others.
// If there are more credentials than places, the counts are those of a sample.
package callers

import (
	"hash/maphash"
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
	outcomes
)

const (
	// A caller is recent if it has sent a request within activeSeconds, and was admitted within admittedSeconds. So a customer
	// who goes on with a revoked key counts for an hour.
	activeSeconds   = 5 * 60
	admittedSeconds = 60 * 60
	// refusedSeconds is how long a refusal counts.
	refusedSeconds = 60
	// minRefused is the fewest refused callers that make an outage.
	minRefused = 5

	buckets, ways = 2048, 4
)

// Caller says who has sent a request.
type Caller struct {
	Credential uint64 // the beginning of a cryptographic hash of the credential as it was sent
	// Account and Name together identify the customer. They are read only if the request was admitted.
	Account uint32
	Name    string
}

// entry is one credential. Its fields change one by one, so a count can be off by the entries that are just being replaced.
type entry struct {
	credential atomic.Uint64
	customer   atomic.Uint32
	last       [outcomes]atomic.Uint32 // Unix seconds
}

// had reports whether a request has had this outcome within the last seconds. A time may be later than now, if the clock was set back.
func (e *entry) had(o Outcome, seconds int32, now uint32) bool {
	age := int32(now - e.last[o].Load())
	return -seconds <= age && age <= seconds
}

func (e *entry) recent(now uint32) bool {
	for o := range outcomes {
		if e.had(o, activeSeconds, now) {
			return e.had(Admitted, admittedSeconds, now)
		}
	}
	return false
}

// Table holds the recent callers of one node, in 256 KiB. It is safe for concurrent use, and its zero value is empty.
type Table struct {
	entries [buckets][ways]entry
}

var seed = maphash.MakeSeed()

// Note records the outcome of a request. It takes no lock and allocates nothing. For a known credential, it writes at most once a
// second, so that processors can share the entry's cache line.
func (t *Table) Note(c Caller, o Outcome, at time.Time) {
	bucket, now := &t.entries[c.Credential%buckets], uint32(at.Unix())
	for i := range bucket {
		if e := &bucket[i]; e.credential.Load() == c.Credential {
			if e.last[o].Load() != now {
				e.last[o].Store(now)
			}
			return
		}
	}
	if o != Admitted {
		return
	}
	for i := range bucket {
		e := &bucket[i]
		previous := e.credential.Load()
		if !e.recent(now) && e.credential.CompareAndSwap(previous, c.Credential) {
			for refusal := Unauthorized; refusal < outcomes; refusal++ {
				e.last[refusal].Store(0)
			}
			e.customer.Store(c.Account ^ uint32(maphash.String(seed, c.Name)))
			e.last[Admitted].Store(now)
			return
		}
	}
}

// Counts holds numbers of callers.
type Counts struct {
	Recent int
	// Had counts, for each outcome, the recent callers who have had it in the last minute.
	Had [outcomes]int
}

// Outage reports whether at least five callers, and half of the recent ones, have had this refusal in the last minute.
func (c Counts) Outage(refusal Outcome) bool {
	return c.Had[refusal] >= minRefused && 2*c.Had[refusal] >= c.Recent
}

// Count reads the whole table.
func (t *Table) Count(at time.Time) Counts {
	now := uint32(at.Unix())
	customers := map[uint32][outcomes]bool{}
	for b := range t.entries {
		for i := range t.entries[b] {
			e := &t.entries[b][i]
			if !e.recent(now) {
				continue
			}
			customer := e.customer.Load()
			had := customers[customer]
			for o := range outcomes {
				had[o] = had[o] || e.had(o, refusedSeconds, now)
			}
			customers[customer] = had
		}
	}
	counts := Counts{Recent: len(customers)}
	for _, had := range customers {
		for o := range outcomes {
			if had[o] {
				counts.Had[o]++
			}
		}
	}
	return counts
}
