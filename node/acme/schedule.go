package acme

import (
	"time"

	"github.com/mholt/acmez/v3/acme"

	"sluice/raftfsm/state"
)

// This file decides when to order. Times are Unix milliseconds.

const (
	// maxPause is the longest pause between two orders. Let's Encrypt allows one more certificate for the same name every 34 hours.
	maxPause = 36 * time.Hour
	// unreachablePause bounds the pause after an attempt that has not reached the authority, and so has spent none of its limits.
	unreachablePause = 2 * time.Minute
	// firstGrace is how long a node may wait for a first certificate. After an upgrade, the level alone takes ten minutes.
	firstGrace = 15 * time.Minute
	// overdueAttempts is the attempt from which a first certificate is overdue even sooner.
	overdueAttempts = 3
)

// backOff returns the pause after an attempt, counted from 1. Let's Encrypt allows five failed checks of a name in an hour. No hour has
// more than four attempts, which leaves one for `sluice cert renew`. It also suspends a name that fails every hour for weeks.
func backOff(attempt int64) time.Duration {
	first := []time.Duration{15 * time.Second, 2 * time.Minute, 10 * time.Minute}
	switch {
	case attempt <= int64(len(first)):
		return first[max(attempt, 1)-1]
	case attempt <= 24:
		return time.Hour
	}
	return 6 * time.Hour
}

// renewalTime returns when to renew c. suggested is the authority's renewal information (RFC 9773), and may be nil.
func renewalTime(c *state.Certificate, suggested *acme.RenewalInfo) int64 {
	lifetime := c.NotAfter - c.NotBefore
	if suggested == nil || !suggested.HasWindow() {
		return c.NotBefore + lifetime*2/3
	}
	// The library draws a new moment from each response. Following them all would renew at the earliest.
	if window := suggested.SuggestedWindow; window.Start.UnixMilli() <= c.RenewAt && c.RenewAt <= window.End.UnixMilli() {
		return c.RenewAt
	}
	return min(suggested.SelectedTime.UnixMilli(), c.NotBefore+lifetime*3/4)
}

// scheduleNew sets the times of a certificate that has just arrived.
func scheduleNew(c *state.Certificate, suggested *acme.RenewalInfo, now int64) {
	c.RenewAt = renewalTime(c, suggested)
	// With a wrong clock or a wrong suggestion, each new certificate would be due at once.
	if earliest := now + min((c.NotAfter-c.NotBefore)/10, maxPause.Milliseconds()); c.RenewAt < earliest {
		c.RenewAt, c.RetryAt = earliest, earliest
	}
}

// dueAt returns from when the name needs an order, or 0 if it has no certificate.
func (r stored) dueAt() int64 {
	if r.pair == nil {
		return 0
	}
	return min(r.RenewAt, r.NotBefore+(r.NotAfter-r.NotBefore)*3/4) // a clock that was ahead may have set RenewAt
}

// orderAt returns when the next order begins.
func (r stored) orderAt(now int64) int64 {
	if r.RetryAt > now+2*maxPause.Milliseconds() { // a clock that was ahead has set it
		return r.dueAt()
	}
	return max(r.dueAt(), r.RetryAt)
}

// retryAt returns when to repeat an attempt that began at began, if the back-off ends at usual. An operator's order comes before the
// scheduled one, and does not postpone it.
func (r stored) retryAt(began, usual time.Time) int64 {
	if began.UnixMilli() < r.scheduled {
		return min(r.scheduled, usual.UnixMilli())
	}
	return usual.UnixMilli()
}

// overdue reports whether an operator should act. started is when this node began to want the certificate.
func (r stored) overdue(started, now int64) bool {
	if r.pair == nil {
		return r.Attempts >= overdueAttempts || now > started+firstGrace.Milliseconds()
	}
	return now > r.dueAt()+(r.NotAfter-r.NotBefore)/100
}
