package quota

import (
	"slices"
	"time"

	"sluice/limiter/calendar"
	"sluice/limiter/internal/rule"
	"sluice/limiter/quota/balance"
)

// The replicated state. Times are Unix milliseconds. A fixed window has one part, and a sliding window has 16. Parts are numbered
// by Unix time. Fields are on disk under their numbers: never reuse one.

// Book is the state that all quotas share.
type Book struct {
	// ID is the ID of the first file that the log has seen. It tells a cluster's own backups from those of other clusters.
	ID uint64 `cbor:"1,keyasint,omitempty"`
	// Counter numbers holders, records, allowances, shortages and recounts. All quotas share it, so a number does not repeat when a
	// record is deleted and made again. Log indexes would not work, because a backup can be restored into another log.
	Counter uint64 `cbor:"2,keyasint,omitempty"`
	// Time is the log's time, which selects the present part. See [Rules.Advance].
	Time    int64    `cbor:"3,keyasint,omitempty"`
	Holders []Holder `cbor:"4,keyasint,omitempty"`
	// Lost lists the most recently lost holders, the oldest first.
	Lost []LostHolder `cbor:"5,keyasint,omitempty"`
	// Recount is a mark that asks all nodes to report their counts. RecountAt is when it was set.
	Recount   uint64 `cbor:"6,keyasint,omitempty"`
	RecountAt int64  `cbor:"7,keyasint,omitempty"`
	// Origins are the IDs of the Books whose counts were merged from backups.
	Origins []uint64 `cbor:"12,keyasint,omitempty"`
	// UpgradeUntil is the time until which the Upgrade matters, or 0 if there is none. The value 1 is not a time: it
	// means that the Upgrade is over, but still stored.
	UpgradeUntil int64 `cbor:"15,keyasint,omitempty"`
	// ReportsDue is the time until which requests wait for the missing reports of ledgers, or 0 if no report is awaited.
	ReportsDue int64 `cbor:"16,keyasint,omitempty"`
	// Reported is the value of Counter when the last such report was completed or given up.
	Reported uint64 `cbor:"17,keyasint,omitempty"`
	// Removed lists the holders that were removed during a lease. They may still run, so they keep their slots until they lapse.
	Removed []Holder `cbor:"75,keyasint,omitempty"`
	// Behind is true if Time may be from before an outage: the horizon has capped it, or the leader has not checked its clock yet.
	// It requires PeriodEndLevel.
	Behind bool `cbor:"120,keyasint,omitempty"`
	// PeriodEnded is the latest end of a calendar period that a record has left, or 0. If that time lies ahead, a clock has ended the
	// period early. It needs PeriodEndLevel.
	PeriodEnded int64 `cbor:"130,keyasint,omitempty"`
	// PeriodLength is about how long that period was, in milliseconds.
	PeriodLength int64 `cbor:"131,keyasint,omitempty"`
	// Strict is true from the first command at StrictLevel on.
	Strict bool `cbor:"160,keyasint,omitempty"`
}

// Holder is a node together with the file in which it counts. A node with a new file is a new holder.
type Holder struct {
	ID   uint64 `cbor:"1,keyasint"`
	Node string `cbor:"2,keyasint"`
	File uint64 `cbor:"3,keyasint"`
	// Incarnation and Number are those of the node's last Sync.
	Incarnation uint64 `cbor:"4,keyasint"`
	Number      uint64 `cbor:"5,keyasint"`
	// Counted is the last Book.Recount that the node has answered.
	Counted uint64 `cbor:"6,keyasint,omitempty"`
	// Allowances counts the records in which the holder's allowance or its successor is not empty. No decision depends on it.
	Allowances int64 `cbor:"20,keyasint,omitempty"`
	// Lease is that of the last Sync. Lapsed is true if the leader has ended it. LastLapse is the Book's counter when that last
	// happened: the holder's older allowances of slots have ended.
	Lease     time.Duration `cbor:"75,keyasint,omitempty"`
	Lapsed    bool          `cbor:"76,keyasint,omitempty"`
	LastLapse uint64        `cbor:"77,keyasint,omitempty"`
	// Booked is the node's last Booking that the log has counted. If BooksFrom is not 0, the node may have further bookings for
	// the time since then. The node's next holder inherits both.
	Booked    BookingID `cbor:"80,keyasint,omitzero"`
	BooksFrom int64     `cbor:"81,keyasint,omitempty"`
	// Offered counts the holder's offers. Before the time AcceptsUntil, it may rise to AcceptsUpTo.
	Offered      uint64 `cbor:"82,keyasint,omitempty"`
	AcceptsUpTo  uint64 `cbor:"83,keyasint,omitempty"`
	AcceptsUntil int64  `cbor:"84,keyasint,omitempty"`
}

