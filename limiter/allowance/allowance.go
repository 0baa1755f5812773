// Package allowance decides requests on one node, from the allowances that the node reserves through the cluster's log.
//
// Start with [NewNode] and [Node.Hold]. Package quota has the replicated side, and its DESIGN.md explains both. This package reads no
// clock and starts no goroutine, so the simulator in package quota can drive it.
//
// The simulator also switches off each of the [quota.Safeguards], to prove that it is needed. In a real node,
// n.Off.Keeps is always true and n.Off.Lacks is always false.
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
	// Leaderless reports whether waiting for the log is pointless. It must not block, and may be nil.
	Leaderless func() bool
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
// Unless its comment says otherwise, a function that is given an entry needs the lock of the entry's shard.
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
	// followedUntil is the Book's time once the entries have followed their records. The Book itself is replaced before that.
	followedUntil atomic.Int64

	draining, recount atomic.Bool
	needsTime         atomic.Bool // a hold waits for a Sync, even an empty one, to move the log's time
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
	n.epoch.Store(1) // an entry has the epoch 0 until its record is read
	n.sentAt.Store(rule.Forever)
	n.tidiedAt = t.Mono
	n.tenants.byID = map[tenantID]*tenant{}
	n.tenants.refusedAt = map[rule.Tenant]int64{}
	n.loadFile(t)
	if n.Journal == nil {
		n.Journal = new(Journal)
	}
	for _, b := range n.Journal.queue {
		n.shardOf(b.item.Quota).addBooking(b)
	}
	return n
}

// loadFile makes an entry for each quota in the file, so that the node reports what earlier processes have spent.
// The totals stay in the file until replaceAllowance knows that their allowance still exists.
func (n *Node) loadFile(t rule.Instant) {
	var refunds, renewed []fileRecord
	for _, page := range n.File.Pages {
		for _, s := range page.fileRecords() {
			id := s.quota()
			switch {
			case id.IsZero():
				n.tenants.free = append(n.tenants.free, s)
			case s.words[wordAllowance] == refundMark:
				refunds = append(refunds, s) // its entry may come later in the file
			case s.words[wordAllowance] == renewalMark:
				renewed = append(renewed, s)
			default:
				owner := n.tenants.join(t, 0, id)
				n.shardOf(id).add(&entry{
					id: id, tenant: owner, fileRecord: s, carry: s.get(wordCarry), limit: -1, usedAt: t.Mono,
				})
			}
		}
	}
	for _, s := range refunds {
		n.loadRefund(s)
	}
	for _, s := range renewed {
		n.loadRenewal(s)
	}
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
	sh.byID[e.id] = e
	e.index = len(sh.all)
	sh.all = append(sh.all, e)
}

// lookUp reads a value of the replicated state. A missing key gives the zero value, not nil.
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

// obtain returns the entry for a charge, and makes it if necessary. The entry then counts as used, and has the charge's
// limit and terms. If there can be no entry, obtain returns nil, an outcome and a reason.
func (n *Node) obtain(t rule.Instant, sh *shard, c *rule.Charge) (e *entry, outcome rule.Outcome, reason rule.Reason) {
	e = sh.byID[c.Quota]
	if e == nil {
		e, outcome, reason = n.newEntry(t, sh, c)
		if e == nil {
			return nil, outcome, reason
		}
	} else {
		if ok := n.refresh(t, sh, e); !ok {
			return nil, rule.Undecided, rule.ReasonClosed
		}
		if c.Tenant != 0 && e.tenant.id.account == 0 {
			n.tenants.claim(t, e, c.Tenant)
		}
	}
	e.bucket = c.Bucket
	e.limit = c.Rule.Limit
	e.usedAt = t.Mono
	e.evicted = false
	n.noteTerms(t, sh, e, c)
	n.renew(t, e) // after noteTerms, because the charge may bring a new billing day
	if rule.TicketOf(c).Charged == 0 {
		n.hearRequest(t, sh, e, c.Rule.Limit)
	}
	return e, 0, 0
}

// newEntry adds an entry for a charge's quota to the shard, and reads its record. Its results are those of obtain.
func (n *Node) newEntry(t rule.Instant, sh *shard, c *rule.Charge) (*entry, rule.Outcome, rule.Reason) {
	if sh.closed {
		return nil, rule.Undecided, rule.ReasonClosed
	}
	epoch := n.epoch.Load()
	value, err := n.Read(quota.RecordKey(c.Quota))
	if err != nil {
		return nil, rule.Undecided, rule.ReasonClosed
	}
	needsRecord := value == nil
	var records int64
	if needsRecord {
		records, err = n.tenantRecords(c.Quota)
		if err != nil {
			return nil, rule.Undecided, rule.ReasonClosed
		}
	}
	// No bound applies to a request that has passed already. Otherwise its final cost or its refund would be lost.
	exempt := rule.TicketOf(c).Charged != 0
	if records >= int64(n.MaxQuotas) && !exempt {
		return nil, rule.Refused, rule.ReasonRoom
	}
	n.makeRoom(t, sh)
	e := &entry{id: c.Quota}
	outcome, reason := n.register(t, e, c.Tenant, needsRecord, exempt)
	if reason != 0 {
		return nil, outcome, reason
	}
	sh.add(e)
	if err := n.follow(t, e, value, epoch); err != nil {
		return nil, rule.Undecided, rule.ReasonClosed
	}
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
		rule.ReasonBalance, rule.ReasonHeld, rule.ReasonInFlight, rule.ReasonRunning,
	} {
		s.Refusals[reason.String()] = n.refusals[reason].Load()
	}
	return s
}
