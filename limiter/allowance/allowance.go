// Package allowance decides requests on one node, from the allowances that the node draws through the cluster's log.
//
// Start with [NewNode] and [Node.Hold]. Package quota has the replicated side, and its DESIGN.md explains both. This package reads no
// clock and starts no goroutine, so the simulator in package quota can drive it.
package allowance

import (
	"cmp"
	"sync"
	"sync/atomic"
	"time"

	"sluice/limiter/internal/rule"
	"sluice/limiter/quota"
)

// The defaults for the fields of Config.
const (
	DefaultDrawWait      = 250 * time.Millisecond
	DefaultLease         = 10 * time.Second
	DefaultAllowance     = 0.01
	DefaultMaxAllowances = 2_000_000
	DefaultMany          = 32
	DefaultMaxQuotas     = 5_000_000
)

// MaxWait is the longest that a request waits, because proxies give up after 2 s.
const MaxWait = 1500 * time.Millisecond

// Config holds the settings for NewNode. All numbers must be positive.
type Config struct {
	Node        string
	Incarnation uint64 // rises with each start of the node
	File        File
	// Journal has the bookings. If it is nil, they end with the process.
	Journal *Journal
	// Leaderless reports whether waiting for the log is pointless, and Level returns the cluster's level. They must not block, and may be nil.
	Leaderless func() bool
	Level      func() uint64
	// Read returns the value of a key as of the last entry that this node has applied, or nil.
	Read func(key []byte) ([]byte, error)
	// OtherQuotas returns how many records a quota's tenant has in its other organizations. It may be nil.
	OtherQuotas func(quota.ID) (int64, error)
	// Wake is called when [Node.Next] has work that it did not have before. It must not block.
	Wake func()

	// DrawWait is how long a request waits for other nodes to return units before it is refused. Slow commits extend this time,
	// up to MaxWait.
	DrawWait time.Duration
	// Lease is how long the node uses its slots after it has sent a Sync.
	Lease time.Duration
	// Allowance is the fraction of a limit that a node may draw ahead.
	Allowance float64
	// MaxAllowances bounds the quotas in this node's memory, and MaxQuotas the records of one tenant.
	MaxAllowances, MaxQuotas int
	// Many is the number of quotas from which the node gathers its refills, and the number of first draws in a second from which it
	// accepts offers. 0 means DefaultMany. Only tests set it.
	Many int
	// Available lets requests pass while the log does not answer. The node then divides the last known free units by the number
	// of holders, and spends at most that much. It also keeps its slots beyond the lease. Balances are never overspent.
	Available bool
	// Off are the safeguards that a test has switched off.
	Off quota.Safeguards
}

// Node decides the requests for quotas on one node. All methods are safe for concurrent use.
//
// Locks are taken in this order: syncMu, shard.mu, tenants.mu. A request that the allowance covers usually takes only shard.mu.
type Node struct {
	Config
	shards  [rule.ShardCount]shard
	tenants tenants

	book   atomic.Pointer[quota.Book] // never nil, and never changed
	holder atomic.Uint64              // this node's Holder.ID; 0 until the process has applied its first Sync
	epoch  atomic.Uint64              // rises if the copies of all records are out of date
	sentAt atomic.Int64               // when the Sync under way was built; rule.Forever if there is none
	commit atomic.Int64               // the usual time from building a Sync to applying it, in nanoseconds

	leaseEnd atomic.Int64 // monotonic

	draining, recount atomic.Bool
	accepting         atomic.Bool // the last Sync accepts offers

	syncMu sync.Mutex // guards the fields of syncer
	syncer

	waits, syncs, items atomic.Uint64
	inDoubt, evictions  atomic.Uint64
	refusals            [rule.ReasonDraw + 1]atomic.Uint64
}

// shard is a part of the node's quotas.
type shard struct {
	mu       sync.Mutex
	byID     map[quota.ID]*entry
	all      []*entry
	cursor   int                     // the index in all at which scan continues
	hand     int                     // the index in all at which makeRoom continues
	changed  []*entry                // the entries that need a routine item, the oldest first
	bookings map[quota.ID][]*booking // those that the log does not have yet; they need no entry
	closed   bool
}

// NewNode returns a node with the counts in its file. Call [Node.Reload] next, and [Node.Applied] after each change of the state.
func NewNode(t rule.Instant, c Config) *Node {
	c.Many = cmp.Or(c.Many, DefaultMany)
	n := &Node{Config: c}
	n.book.Store(new(quota.Book))
	n.epoch.Store(1)
	n.sentAt.Store(rule.Forever)
	n.tidiedAt, n.tenants.byID = t.Mono, map[tenantID]*tenant{}
	n.tenants.refusedAt = map[rule.Tenant]int64{}
	var refunds []fileRecord
	for _, page := range c.File.Pages {
		for _, s := range page.fileRecords() {
			if id := s.quota(); id.IsZero() {
				n.tenants.free = append(n.tenants.free, s)
			} else if s.words[wordAllowance] == refundMark {
				refunds = append(refunds, s)
			} else {
				n.shardOf(id).add(&entry{
					id: id, tenant: n.tenants.join(t, 0, id), fileRecord: s, carry: s.get(wordCarry), limit: -1, usedAt: t.Mono,
				})
			}
		}
	}
	for _, s := range refunds {
		n.loadRefund(s)
	}
	if n.Journal == nil {
		n.Journal = new(Journal)
	}
	for _, b := range n.Journal.queue {
		n.shardOf(b.item.Quota).addBooking(b)
	}
	return n
}

