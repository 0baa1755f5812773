package quota

import (
	"cmp"
	"slices"

	"sluice/limiter/internal/rule"
)

// Notice says that a quota has reached a percentage of its limit. The record remembers that in the same command, so no retry, restart
// or new leader can repeat or lose a notice.
type Notice struct {
	Label
	Quota          ID
	Percent, Spent int64
	From, Until    int64 // the window
}

// Notified is a percentage that a quota reached in a part. Under the same limit, it gets no further notice while that part
// is in the window.
type Notified struct {
	Percent int64 `cbor:"1,keyasint"`
	Part    int64 `cbor:"2,keyasint"`
	// Limit is -1 for a limit of 0. It is 0 for a notice from below TermsLevel, which counts for every limit.
	Limit int64 `cbor:"90,keyasint,omitempty"`
}

// maxNotified bounds Record.Notified, however often the limit changes.
const maxNotified = 128

// notified reports whether a percentage of a limit has had its notice in the window t.
func (r *Record) notified(t *Tally, percent, limit int64) bool {
	return slices.ContainsFunc(r.Notified, func(n Notified) bool {
		sameLimit := n.Limit == 0 || max(n.Limit, 0) == limit // see Notified.Limit for 0 and -1
		return n.Percent == percent && t.notices(n.Part) && sameLimit
	})
}

// AwaitsRefusal reports whether a refusal of the charge in the window t may cause a notice or a Low.
func (r *Record) AwaitsRefusal(t *Tally, c *rule.Charge) bool {
	if r.Balance != nil {
		return r.Balance.awaitsLow()
	}
	return c.Terms.Policy != nil && slices.ContainsFunc(c.Terms.Policy.NotifyAt, func(percent int64) bool {
		return percent <= 100 && !r.notified(t, percent, c.Rule.Limit)
	})
}

// maxNotices bounds the notices of one command, so that their events fit into one transaction. The rest wait: see Record.NoticesDue.
const maxNotices = 256

// Notices returns the notices that the command has caused, in their order.
func (s *Rules) Notices() []Notice { return s.notices }

// reportsRequests reports whether an item for the allowance a tells of a request, or is the one that the record has asked for.
// Other items know nothing about the present limit. After a change of plan, they would cause a notice for the previous one.
func (r *Record) reportsRequests(a *Allowance, it *Item) bool {
	spends := a.ID == it.Allowance && it.Spent > a.Spent
	return spends || it.Running != a.Running || it.Label != nil || it.Refused > 0 || r.NoticesDue
}

// notify adds the notices that are due after an item. t is the record's window.
func (s *Rules) notify(r *Record, t *Tally, it *Item) {
	r.NoticesDue = false
	label := r.Label
	if s.isUndated(it.Label) && it.Booking == nil { // a booking's terms may be out of date
		label = it.Label
	}
	if label == nil || len(label.Policy.NotifyAt) == 0 {
		return
	}
	id, limit := it.Quota, label.Limit
	dates := r.datesFor(it)
	if !HasPeriods(id) {
		g := GridOf(id)
		dates = Dates{Part: t.Part, Begin: g.Begin(g.First(t.Part)), End: g.End(t.Part)}
	}
	// A notice names its period, so it waits for an item with those dates, and the record asks for that item.
	lacksDates := dates.Part != t.Part || dates.End == rule.Forever
	if lacksDates && s.level < NoticesLevel {
		r.NoticesDue = it.Refused > 0
		return
	}
	spent := t.Used()
	for _, a := range r.Allowances {
		spent -= a.Running.Units // these may still be refunded
	}
	// A customer who is refused has reached 100 %, even if a few units are left. A cost above the whole limit shows nothing.
	reached := spent
	cutOff := it.Refused > 0 && it.Refused <= limit && spent+it.Refused > limit
	if cutOff {
		reached = max(spent, limit)
	}
	r.Notified = slices.DeleteFunc(r.Notified, func(n Notified) bool { return !t.notices(n.Part) })
	for _, percent := range slices.Sorted(slices.Values(label.Policy.NotifyAt)) {
		threshold := max(rule.CeilDiv(limit*percent, 100), 1)
		if reached < threshold || r.notified(t, percent, limit) {
			continue
		}
		if lacksDates || len(s.notices) >= maxNotices {
			r.NoticesDue = true
			continue
		}
		n := Notified{Percent: percent, Part: t.Part}
		if s.keepsTerms() {
			n.Limit = cmp.Or(limit, -1)
			r.Notified = appendBounded(r.Notified, n, maxNotified)
		} else {
			r.Notified = append(r.Notified, n)
		}
		s.notices = append(s.notices, Notice{*label.clone(), id, percent, spent, dates.Begin, dates.End})
	}
}

// hasNoticeOrImport reports whether the record has a notice or an import in the window t. Without the record, either could be
// repeated.
func (r *Record) hasNoticeOrImport(t *Tally) bool {
	if r.Imported.Units > 0 && t.inWindow(r.Imported.Part) {
		return true
	}
	return slices.ContainsFunc(r.Notified, func(n Notified) bool { return t.inWindow(n.Part) })
}

// Low says that a balance has fallen to its LowAt or below, or that it no longer covers a request.
type Low struct {
	Name             BalanceName
	LowAt, Remaining int64
}

// Lows returns the balances that the command has made low.
func (s *Rules) Lows() []Low { return s.lows }

// awaitsLow reports whether the balance causes Lows, but has caused none since its last grant.
func (b *Balance) awaitsLow() bool { return b.LowAt != NeverLow && b.Warned < b.Account.Granted }

// noteLow adds a Low if one is due. refused means that the balance does not cover a request that a node has refused.
func (s *Rules) noteLow(b *Balance, refused bool) {
	if b.RefillDue(s.book.Time) { // the last refill has expired, and the next is about to come
		return
	}
	left := b.Account.Left()
	crossed := b.Above && left <= b.LowAt
	// A balance can run out without crossing LowAt: it may never have been above it, or its rest may be too small for a request.
	exhausted := refused || left == 0
	firstCutOff := s.keepsTerms() && exhausted && b.awaitsLow()
	if crossed || firstCutOff {
		s.lows = append(s.lows, Low{b.Name, b.LowAt, left})
		if s.keepsTerms() {
			b.Warned = b.Account.Granted
		}
	}
	b.Above = left > max(b.LowAt, 0)
}
