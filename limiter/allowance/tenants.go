package allowance

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"sluice/limiter/internal/rule"
	"sluice/limiter/quota"
)

// The bounds of one tenant on one node. If a tenant exceeds them, only its requests that need a new entry are refused.
const (
	// A tenant may cause itemsPerSecond new entries and urgent items on average. A burst may use savedSeconds of that rate.
	itemsPerSecond = 4000
	savedSeconds   = 600
	// If maxQueued urgent items of a tenant wait for a Sync, the tenant can start no new quota.
	maxQueued = 16 * quota.MaxItems
	// A tenant may have fairShare times as many entries as there is still room for. So room remains for others.
	fairShare = 3
)

// priority says how soon an entry needs an item.
type priority int

const (
	eviction priority = iota // with the next Sync, in at most half of it
	urgent                   // with the next Sync
	soon                     // with a Sync that has other items, or after TidyEvery
	routine                  // after a second, within a budget
	priorities
	never = priorities
)

// tenants divides a node's memory and its Syncs among the tenants.
type tenants struct {
	entries    atomic.Int64
	windowless atomic.Int64 // the entries for balances and slots

	mu      sync.Mutex
	byID    map[tenantID]*tenant
	free    []fileRecord
	turns   [priorities][]*tenant // the tenants with queued entries; each gets one item in turn
	removed int                   // the entries that were removed while they were queued, since the last dropRemoved
	// refusedAt says when an account last lacked room, in monotonic nanoseconds.
	refusedAt map[rule.Tenant]int64
}

// tenantID is the Tenant of a charge, which all organizations of an account share. If the charge has none, or no request has used
// the entry yet, the hash in the quota's ID takes its place.
type tenantID struct {
	account rule.Tenant
	hash    uint64
}

func tenantOf(account rule.Tenant, id quota.ID) tenantID {
	if account != 0 {
		return tenantID{account: account}
	}
	return tenantID{hash: id.Tenant()}
}

// tenant is one tenant on this node. It changes only under tenants.mu.
type tenant struct {
	id      tenantID
	entries atomic.Int64
	queues  [priorities][]*entry
	// paidUntil is the time up to which the tenant's items have used up itemsPerSecond, in monotonic nanoseconds.
	paidUntil int64
}

// join counts a new entry for the quota's tenant. The caller holds ts.mu, unless the node is not shared yet.
func (ts *tenants) join(t rule.Instant, account rule.Tenant, id quota.ID) *tenant {
	ts.entries.Add(1)
	if quota.Windowless(id) {
		ts.windowless.Add(1)
	}
	return ts.countIn(t, tenantOf(account, id))
}

// countIn counts one more entry for a tenant, and returns the tenant. A new tenant may begin with a whole burst.
func (ts *tenants) countIn(t rule.Instant, id tenantID) *tenant {
	owner := ts.byID[id]
	if owner == nil {
		owner = &tenant{id: id, paidUntil: t.Mono - savedSeconds*int64(time.Second)}
		ts.byID[id] = owner
	}
	owner.entries.Add(1)
	return owner
}

// countOut counts one entry less for a tenant, and forgets the tenant with its last entry.
func (ts *tenants) countOut(owner *tenant) {
	left := owner.entries.Add(-1)
	if left == 0 {
		delete(ts.byID, owner.id)
	}
}

// claim moves an entry from the file or from an offer to the account of its first request. The caller holds the shard's lock.
func (ts *tenants) claim(t rule.Instant, e *entry, account rule.Tenant) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	ts.countOut(e.tenant)
	e.tenant = ts.countIn(t, tenantOf(account, e.id))
}

// Crowding returns the entries of each account that was refused in the last minute because it has filled its room. An
// account whose entries are only evicted is not listed, because its requests pass.
func (n *Node) Crowding(t rule.Instant) map[rule.Tenant]int {
	ts := &n.tenants
	ts.mu.Lock()
	defer ts.mu.Unlock()
	crowding := map[rule.Tenant]int{}
	for account, refusedAt := range ts.refusedAt {
		owner := ts.byID[tenantID{account: account}]
		if owner != nil && t.Mono-refusedAt < int64(time.Minute) {
			crowding[account] = int(owner.entries.Load())
		} else {
			delete(ts.refusedAt, account)
		}
	}
	return crowding
}

// register gives a new entry its tenant and its file record. If it cannot, the reason is not 0. needsRecord means that
// the quota has no record yet. exempt means that no bound applies, because the entry is for an offer or for a request
// that has passed already.
func (n *Node) register(t rule.Instant, e *entry, account rule.Tenant, needsRecord, exempt bool) (rule.Outcome, rule.Reason) {
	ts := &n.tenants
	ts.mu.Lock()
	defer ts.mu.Unlock()
	if !exempt {
		outcome, reason := n.checkBounds(t, e.id, account, needsRecord)
		if reason != 0 {
			return outcome, reason
		}
	}
	s, err := n.takeFileRecord()
	if err != nil {
		return rule.Undecided, rule.ReasonRoom // what the node cannot count in its file, a crash would leave unbilled
	}
	s.assign(e.id, [RecordWords]uint64{})
	e.fileRecord = s
	e.tenant = ts.join(t, account, e.id)
	e.tenant.pay(t)
	if ts.entries.Load() == 1 {
		n.Wake() // routine work begins
	}
	return 0, 0
}