// LostHolder is a holder that can no longer report what it has spent.
type LostHolder struct {
	ID    uint64 `cbor:"1,keyasint"`
	Node  string `cbor:"2,keyasint"`
	Cause string `cbor:"3,keyasint"` // one of the constants below
	At    int64  `cbor:"4,keyasint"`
	// Allowances is Holder.Allowances at that time.
	Allowances int64 `cbor:"5,keyasint,omitempty"`
	// Balances is the number of balances that have booked this loss, and Prepaid is the sum of their lost units. Both are complete
	// from the time BookedAt, which is 0 until then. All three need LossesLevel.
	Balances int64 `cbor:"6,keyasint,omitempty"`
	Prepaid  int64 `cbor:"7,keyasint,omitempty"`
	BookedAt int64 `cbor:"8,keyasint,omitempty"`
}

// The causes of a LostHolder.
const (
	CauseFile    = "counts_lost" // the node came back without its file, as after a power cut
	CauseRemoved = "removed"     // the node was removed from the cluster
	// CauseRestored means that the node belonged to a backup's cluster, and did not report its counts for the backup.
	CauseRestored = "restored"
)

// maxLost bounds the lengths of Book.Lost, Record.Losses and Book.Origins. The first two are only for diagnostics.
const maxLost = 32

// Holder returns a node's current holder, or nil.
func (b *Book) Holder(node string) *Holder {
	if i := slices.IndexFunc(b.Holders, func(h Holder) bool { return h.Node == node }); i >= 0 {
		return &b.Holders[i]
	}
	return nil
}

// IsLost reports whether the holder with this ID is lost. A holder that is newer than b does not count as lost.
func (b *Book) IsLost(holder uint64) bool {
	return holder <= b.Counter && !slices.ContainsFunc(b.Holders, func(h Holder) bool { return h.ID == holder })
}

// next raises the counter, and returns its new value.
func (b *Book) next() uint64 {
	b.Counter++
	return b.Counter
}

// countAllowance keeps Holder.Allowances up to date when an allowance's Out changes.
func (b *Book) countAllowance(holder uint64, before, after int64) {
	if i := slices.IndexFunc(b.Holders, func(h Holder) bool { return h.ID == holder }); i >= 0 {
		b.Holders[i].Allowances += int64(rule.Bit(after > 0)) - int64(rule.Bit(before > 0))
	}
}

// uncountAllowances keeps Holder.Allowances up to date when all allowances of a record are deleted.
func (b *Book) uncountAllowances(r *Record) {
	for _, a := range r.Allowances {
		if !a.isSuccessor() {
			b.countAllowance(a.Holder, r.outOf(a.Holder), 0)
		}
	}
}

// lose marks a node's holder as lost. Each record counts the loss at its next change.
func (b *Book) lose(node, cause string) {
	if h := b.Holder(node); h != nil {
		b.Lost = appendBounded(b.Lost, LostHolder{ID: h.ID, Node: node, Cause: cause, At: b.Time, Allowances: h.Allowances}, maxLost)
		b.Holders = slices.DeleteFunc(b.Holders, func(h Holder) bool { return h.Node == node })
	}
}

