package limiter

import (
	"sync"
	"time"

	"sluice/limiter/internal/table"
	"sluice/limiter/internal/wire"
)

// waitSlot holds the state of a request that waits for a loan, and the timer for its retries. Slots are reused through the pool
// Limiter.waiters, so a request need not allocate one.
type waitSlot struct {
	table.Waiter
	timer *time.Timer
}

// maxSharedWaits is the most requests of one tenant that wait at once while they are also charged to a bucket without a tenant, such
// as a route's. That bucket's queue serves all tenants, so one tenant must not fill it.
const maxSharedWaits = table.MaxWaiters / 2

// sharedWaits counts each tenant's waiting requests for maxSharedWaits.
type sharedWaits struct {
	mu sync.Mutex
	of map[Tenant]int
}

// add adds n to the tenant's count, and returns the sum.
func (s *sharedWaits) add(tenant Tenant, n int) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.of == nil {
		s.of = map[Tenant]int{}
	}
	if s.of[tenant] += n; s.of[tenant] == 0 {
		delete(s.of, tenant)
	}
	return s.of[tenant]
}

// sharingTenant returns the tenant of a request that is also charged to a bucket without a tenant. Otherwise it returns 0.
func sharingTenant(charges []Charge) (tenant Tenant) {
	shared := false
	for i := range charges {
		tenant, shared = max(tenant, charges[i].Tenant), shared || charges[i].Tenant == 0
	}
	if !shared {
		return 0
	}
	return tenant
}

// stoppedTimer returns a timer that does not fire until it is reset.
func stoppedTimer() *time.Timer {
	t := time.NewTimer(time.Hour)
	t.Stop()
	return t
}

// wait retries a pending request until it is decided, and returns the outcome. It retries whenever the ledger wakes the request.
// It also retries on a timer, because a packet may have been lost. When the time is up, one last try decides the request without
// waiting. A request beyond maxSharedWaits gets only that last try.
func (l *Limiter) wait(charges []Charge, verdicts []Verdict, slot *waitSlot) Outcome {
	l.waits.Add(1)
	began := time.Now()
	outcome, pending, mayWait := Refused, true, true
	if tenant := sharingTenant(charges); tenant != 0 {
		mayWait = l.sharing.add(tenant, 1) <= maxSharedWaits
		defer l.sharing.add(tenant, -1)
	}
	for w := &slot.Waiter; pending; {
		if pause := slot.Pause(); pause > 0 && mayWait {
			slot.timer.Reset(time.Duration(pause))
			select {
			case <-slot.Ch:
				slot.timer.Stop()
			case <-slot.timer.C:
			}
		} else {
			l.timeouts.Add(1)
			l.ledger.CancelWait(w, charges)
			w = nil
		}
		var out wire.Outbox
		outcome, pending = l.ledger.Take(l.ledger.Arrival(&slot.Waiter, charges, l.instant()), charges, verdicts, w, &out)
		l.flush(&out)
	}
	for i := range verdicts {
		verdicts[i].Waited = true
	}
	l.waitTimes.observe(time.Since(began))
	return outcome
}
