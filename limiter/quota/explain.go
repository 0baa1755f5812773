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
	// Held is what running requests hold of a balance or slots.
	Held int64 `cbor:"75,keyasint,omitempty"`
}

// Total is a quota in the whole cluster. Used, Remaining and the Doubts add up to the limit, unless the limit is exceeded.
type Total struct {
	Used      int64
	Remaining int64 // includes the Holdings
	Debt      int64 // what is owed beyond the limit
	Holdings  map[string]Holding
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
	book, r, g := &newest.Book, &newest.Record, PartsOf(id, newest.Record.Cycle)
	w := r.Tally(id, book, 0)
	total := Total{Holdings: map[string]Holding{}}

	open := slices.Clone(r.Allowances) // Out becomes 0 for the nodes that have answered
	now, carry := g.At(max(book.Time, views[0].At)), int64(0)
	inWindow := func(part int64) bool { return part > max(now, r.Part)-g.Subwindows }
	for _, v := range views {
		h, a := book.Holder(v.Node), new(Allowance)
		if h == nil || h.File != v.File {
			continue
		}
		if i := slices.IndexFunc(open, func(a Allowance) bool { return a.Holder == h.ID }); i >= 0 {
			a = &open[i]
		}
		if r.Reset && v.Record.Since != r.Since { // the node has not applied the reset yet
			v.Carry, v.Refunds = 0, nil
		}
		var spent, refunded int64
		if a.ID != 0 && a.ID == v.Allowance {
			spent, refunded = max(v.Spent-a.Spent, 0), max(v.Refunded-a.Refunded, 0)
			v.Carry = max(v.Carry-max(a.Spent-v.Spent, 0), 0) // a later item has reported it
		}
		left := a.Out - w.Spend(a, spent)
		w.Allow(a.Part, -left)
		w.Book(v.RefundPart, -refunded)
		for _, u := range v.Refunds {
			w.Book(u.Part, -u.Units)
		}
		if !inWindow(a.Part) {
			left, spent = 0, 0
		}
		a.Out, carry, total.Holdings[v.Node] = 0, carry+v.Carry, Holding{left, spent + v.Carry}
	}
	w.Roll(now, limit)
	w.Owed += carry

	losses := slices.Clone(r.Losses)
	for _, a := range open {
		losses = append(losses, Loss{a.Holder, a.Part, a.Out})
	}
	var lost int64
	for _, l := range losses {
		if l.Units > 0 && inWindow(l.Part) {
			total.Doubts = append(total.Doubts, Doubt{book.describe(l.Holder), l.Units})
			lost += l.Units * int64(rule.Bit(book.IsLost(l.Holder)))
		}
	}
	if a := r.Adoption; a.Reserved > 0 && inWindow(a.Part) {
		total.Doubts = append(total.Doubts, Doubt{LostHolder{Cause: CauseSilent}, a.Reserved})
	}

	total.Debt = max(min(w.Owed, w.Used()-limit), 0)
	total.Used, total.Remaining = max(w.Used()-total.Debt-lost, 0), max(limit-w.Load(), 0)
	switch {
	case total.Remaining >= cost:
		total.Next = views[0].At
	case w.Used()+cost <= limit:
		total.Reason = rule.ReasonSilent
	default:
		v := UsedUp(rule.Instant{}, &w, g, limit, cost)
		if total.Reason = v.Reason; cost <= limit {
			total.Next = v.ResetAtMillis
		}
	}
	return total
}

// compare orders two Books of one log by age. A new holder raises Counter, a removal drops a holder, and a Sync raises its holder's
// numbers.
func (b *Book) compare(other *Book) int {
	return cmp.Or(cmp.Compare(b.Counter, other.Counter), cmp.Compare(len(other.Holders), len(b.Holders)),
		slices.CompareFunc(b.Holders, other.Holders, func(x, y Holder) int {
			return cmp.Or(cmp.Compare(x.Incarnation, y.Incarnation), cmp.Compare(x.Number, y.Number))
		}))
}

// describe says why a holder's allowance is in doubt.
func (b *Book) describe(holder uint64) LostHolder {
	if i := slices.IndexFunc(b.Lost, func(h LostHolder) bool { return h.ID == holder }); i >= 0 {
		return b.Lost[i]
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
		if slices.Contains(older.Lost, h) {
			break
		}
		if h.Allowances > 0 {
			list = append(list, h)
		}
	}
	return list
}