// appendBounded appends v, and drops the first elements if the list would be longer than most.
func appendBounded[T any](list []T, v T, most int) []T {
	return append(list[max(len(list)+1-most, 0):], v)
}

// Record is one quota. The zero value stands for a quota without a record.
type Record struct {
	// Since is the Book's counter when the record was made or last reset. Reset is true if it was reset.
	// A missing record decodes as the zero value, so a Since of 0 means that the record does not exist.
	Since uint64 `cbor:"1,keyasint,omitempty"`
	Reset bool   `cbor:"2,keyasint,omitempty"`
	// Short is the Book's counter when a node last got less than it needed. It asks all nodes to return what they do not use.
	Short uint64 `cbor:"3,keyasint,omitempty"`
	// At, Part and Limit are the log's time, the present part and the limit at the last item.
	At    int64 `cbor:"4,keyasint,omitempty"`
	Part  int64 `cbor:"5,keyasint,omitempty"`
	Limit int64 `cbor:"6,keyasint,omitempty"`
	// Spent holds the units that were counted in Part, in the part before it, and so on. It includes the Losses.
	Spent []int64 `cbor:"7,keyasint,omitempty"`
	// Owed is what charges after the answer have cost beyond the limit. Later parts pay it.
	Owed       int64       `cbor:"8,keyasint,omitempty"`
	Allowances []Allowance `cbor:"9,keyasint,omitempty"`
	Losses     []Loss      `cbor:"10,keyasint,omitempty"`
	// Period is what the calendar period Part has served so far. It moves to its own key when the period ends.
	Period Period `cbor:"11,keyasint,omitempty"`
	// Adoption is zero unless there is an Upgrade.
	Adoption Adoption `cbor:"15,keyasint,omitempty"`
	// NoticesDue asks the nodes for another item, because the last command had no room or no dates for the record's notices.
	NoticesDue bool `cbor:"59,keyasint,omitempty"`
	// Dropped has the allowances of a calendar quota that a reset has deleted, each until its holder has seen that. After a crash, a
	// node compares their totals with its file, and so learns what the period lacks.
	Dropped []Allowance `cbor:"60,keyasint,omitempty"`
	// SpentAhead is what lost successors have left of the part after Part.
	SpentAhead int64 `cbor:"110,keyasint,omitempty"`
	// Ended is what the fixed window before Part has left of its limit. Its allowances count as spent until they return. The units
	// are negative if the window has passed a debt on.
	Ended Units `cbor:"120,keyasint,omitzero"`
	// EndedLimit is the limit that Ended refers to. It is 0 if that window has ended below WholeCostLevel.
	EndedLimit int64 `cbor:"140,keyasint,omitempty"`
	// Quiet says for each element of Spent how long before the end of its part the last unit was admitted, or 0 if that is unknown. Only
	// a strict sliding window has it.
	Quiet []int64 `cbor:"160,keyasint,omitempty"`

	// A reset keeps the fields below. Cycle is zero unless the quota's owner has a billing day or a time zone.
	Cycle    calendar.Cycle `cbor:"55,keyasint,omitzero"`
	Label    *Label         `cbor:"56,keyasint,omitempty"`
	Notified []Notified     `cbor:"57,keyasint,omitempty"`
	// Imported is the figure of the last Import.
	Imported Units `cbor:"58,keyasint,omitzero"`
	// Holds has the sum of the open Holds, by era. They belong to no part.
	Holds []balance.Claim `cbor:"75,keyasint,omitempty"`

	// Balance is set if the record is a balance. Limit is then what its open grants have left.
	Balance *Balance `cbor:"76,keyasint,omitempty"`
}

