package policy

import (
	"iter"
	"slices"

	"sluice/limiter/calendar"
)

// OwnerCalendars yields the stored name and the window of each policy that follows an owner's billing day and time zone.
func (set *Set) OwnerCalendars() iter.Seq2[string, calendar.Window] {
	return func(yield func(string, calendar.Window) bool) {
		for _, p := range set.policies.configured {
			w, ok := p.Rule.Calendar()
			followsOwner := ok && slices.Contains(p.by, ByOwner) && !slices.Contains(p.by, ByAddress)
			if !followsOwner {
				continue
			}
			more := yield(p.Stored, w)
			if !more {
				return
			}
		}
	}
}
