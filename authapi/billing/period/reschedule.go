package period

import (
	"cmp"
	"context"
	"slices"
	"time"

	"sluice/authapi/policy"
	"sluice/authapi/web"
	"sluice/limiter/calendar"
	"sluice/limiter/quota"
)

// maxRescheduled bounds the quotas that one command moves, so that they fit into one transaction.
// An owner has many only under a policy by owner and key.
const maxRescheduled = 500

// schedule is what Reschedule knows of an owner under one policy.
type schedule struct {
	policy    string
	window    calendar.Window // the policy's
	cycle     calendar.Cycle
	usedUntil int64 // see calendar.Cycle.Change
}

// Reschedule returns an owner's Billing after a change to this anchor day and time zone. It returns old if both stay the same.
// It changes nothing: the caller stores the result, on the condition that the owner still has old, and that the deadline has not passed.
// The deadline is the earliest calendar.Cycle.Deadline, or 0 if there is none.
func Reschedule(ctx context.Context, limits policy.Limits, set *policy.Settings, now time.Time, organization, owner string,
	old calendar.Billing, anchorDay int64, timeZone string,
) (next calendar.Billing, deadline int64, err error) {
	if old.AnchorDay() == anchorDay && old.TimeZone() == timeZone {
		return old, 0, nil
	}
	next, bad := calendar.NewBilling(anchorDay, timeZone)
	if bad != nil {
		return "", 0, web.InvalidFields([]web.FieldError{{Field: bad.Field, Detail: bad.Problem}})
	}
	var list []schedule
	find := func(name string, w calendar.Window) *schedule {
		i := slices.IndexFunc(list, func(s schedule) bool { return s.policy == name && s.window == w })
		if i < 0 {
			i = len(list)
			list = append(list, schedule{policy: name, window: w, cycle: old.Cycle(name, w)})
		}
		return &list[i]
	}
	for name, w := range set.OwnerCalendars() { // also the policies that the owner has not used yet
		find(name, w)
	}
	r := &reader{source: limits}
	indexed, err := r.source.IndexedQuotas(quota.IndexOf(organization, owner), nil, maxRescheduled+1)
	if err != nil {
		return "", 0, err
	}
	if len(indexed) > maxRescheduled {
		const detail = "and time_zone cannot change while the owner has more than 500 quotas"
		return "", 0, web.InvalidFields([]web.FieldError{{Field: "anchor_day", Detail: detail}})
	}
	for _, q := range indexed { // these include policies that were removed, and may come back
		h, err := r.history(ctx, q.Quota)
		if err != nil {
			return "", 0, err
		}
		find(q.Policy.Name, calendar.Window(q.Quota.Rule(0).Window)).add(h, r.mark, now)
	}
	for _, s := range list {
		cycle := s.cycle.Change(next.Window(s.window), now.Unix(), s.usedUntil)
		next = next.With(s.policy, s.window, cycle)
		end := s.cycle.Deadline(cycle)
		deadline = min(cmp.Or(deadline, end), end)
	}
	return next, deadline, nil
}

// add notes in which periods a quota was used. Units that are in doubt count as spent, and so do debts that the running period pays.
func (s *schedule) add(h *quota.History, mark uint64, now time.Time) {
	s.cycle = s.cycle.Newer(h.Record.Cycle) // a restore takes back the owner, but not the quota
	for _, p := range h.Statements {
		s.cycle = s.cycle.Newer(p.Cycle) // periods outlast the record
		if unreported, _ := h.Pending(p.Part, mark); p.Served+p.InDoubt+unreported > 0 {
			_, until := p.Bounds()
			s.usedUntil = max(s.usedUntil, until/1000)
		}
	}
	running := s.cycle.At(now.Unix())
	window := h.Record.Tally(h.Quota, h.Book, 0)
	window.Roll(running, h.Record.Limit)
	if window.Used() > 0 {
		s.usedUntil = s.cycle.Begin(running + 1)
	}
}
