package policy

import (
	"sync"
	"time"

	"sluice/authapi/traffic/meter"
	"sluice/limiter"
	"sluice/raftfsm/state"
)

// Undelivered holds the prices and the usage of a call's checks until their response has left. A caller that gets no response asks
// again, so such a check must be neither billed nor on an invoice. Meanwhile the prices count against their limits. The zero value is
// empty, and the checks of a call may add to it concurrently.
type Undelivered struct {
	mu      sync.Mutex
	charges []limiter.Charge
	rows    []undeliveredRow
	buffer  []meter.Charge // for the charges of all rows
}

// undeliveredRow has the arguments of [meter.Meter.Record].
type undeliveredRow struct {
	meter.Request
	at time.Time
}

// Add takes over an admitted charge with Certain.
func (u *Undelivered) Add(c *limiter.Charge) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.charges = append(u.charges, *c)
}

// addRow takes over the usage of an admitted check. It copies the row's charges.
func (u *Undelivered) addRow(row *meter.Request, at time.Time) {
	u.mu.Lock()
	defer u.mu.Unlock()
	first := len(u.buffer)
	u.buffer = append(u.buffer, row.Charges...)
	u.rows = append(u.rows, undeliveredRow{*row, at})
	u.rows[len(u.rows)-1].Charges = u.buffer[first:]
}

// Empty reports whether nothing waits.
func (u *Undelivered) Empty() bool { return len(u.charges) == 0 && len(u.rows) == 0 }

// Finish bills the prices if the response was delivered. Otherwise it releases them, and the checks count as failed. u is then empty.
func (u *Undelivered) Finish(limits Limits, m *meter.Meter, delivered bool) {
	if delivered {
		for i := range u.charges {
			limits.Settle(&u.charges[i], u.charges[i].Cost)
		}
	} else {
		limits.Refund(u.charges)
	}
	for i := range u.rows {
		row := &u.rows[i]
		if !delivered {
			row.Outcome, row.Units, row.Charges = state.UsageFailed, 0, nil
		}
		m.Record(&row.Request, row.at)
	}
	clear(u.charges)
	clear(u.rows)
	u.charges, u.rows, u.buffer = u.charges[:0], u.rows[:0], u.buffer[:0]
}

// AwaitsDelivery reports whether the request is an admitted check that [Decision.End] will hand to its [Undelivered].
func (d *Decision) AwaitsDelivery() bool { return d.paysOnDelivery() && !d.Admission().ended }

// paysOnDelivery reports whether the request is a check that is free unless its response leaves. A hold stays open either way.
func (d *Decision) paysOnDelivery() bool { return d.Undelivered != nil && d.sold && d.Hold == nil }
