package callers

import (
	"sync"
	"sync/atomic"
	"time"
)

const (
	buckets, ways = 128, 8
	// maxCredentials is how many credentials the table knows of one customer.
	maxCredentials = 4
)

// Caller says who has sent a request. The numbers are the same on all nodes, and none of them is 0.
type Caller struct {
	Customer uint32
	// Subject identifies the key or the user. A new secret or token of a subject replaces the previous one, and keeps its terms.
	Subject uint32
	// Fingerprint is the beginning of a cryptographic hash of the credential as it was sent.
	Fingerprint uint64
}

// credential is what is known of an admitted credential.
type credential struct {
	Subject     uint32 `cbor:"1,keyasint,omitzero"`
	Fingerprint uint64 `cbor:"2,keyasint,omitzero"`
	Terms       Terms  `cbor:"3,keyasint,omitzero"`
}

// entry is one customer. Requests use the atomic fields without the bucket's lock. So a count can be off by the requests that race
// with a new period or entry.
type entry struct {
	period   atomic.Uint32 // of the next two fields
	requests [outcomes]atomic.Uint32
	admitted [maxCredentials]atomic.Uint64 // the fingerprints whose terms were noted

	earlier     history
	passed      uint32 // the period of the last admission on any node, or of the last outage that has hit the customer
	credentials [maxCredentials]credential
	ends        [maxCredentials]end
}

// end is what a credential's end counts as during one period.
type end struct {
	period  uint32
	outcome Outcome
}

// counting reports whether the entry's counters are those for a request of this period, which may have taken a while.
func (e *entry) counting(now uint32) bool { return e.period.Load()-now <= minutePeriods }

func (e *entry) latestLocked(now uint32) (h history) {
	present := tally{Period: e.period.Load()}
	for o := range e.requests {
		present.Requests[o] = e.requests[o].Load()
	}
	h.add(present, now)
	for _, t := range e.earlier {
		h.add(t, now)
	}
	return h
}

func (e *entry) beginLocked(period uint32) {
	for o := range e.requests {
		e.requests[o].Store(0)
	}
	for i := range e.admitted {
		e.admitted[i].Store(0)
	}
	e.period.Store(period)
}

func (e *entry) countLocked(o Outcome, now uint32) {
	if !e.counting(now) {
		e.earlier = e.latestLocked(now)
		e.beginLocked(now)
	}
	e.requests[o].Add(1)
}

// wantsTerms reports whether this period's terms of a credential are still to be noted.
func (e *entry) wantsTerms(fingerprint uint64) bool {
	for i := range e.admitted {
		if noted := e.admitted[i].Load(); noted == fingerprint || noted == 0 {
			return noted == 0
		}
	}
	return false
}

// recentLocked reports whether the customer counts as a recent caller, and so keeps its entry.
func (e *entry) recentLocked(now uint32) bool {
	if within(activePeriods, e.passed, now) {
		return true
	}
	latest := e.latestLocked(now)
	o, ok := latest.outcome(now)
	return ok && o != ended && within(admittedPeriods, e.passed, now)
}

type bucket struct {
	customers [ways]atomic.Uint32 // apart from the entries, so that a search reads one cache line
	full      atomic.Uint32       // the last period in which no entry could be replaced
	mu        sync.Mutex
	entries   [ways]entry
}

func (b *bucket) find(customer uint32) *entry {
	for i := range b.customers {
		if b.customers[i].Load() == customer {
			return &b.entries[i]
		}
	}
	return nil
}

// Table holds one node's callers, in less than 3 MiB. It is safe for concurrent use, and its zero value is empty. Counting a request
// allocates nothing. Only a credential's first request in 20 seconds, and a request at an end, takes the lock of one of 128 buckets.
type Table struct {
	buckets [buckets]bucket
	index   index
}

func (t *Table) bucket(customer uint32) *bucket { return &t.buckets[customer%buckets] }

// enterLocked returns the entry of a customer who was admitted in the period passed. A new customer replaces the one whose admission
// is oldest, but never a recent caller. The result is nil if there is no room.
func (t *Table) enterLocked(customer, passed, now uint32) *entry {
	b := t.bucket(customer)
	if e := b.find(customer); e != nil {
		if e.passed < passed || ahead(e.passed, now) {
			e.passed = passed
		}
		return e
	}
	place, oldest := -1, passed
	for i := range b.entries {
		switch e := &b.entries[i]; {
		case ahead(e.passed, now):
			place, oldest = i, 0
		case e.passed < oldest && !e.recentLocked(now):
			place, oldest = i, e.passed
		}
	}
	if place < 0 {
		return nil
	}
	e, previous := &b.entries[place], b.customers[place].Swap(customer)
	for i := range e.credentials {
		t.index.remove(e.credentials[i].Fingerprint, previous)
		e.credentials[i], e.ends[i] = credential{}, end{}
	}
	e.earlier, e.passed = history{}, passed
	e.beginLocked(0)
	return e
}

