package policy

import (
	"sync"

	"sluice/limiter"
)

// Undelivered holds the prices of a call's checks until their response has left. A caller that gets no response asks again, so such a
// check must not be billed. Meanwhile the prices count against their limits. The zero value is empty, and Add is safe for concurrent use.
type Undelivered struct {
	mu      sync.Mutex
	charges []limiter.Charge
}

// Add takes over an admitted charge with Certain.
func (u *Undelivered) Add(c *limiter.Charge) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.charges = append(u.charges, *c)
}

// Empty reports whether no price waits.
func (u *Undelivered) Empty() bool { return len(u.charges) == 0 }

// Finish bills the prices if the response was delivered, and releases them otherwise. u is then empty.
func (u *Undelivered) Finish(limits Limits, delivered bool) {
	if delivered {
		for i := range u.charges {
			limits.Settle(&u.charges[i], u.charges[i].Cost)
		}
	} else {
		limits.Refund(u.charges)
	}
	clear(u.charges)
	u.charges = u.charges[:0]
}

// AwaitsDelivery reports whether the request was admitted with a price that waits for its response.
func (d *Decision) AwaitsDelivery() bool {
	a := d.Admission()
	for i := range a.items {
		if a.items[i].open && a.charges[i].Certain {
			return true
		}
	}
	return false
}
