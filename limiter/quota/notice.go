package quota

import (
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

// Notified is a percentage that a quota reached in a part. It gets no further notice while that part is in the window.
type Notified struct {
	Percent int64 `cbor:"1,keyasint"`
	Part    int64 `cbor:"2,keyasint"`
}

// maxNotices bounds the notices of one command, so that their events fit into one transaction. The rest wait: see Record.NoticesDue.
const maxNotices = 256

// Notices returns the notices that the command has caused, in their order.
func (s *Rules) Notices() []Notice { return s.notices }

// notify adds the notices that are due. t is the record's window, and dates are those of the item.
func (s *Rules) notify(id ID, r *Record, t *Tally, dates Dates) {
	if r.NoticesDue = false; r.Label == nil || len(r.Label.Policy.NotifyAt) == 0 {
		return
	}
	if g := GridOf(id); !HasPeriods(id) {
		dates = Dates{Part: t.Part, Begin: g.Begin(g.First(t.Part)), End: g.End(t.Part)}
	} else if dates.Part != t.Part || dates.End == rule.Forever {
		return // the next item has the dates of this period
	}
	spent := t.Used()
	for _, a := range r.Allowances {
		spent -= a.Running.Units // these may still be refunded
	}
	r.Notified = slices.DeleteFunc(r.Notified, func(n Notified) bool { return !t.inView(n.Part) })
	for _, percent := range slices.Sorted(slices.Values(r.Label.Policy.NotifyAt)) {
		known := slices.ContainsFunc(r.Notified, func(n Notified) bool { return n.Percent == percent })
		switch {
		case known || spent < max(rule.CeilDiv(r.Label.Limit*percent, 100), 1):
		case len(s.notices) >= maxNotices:
			r.NoticesDue = true
		default:
			r.Notified = append(r.Notified, Notified{percent, t.Part})
			s.notices = append(s.notices, Notice{*r.Label, id, percent, spent, dates.Begin, dates.End})
		}
	}
}

// remembers reports whether the record has a notice or an import in the window t. Without the record, either could be repeated.
func (r *Record) remembers(t *Tally) bool {
	return r.Imported.Units > 0 && t.inView(r.Imported.Part) || slices.ContainsFunc(r.Notified, func(n Notified) bool { return t.inView(n.Part) })
}
