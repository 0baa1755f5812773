package quota

import (
	"cmp"
	"slices"

	"sluice/limiter/internal/rule"
)

// View is what one node knows of a quota. [Sum] adds up the views of all nodes. Nodes send views to each other, so
// never reuse a field's number.
type View struct {
	Quota ID     `cbor:"1,keyasint"`
	Limit int64  `cbor:"2,keyasint"`
	At    int64  `cbor:"3,keyasint"` // by the node's clock
	Node  string `cbor:"4,keyasint"`
	File  uint64 `cbor:"5,keyasint"`
	// The counts below were read first, then Book, and then Record. So the Record with the newest Book is not older than any counts.
	Book   Book   `cbor:"6,keyasint"`
	Record Record `cbor:"7,keyasint"`

	// Allowance, Spent, Refunded and RefundPart are as in an Item.
	Allowance  uint64 `cbor:"8,keyasint,omitempty"`
	Spent      int64  `cbor:"9,keyasint,omitempty"`
	Refunded   int64  `cbor:"10,keyasint,omitempty"`
	RefundPart int64  `cbor:"11,keyasint,omitempty"`
	// Carry and Refunds are the charges and refunds that are in no allowance's totals yet.
	Carry   int64   `cbor:"12,keyasint,omitempty"`
	Refunds []Units `cbor:"13,keyasint,omitempty"`
	// Held is what running requests hold.
	Held int64 `cbor:"75,keyasint,omitempty"`
	// Renewal is the node's last one. The Record may have it already.
	Renewal Renewal `cbor:"110,keyasint,omitzero"`
	// SpentAt is as in an Item.
	SpentAt int64 `cbor:"160,keyasint,omitempty"`
}

// Total is a quota in the whole cluster. Used, Remaining, the Doubts and what is held add up to the limit, unless it is exceeded.
type Total struct {
	Used      int64
	Remaining int64              // includes the Holdings
	Debt      int64              // what is owed beyond the limit
	Holdings  map[string]Holding // by node
	Doubts    []Doubt
	// Reason is why the request is refused, or 0. Next is when it passes, in Unix milliseconds; 0 means never or unknown.
	Reason rule.Reason
	Next   int64
}

// Holding is what a node has left of its allowance, and what it has spent but not reported.
type Holding struct{ Left, Unreported int64 }

// Doubt is the rest of an allowance that may or may not have been spent. If the holder has only sent no View, Cause is CauseSilent
// and At is 0. If the Book no longer lists a lost holder, only its ID is set.
type Doubt struct {
	LostHolder
	Units int64
}

// The causes that only a Doubt has. If its ID is 0, the Doubt is about what nodes have spent in their ledgers before the upgrade.
const (
	CauseSilent  = "nodes_silent" // the node has sent no View, or no report of its ledger so far
	CauseUpgrade = "upgrade"      // the reports of some ledgers will never come
)