// checkBounds returns why a tenant can have no further entry, or zeros if it can. It notes a lack of room for Crowding.
// The caller holds tenants.mu.
//
// A tenant beyond its bounds is Refused and not Undecided, because proxies take a node out of service after some 503s.
func (n *Node) checkBounds(t rule.Instant, id quota.ID, account rule.Tenant, needsRecord bool) (rule.Outcome, rule.Reason) {
	ts := &n.tenants
	owner := ts.byID[tenantOf(account, id)]
	room := int64(n.MaxAllowances) - ts.entries.Load()
	hasItsShare := owner != nil && owner.entries.Load() >= fairShare*room
	if room <= 0 || hasItsShare {
		if owner != nil && account != 0 {
			ts.refusedAt[account] = t.Mono
		}
		return rule.Refused, rule.ReasonRoom
	}
	// The bounds on items refuse only new quotas, so a tenant's known customers are still served.
	if owner == nil || !needsRecord {
		return 0, 0
	}
	queueFull := len(owner.queues[urgent]) >= maxQueued
	tooFast := owner.paidUntil > t.Mono
	switch {
	case n.isolated(t) && !tooFast: // the request needs no item, so the queue does not matter
	case queueFull && n.overdue(t, n.patience()): // the log is stuck, which is not the tenant's fault
		return rule.Undecided, rule.ReasonDraw
	case queueFull || tooFast:
		return rule.Refused, rule.ReasonQueue
	}
	return 0, 0
}

// takeFileRecord returns a free file record, and grows the file if there is none. The caller holds tenants.mu.
func (n *Node) takeFileRecord() (fileRecord, error) {
	ts := &n.tenants
	if len(ts.free) == 0 {
		page, err := n.File.Grow()
		if err != nil {
			return fileRecord{}, err
		}
		ts.free = page.fileRecords()
	}
	s := ts.free[len(ts.free)-1]
	ts.free = ts.free[:len(ts.free)-1]
	return s, nil
}

// release frees a file record.
func (ts *tenants) release(s fileRecord) {
	s.set(wordInUse, 0)
	ts.mu.Lock()
	defer ts.mu.Unlock()
	ts.free = append(ts.free, s)
}

// leave frees an entry's file records, and no longer counts the entry for its tenant.
func (ts *tenants) leave(e *entry) {
	ts.release(e.fileRecord)
	if e.renewalRecord.words != nil {
		ts.release(e.renewalRecord)
	}
	ts.mu.Lock()
	defer ts.mu.Unlock()
	ts.entries.Add(-1)
	if quota.Windowless(e.id) {
		ts.windowless.Add(-1)
	}
	ts.countOut(e.tenant)
	e.removed = true
	if e.queued[routine] {
		ts.removed++
	}
	if ts.removed > int(ts.entries.Load()/16) { // dropRemoved walks all routine queues, so it must run seldom
		ts.dropRemoved()
	}
}

// dropRemoved frees the removed entries that wait for a routine item. Their turn may be minutes away.
func (ts *tenants) dropRemoved() {
	ts.removed = 0
	ts.turns[routine] = slices.DeleteFunc(ts.turns[routine], func(owner *tenant) bool {
		owner.queues[routine] = slices.DeleteFunc(owner.queues[routine], func(e *entry) bool { return e.removed })
		return len(owner.queues[routine]) == 0
	})
}

// push queues an entry behind the others of its tenant.
func (ts *tenants) push(t rule.Instant, p priority, e *entry) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	owner := e.tenant
	if len(owner.queues[p]) == 0 {
		ts.turns[p] = append(ts.turns[p], owner)
	}
	owner.queues[p] = append(owner.queues[p], e)
	if p == urgent {
		owner.pay(t)
	}
}

// pay counts one entry or item against itemsPerSecond.
func (owner *tenant) pay(t rule.Instant) {
	const second = int64(time.Second)
	from := max(owner.paidUntil, t.Mono-savedSeconds*second)
	// A tenant that slows down can start new quotas again within a second, however many items it has caused.
	owner.paidUntil = min(from+second/itemsPerSecond, t.Mono+second)
}

// pop takes the next entry of the tenant whose turn it is out of the queue p. It returns nil if the queue is empty.
func (ts *tenants) pop(p priority) *entry {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	if len(ts.turns[p]) == 0 {
		return nil
	}
	owner := ts.turns[p][0]
	ts.turns[p] = ts.turns[p][1:]
	e := owner.queues[p][0]
	owner.queues[p][0] = nil
	owner.queues[p] = owner.queues[p][1:]
	if len(owner.queues[p]) > 0 {
		ts.turns[p] = append(ts.turns[p], owner)
	}
	return e
}

// waiting reports whether any entry is queued with this priority.
func (ts *tenants) waiting(p priority) bool {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	return len(ts.turns[p]) > 0
}

// tenantRecords returns how many records the tenant of a quota has in the replicated state.
func (n *Node) tenantRecords(id quota.ID) (int64, error) {
	own, err := lookUp[quota.Tenant](n, quota.TenantKey(id.Tenant()))
	if err != nil {
		return 0, err
	}
	var others int64
	if n.OtherQuotas != nil {
		others, err = n.OtherQuotas(id)
	}
	return own.Records + others, err
}