// noteLocked adds what is known of a credential to its customer's entry. A further credential replaces only one that has been idle,
// because a change of terms shows only in a credential that stays.
func (t *Table) noteLocked(customer uint32, e *entry, c *credential, now uint32) {
	place, oldest := -1, c.Terms.At-activePeriods*periodSeconds*1000
	for i := range e.credentials {
		known := &e.credentials[i]
		if ahead(periodOf(time.UnixMilli(known.Terms.At)), now) {
			known.Terms = Terms{}
		}
		if known.Subject == c.Subject {
			place = i
			break
		}
		if known.Terms.At < oldest {
			place, oldest = i, known.Terms.At
		}
	}
	if place < 0 {
		return
	}
	known := &e.credentials[place]
	if known.Subject != c.Subject {
		known.Subject, known.Terms = c.Subject, Terms{}
	}
	if known.Fingerprint != c.Fingerprint && known.Terms.At <= c.Terms.At {
		t.index.remove(known.Fingerprint, customer)
		t.index.add(c.Fingerprint, customer)
		known.Fingerprint = c.Fingerprint
	}
	known.Terms, e.ends[place] = merge(known.Terms, c.Terms), end{}
}

// Admit counts an admitted request. It calls describe at most a few times in 20 seconds for each customer.
func (t *Table) Admit(customer uint32, fingerprint uint64, at time.Time, describe func() (subject uint32, terms Terms)) {
	b, now := t.bucket(customer), periodOf(at)
	switch e := b.find(customer); {
	case e == nil && b.full.Load() == now:
	case e != nil && e.counting(now) && !e.wantsTerms(fingerprint):
		e.requests[Admitted].Add(1)
	default:
		t.admitFirst(customer, fingerprint, now, describe)
	}
}

// admitFirst is Admit for a credential's first request in a period.
func (t *Table) admitFirst(customer uint32, fingerprint uint64, now uint32, describe func() (uint32, Terms)) {
	b, c := t.bucket(customer), credential{Fingerprint: fingerprint}
	c.Subject, c.Terms = describe()
	b.mu.Lock()
	defer b.mu.Unlock()
	e := t.enterLocked(customer, now, now)
	if e == nil {
		b.full.Store(now)
		return
	}
	e.countLocked(Admitted, now)
	t.noteLocked(customer, e, &c, now)
	for i := range e.admitted {
		if e.admitted[i].Load() == fingerprint || e.admitted[i].CompareAndSwap(0, fingerprint) {
			break
		}
	}
}

// Customer returns whose credential was admitted with this fingerprint, or 0.
func (t *Table) Customer(fingerprint uint64) uint32 { return t.index.find(fingerprint) }

// Refuse counts a refused request, if the table has its customer.
func (t *Table) Refuse(customer uint32, cause Outcome, at time.Time) {
	b, now := t.bucket(customer), periodOf(at)
	switch e := b.find(customer); {
	case e == nil:
	case e.counting(now):
		e.requests[cause].Add(1)
	default:
		b.mu.Lock()
		defer b.mu.Unlock()
		e.countLocked(cause, now)
	}
}

// End is Refuse for a request whose key has expired, or whose quota or balance is used up. Either c.Subject or c.Fingerprint must be
// known to the table, because without terms the request cannot be judged. agreed gets those terms. It runs without a lock, and only
// a few times in 20 seconds for each credential, so it may read the state.
func (t *Table) End(c Caller, cause Outcome, at time.Time, agreed func(Terms) bool) {
	b, now := t.bucket(c.Customer), periodOf(at)
	e := b.find(c.Customer)
	if e == nil {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	for i := range e.credentials {
		known, verdict := &e.credentials[i], &e.ends[i]
		if known.Subject == 0 {
			return
		}
		if known.Subject != c.Subject && known.Fingerprint != c.Fingerprint {
			continue
		}
		if verdict.period < now || ahead(verdict.period, now) {
			// Requests that arrive while agreed runs are left out, so that a flood causes no further reads.
			*verdict = end{now, pending}
			if b.unlocked(agreed, known.Terms) {
				cause, known.Terms.EndedAt = ended, at.UnixMilli()
			}
			verdict.outcome = cause
		}
		if verdict.outcome != pending {
			e.countLocked(verdict.outcome, now)
		}
		return
	}
}

// pending is the outcome of an end that another request is examining.
const pending Outcome = outcomes

// unlocked calls agreed without the bucket's lock, which the caller holds.
func (b *bucket) unlocked(agreed func(Terms) bool, terms Terms) bool {
	b.mu.Unlock()
	defer b.mu.Lock()
	return agreed(terms)
}

// keep starts the hour again for which these customers count.
func (t *Table) keep(customers []uint32, now uint32) {
	for _, customer := range customers {
		b := t.bucket(customer)
		b.mu.Lock()
		if e := b.find(customer); e != nil {
			e.passed = now
		}
		b.mu.Unlock()
	}
}