// Close makes all later requests Undecided. After it has returned, the node no longer touches its file.
func (n *Node) Close() {
	for i := range n.shards {
		sh := &n.shards[i]
		sh.mu.Lock()
		sh.closed = true
		sh.mu.Unlock()
	}
}

func (n *Node) shardOf(id quota.ID) *shard { return &n.shards[id[8]%rule.ShardCount] }

func (sh *shard) add(e *entry) {
	if sh.byID == nil {
		sh.byID = map[quota.ID]*entry{}
	}
	sh.byID[e.id], e.index, sh.all = e, len(sh.all), append(sh.all, e)
}

// lookUp reads a value of the replicated state.
func lookUp[T any](n *Node, key []byte) (*T, error) {
	value, err := n.Read(key)
	if err != nil {
		return nil, err
	}
	return quota.Decode[T](value)
}

// refresh reads the entry's record if the copy is out of date. It reports false if the entry must not be used, because
// the node is closed or the record cannot be read. The shard's lock is held during the read, so that the result cannot
// overwrite a newer record from Applied.
func (n *Node) refresh(t rule.Instant, sh *shard, e *entry) (ok bool) {
	if sh.closed {
		return false
	}
	if e.epoch == n.epoch.Load() {
		return true
	}
	epoch := n.epoch.Load()
	value, err := n.Read(quota.RecordKey(e.id))
	if err != nil {
		return false
	}
	return n.follow(t, e, value, epoch) == nil
}

// obtain returns the entry for a charge, and makes it if necessary. If that is impossible, it returns nil, an outcome and a reason.
func (n *Node) obtain(t rule.Instant, sh *shard, c *rule.Charge) (*entry, rule.Outcome, rule.Reason) {
	e := sh.byID[c.Quota]
	switch {
	case sh.closed || e != nil && !n.refresh(t, sh, e):
		return nil, rule.Undecided, rule.ReasonClosed
	case e == nil:
		epoch := n.epoch.Load()
		value, err := n.Read(quota.RecordKey(c.Quota))
		var records int64
		if err == nil && value == nil {
			records, err = n.tenantRecords(c.Quota)
		}
		if err != nil {
			return nil, rule.Undecided, rule.ReasonClosed
		}
		admitted := rule.TicketOf(c).Charged != 0
		if records >= int64(n.MaxQuotas) && !admitted {
			return nil, rule.Refused, rule.ReasonRoom
		}
		n.makeRoom(t, sh)
		e = &entry{id: c.Quota}
		if outcome, reason := n.register(t, e, c.Tenant, value == nil, admitted); reason != 0 {
			return nil, outcome, reason
		}
		sh.add(e)
		if n.follow(t, e, value, epoch) != nil {
			return nil, rule.Undecided, rule.ReasonClosed
		}
	case c.Tenant != 0 && e.tenant.id.account == 0:
		n.tenants.claim(t, e, c.Tenant)
	}
	e.bucket, e.limit, e.usedAt, e.evicted = c.Bucket, c.Rule.Limit, t.Mono, false
	n.noteTerms(t, sh, e, c)
	return e, 0, 0
}

// Book returns the node's copy of the Book. The caller must not change it.
func (n *Node) Book() *quota.Book { return n.book.Load() }

// Len returns the number of quotas in memory.
func (n *Node) Len() int { return int(n.tenants.entries.Load()) }

// Idle reports whether the node has no routine work. Otherwise call [Node.Next] every TidyEvery.
func (n *Node) Idle() bool { return n.Len() == 0 && n.Journal.Len() == 0 }

// Patience returns how long a request waits for other nodes to return their units.
func (n *Node) Patience() time.Duration { return time.Duration(n.patience()) }

// CommitTime returns the usual time that a Sync takes.
func (n *Node) CommitTime() time.Duration { return time.Duration(n.commit.Load()) }

// AdmittedInDoubt returns the units of quotas that this process has admitted without an allowance.
func (n *Node) AdmittedInDoubt() uint64 { return n.inDoubt.Load() }

// Stats are a node's statistics since its start.
type Stats struct {
	Ready        bool // the process has applied its first Sync
	Quotas       int  // in memory; nearly all of them have an allowance
	Waits        uint64
	Syncs, Items uint64
	Evictions    uint64
	Commit       time.Duration // the usual time that a Sync takes
	// Refusals counts the charges that were Refused or Undecided, by the name of the reason.
	Refusals map[string]uint64
}

// Stats returns the node's statistics.
func (n *Node) Stats() Stats {
	s := Stats{
		Ready: n.holder.Load() != 0, Quotas: n.Len(), Waits: n.waits.Load(), Syncs: n.syncs.Load(),
		Items: n.items.Load(), Evictions: n.evictions.Load(), Commit: n.CommitTime(), Refusals: map[string]uint64{},
	}
	for _, reason := range []rule.Reason{
		rule.ReasonUsedUp, rule.ReasonDebt, rule.ReasonCost, rule.ReasonSilent, rule.ReasonQueue, rule.ReasonRoom, rule.ReasonDraw,
		rule.ReasonBalance, rule.ReasonHeld, rule.ReasonInFlight,
	} {
		s.Refusals[reason.String()] = n.refusals[reason].Load()
	}
	return s
}