// Sum returns a quota's state in the whole cluster, and the verdict for a request of this cost. It needs at least one view, and
// takes the limit and the time from the first.
//
// The nodes may have applied different entries of the log. Sum takes the newest record, and adds what each node's totals have beyond
// that record. So no unit counts twice, and none is missed.
func Sum(views []View, cost int64) Total {
	id, limit := views[0].Quota, views[0].Limit
	newest := Newest(views)
	book, r := &newest.Book, newest.Record.renewedBy(&newest.Book, views)
	g, now := PartsOf(id, r.Cycle).Under(book), max(book.Time, views[0].At)
	present := g.At(now)
	last := max(present, r.Part)
	inWindow := func(part int64) bool { return part > last-g.Reach() && part <= last }
	total := Total{Holdings: map[string]Holding{}}

	// The views change the window as if each node had reported and returned everything.
	w := r.Tally(id, book, 0)
	unanswered := slices.Clone(r.Allowances) // Out becomes 0 for the nodes that have answered
	var carry int64
	for _, v := range views {
		h := book.Holder(v.Node)
		if h == nil || h.File != v.File {
			continue // the view is not that of a present holder, and a lost holder's allowance already counts as spent
		}
		a := new(Allowance)
		if i := slices.IndexFunc(unanswered, func(a Allowance) bool { return a.Holder == h.ID && !a.isSuccessor() }); i >= 0 {
			a = &unanswered[i]
		}
		if r.Reset && v.Record.Since != r.Since { // the node has not applied the reset yet, and will drop these
			v.Carry = 0
			v.Refunds = nil
			v.Held = 0
		}
		var spent, refunded int64
		if a.ID != 0 && a.ID == v.Allowance {
			spent = max(v.Spent-a.Spent, 0)
			refunded = max(v.Refunded-a.Refunded, 0)
			// If the record is ahead of the view, a later item has reported the carry. It must not count twice.
			reportedSince := max(a.Spent-v.Spent, 0)
			v.Carry = max(v.Carry-reportedSince, 0)
		}
		covered := w.Spend(a, spent, cmp.Or(v.SpentAt, now))
		left := a.Out - covered
		w.Allow(a.Part, -left)
		w.Book(v.RefundPart, -refunded)
		for _, u := range v.Refunds {
			w.Book(u.Part, -u.Units)
		}
		holding := Holding{Unreported: v.Carry}
		if inWindow(a.Part) {
			holding.Left = max(left-v.Held, 0)
			holding.Unreported += spent
		}
		total.Holdings[v.Node] = holding
		carry += v.Carry
		w.Held += v.Held
		a.Out = 0
	}
	w.Roll(present, r.PastLimit(book, limit))
	w.Expire(now)
	w.Owed += carry // after Roll, because the parts that have ended pay nothing of it

	losses := slices.Clone(r.Losses)
	for _, a := range unanswered {
		losses = append(losses, Loss{a.Holder, a.Part, book.inDoubt(&a)})
	}
	var lost int64 // w has these units as spent, but the Total shows them only as Doubts
	for _, l := range losses {
		if l.Units > 0 && inWindow(l.Part) {
			total.Doubts = append(total.Doubts, Doubt{book.describe(l.Holder), l.Units})
			if book.IsLost(l.Holder) {
				lost += l.Units
			}
		}
	}
	if r.Adoption.Reserved > 0 && inWindow(r.Adoption.Part) {
		total.Doubts = append(total.Doubts, Doubt{LostHolder{Cause: CauseSilent}, r.Adoption.Reserved})
	}

	total.Debt = w.overLimit(limit)
	total.Used = max(w.Used()-total.Debt-lost, 0)
	total.Remaining = max(limit-w.Load(), 0)
	switch {
	case total.Remaining >= cost:
		total.Next = views[0].At
	case w.Used()+w.Held+cost <= limit: // the cost would fit if the silent nodes' units came back
		total.Reason = rule.ReasonSilent
	case w.Used()+cost <= limit:
		total.Reason = rule.ReasonRunning
	default:
		v := UsedUp(rule.Instant{Millis: now}, &w, g, limit, cost)
		total.Reason = v.Reason
		if cost <= limit { // a higher cost never passes
			total.Next = v.ResetAtMillis
		}
	}
	return total
}

// renewedBy returns a copy of the record with the renewals of the views. Their nodes' other successors are returned.
func (r *Record) renewedBy(book *Book, views []View) *Record {
	c := *r
	c.Spent = slices.Clone(r.Spent)
	c.Quiet = slices.Clone(r.Quiet)
	c.Allowances = slices.Clone(r.Allowances)
	for _, v := range views {
		if h := book.Holder(v.Node); h != nil && h.File == v.File {
			c.Renew(h.ID, v.Renewal)
			c.deleteSuccessor(h.ID)
		}
	}
	return &c
}

// compare orders two Books of one log by age. A new holder raises Counter, a removal drops a holder, and a Sync raises its holder's
// numbers.
func (b *Book) compare(other *Book) int {
	bySync := func(x, y Holder) int {
		return cmp.Or(cmp.Compare(x.Incarnation, y.Incarnation), cmp.Compare(x.Number, y.Number))
	}
	return cmp.Or(
		cmp.Compare(b.Counter, other.Counter),
		cmp.Compare(len(other.Holders), len(b.Holders)), // fewer holders are newer
		slices.CompareFunc(b.Holders, other.Holders, bySync),
	)
}

// describe says why a holder's allowance is in doubt.
func (b *Book) describe(holder uint64) LostHolder {
	if h := b.lostHolder(holder); h != nil {
		return *h
	}
	d := LostHolder{ID: holder}
	if holder == 0 {
		d.Cause = CauseUpgrade
	} else if !b.IsLost(holder) {
		d.Cause = CauseSilent
	}
	if i := slices.IndexFunc(b.Holders, func(h Holder) bool { return h.ID == holder }); i >= 0 {
		d.Node = b.Holders[i].Node
	}
	return d
}

// LostSince returns the holders that were lost with allowances after the older Book, the newest first.
func (b *Book) LostSince(older *Book) (list []LostHolder) {
	for _, h := range slices.Backward(b.Lost) {
		if older.lostHolder(h.ID) != nil {
			break
		}
		if h.Allowances > 0 {
			list = append(list, h)
		}
	}
	return list
}