// Allowance is what one node may spend of a quota in one part.
type Allowance struct {
	ID     uint64 `cbor:"1,keyasint"`
	Holder uint64 `cbor:"2,keyasint"`
	Part   int64  `cbor:"3,keyasint"`
	// Spent and Refunded are the totals that the node has reported. They only rise. For a balance, Refunded is the part of Spent
	// that an earlier era has admitted.
	Spent    int64 `cbor:"4,keyasint,omitempty"`
	Refunded int64 `cbor:"5,keyasint,omitempty"`
	// Out is what the node may spend beyond Spent.
	Out int64 `cbor:"6,keyasint,omitempty"`
	// Running has the reported units that the node may still refund, and the oldest part that has any of them. That part may also be
	// the one of an advance that the node only holds. For a balance, it has the previous era, and what requests of that era may hold.
	Running Units `cbor:"55,keyasint,omitzero"`
	// Era is the last era of a balance in which the open grants covered the allowance.
	Era uint64 `cbor:"75,keyasint,omitempty"`
	// Held is what the advances of a quota's running requests need of Out.
	Held int64 `cbor:"100,keyasint,omitempty"`
	// From is 0 unless this is the successor of the holder's allowance. Its part began then, as far as the last draw knew.
	From int64 `cbor:"110,keyasint,omitempty"`
	// NextEra is the era of a balance's new refill, if the holder may have renewed the allowance without saying so yet. Otherwise it is 0.
	NextEra uint64 `cbor:"111,keyasint,omitempty"`
	// Renewable is true if the allowance of a balance is small enough to pass into the next refill.
	Renewable bool `cbor:"112,keyasint,omitempty"`
}

// Loss is the rest of a lost holder's allowance. The holder may have spent it, so it is in doubt, and counts as spent. If
// Holder is 0, the units are those that nodes may have spent in their ledgers before the upgrade, and have not reported.
type Loss struct {
	Holder uint64 `cbor:"1,keyasint"`
	Part   int64  `cbor:"2,keyasint"`
	Units  int64  `cbor:"3,keyasint"`
}

// Period is what a quota served in one calendar period. Neither a reset nor the deletion of the record changes it. Units
// beyond the limit count in the period that served them, and not in the periods that pay the debt.
type Period struct {
	Limit   int64 `cbor:"1,keyasint,omitempty"`
	Served  int64 `cbor:"2,keyasint,omitempty"`
	InDoubt int64 `cbor:"3,keyasint,omitempty"` // not included in Served
	// Cycle gives the period's bounds.
	Cycle calendar.Cycle `cbor:"55,keyasint,omitzero"`
	// Plan, like Limit, is that of the period's last admitted request.
	Plan string `cbor:"90,keyasint,omitempty"`
}

// add adds the counts of q, which may have a negative Served. The newer cycle wins. The limit and the plan are q's, if q has either.
func (p *Period) add(q Period) {
	p.Served = min(max(p.Served+q.Served, 0), MaxUnits)
	p.InDoubt = min(p.InDoubt+q.InDoubt, MaxUnits)
	p.Cycle = p.Cycle.Newer(q.Cycle)
	if q.Limit != 0 || q.Plan != "" {
		p.Limit = q.Limit
		p.Plan = q.Plan
	}
}

// Tenant holds the number of a tenant's records.
type Tenant struct {
	Records int64 `cbor:"1,keyasint"`
}

// AllowanceOf returns a holder's allowance, or nil. It returns no successor.
func (r *Record) AllowanceOf(holder uint64) *Allowance {
	for i := range r.Allowances {
		if a := &r.Allowances[i]; a.Holder == holder && !a.isSuccessor() {
			return a
		}
	}
	return nil
}

// outOf returns what is left of a holder's allowance and its successor together.
func (r *Record) outOf(holder uint64) (units int64) {
	for i := range r.Allowances {
		if a := &r.Allowances[i]; a.Holder == holder {
			units += a.Out
		}
	}
	return units
}

// deleteAllowance deletes a holder's allowance, but not its successor. Results of AllowanceOf are invalid afterwards.
func (r *Record) deleteAllowance(holder uint64) {
	r.Allowances = slices.DeleteFunc(r.Allowances, func(a Allowance) bool { return a.Holder == holder && !a.isSuccessor() })
}
