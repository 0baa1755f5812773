package limiter

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"sluice/limiter/allowance"
	"sluice/limiter/internal/rule"
	"sluice/limiter/quota"
)

// The algorithms without a window. Only the cluster's log keeps them, so their charges are refused without Config.ReadQuotas.
//
// Take only holds the cost of such a charge. Exactly one call of Settle or Refund must follow.
const (
	// Balance admits what has been granted. See [BalanceCharge].
	Balance = quota.BalanceAlgorithm
	// Slots admits at most Limit requests at once. See [SlotsCharge].
	Slots = quota.SlotsAlgorithm
)

// The reasons why a balance or slots have refused a request.
const (
	// ReasonBalance means that the balance is missing or too low.
	ReasonBalance = rule.ReasonBalance
	// ReasonHeld means that the balance is high enough, but holds or a silent node have the units.
	ReasonHeld = rule.ReasonHeld
	// ReasonInFlight means that all slots are in use.
	ReasonInFlight = rule.ReasonInFlight
)

// ReasonRunning is like ReasonHeld, for a quota: running requests or holds have set its rest aside.
const ReasonRunning = rule.ReasonRunning

// BalanceCharge returns the charge that holds units of a balance. quota.BalanceName.ID computes id.
func BalanceCharge(id QuotaID, units int64) Charge {
	return Charge{Bucket: BucketID(id[4:]), Quota: id, Rule: id.Rule(0), Cost: units}
}

// SlotsCharge returns the charge that takes one of limit slots. [QuotaOf] computes id, from a rule with the algorithm Slots.
func SlotsCharge(id QuotaID, limit int64) Charge {
	return Charge{Bucket: BucketID(id[4:]), Quota: id, Rule: id.Rule(limit), Cost: 1}
}

// ErrLeaseEnded is the cause of a cancelled [QuotaLog.Lease].
var ErrLeaseEnded = errors.New("the node could not renew the lease of its slots")

// lease is the context that all requests with slots share.
type lease struct {
	mu      sync.Mutex // held while current is replaced
	current atomic.Pointer[context.Context]
}

// Lease returns a context that is cancelled when this node may no longer use its slots, because it has lost touch with the log. Call
// it right after Take has admitted a request with a slot, and cancel the request with it. It allocates only once for each lease.
func (q *QuotaLog) Lease() context.Context {
	if ctx := q.lease.current.Load(); ctx != nil {
		return *ctx
	}
	if q.node == nil || q.node.Available {
		return context.Background()
	}
	q.lease.mu.Lock()
	defer q.lease.mu.Unlock()
	if ctx := q.lease.current.Load(); ctx != nil {
		return *ctx
	}
	ctx, cancel := context.WithCancelCause(context.Background())
	q.lease.current.Store(&ctx)
	q.watchLease(cancel)
	return ctx
}

// watchLease calls cancel when the lease has ended.
func (q *QuotaLog) watchLease(cancel context.CancelCauseFunc) {
	if left := q.node.LeaseEnd() - q.limiter.instant().Mono; left > 0 {
		time.AfterFunc(time.Duration(left), func() { q.watchLease(cancel) })
		return
	}
	q.lease.current.Store(nil)
	cancel(ErrLeaseEnded)
}

// holdPoll is how often a hold that waits looks at the state.
const holdPoll = 10 * time.Millisecond

// OpenHold proposes a quota.HoldChange that opens h, and returns when this node has applied it. It may set h's ExpiryCost and Note,
// and the Least of its parts.
// Each call must use the same ID for the hold. ok is false for the outcome quota.Short, and any refusal is an error.
type OpenHold func(h *quota.Hold) (ok bool, err error)

// TakeHold is like Take, but the log holds the units of quotas, balances and slots, so that any node can settle them. Rates are
// spent at once. The charges need no Settle. If open returns an error, the outcome is Undecided, and the caller must see that no hold stays.
func (q *QuotaLog) TakeHold(charges []Charge, verdicts []Verdict, open OpenHold) (outcome Outcome, err error) {
	l := q.limiter
	if l.Quotas() == nil {
		return Undecided, errors.New("no log keeps the holds")
	}
	s := l.splits.Get().(*split)
	defer l.splits.Put(s)
	s.divide(l, charges)
	if outcome = l.takeRates(s.rates, s.verdicts); outcome == Admitted {
		if outcome, err = q.openHold(s.quotas, open); outcome != Admitted {
			l.Refund(s.rates)
			for i, c := range s.rates {
				s.verdicts[i] = l.Peek(c)
			}
		}
	}
	for i := range s.quotas {
		if r := &s.quotas[i]; r.Verdict.Outcome <= Admitted {
			r.Verdict = l.Peek(r.Charge)
			r.Verdict.Outcome, r.Verdict.Reason, r.Verdict.RetryAfter = Admitted, 0, 0
		}
	}
	s.join(charges, verdicts, false)
	return outcome, err
}

// openHold proposes the hold, as soon as the log's time is recent enough for its dates.
// If units are short, the nodes return what they can, and it proposes again once enough are free. So it does if the
// dates were too old for a refill.
func (q *QuotaLog) openHold(parts []allowance.Request, open OpenHold) (Outcome, error) {
	var shortAt time.Time
	for began := time.Now(); ; time.Sleep(holdPoll) {
		h, outcome, final := q.planHold(parts)
		tried, late := !shortAt.IsZero(), time.Since(began) >= allowance.MaxWait
		switch {
		case final, late && outcome == Undecided, tried && outcome != Admitted && (late || time.Since(shortAt) >= q.node.Patience()):
			return outcome, nil
		case outcome == Undecided, tried && outcome != Admitted:
			continue
		case tried && late:
			return Undecided, nil // other holds have taken the units each time
		}
		for i := range parts {
			parts[i].Verdict = Verdict{}
		}
		switch ok, err := open(h); {
		case err != nil:
			return Undecided, err
		case ok:
			return Admitted, nil
		case !tried:
			shortAt = time.Now()
		}
	}
}

// planHold returns the hold for parts, and sets their verdicts from this node's state. final means that waiting does not help.
func (q *QuotaLog) planHold(parts []allowance.Request) (h *quota.Hold, outcome Outcome, final bool) {
	outcome = Admitted
	for i := range parts {
		parts[i].Verdict = q.refusal(parts[i].Charge)
		outcome = max(outcome, parts[i].Verdict.Outcome)
	}
	if outcome != Admitted {
		return nil, outcome, true
	}
	h, outcome = q.node.NewHold(q.limiter.instant(), parts)
	return h, outcome, false
}

// refusal returns the verdict of a charge that no recall can help. Otherwise the verdict is Admitted. Take confirms a refusal, so
// a hold causes the same notices as a request, and a flood of holds writes no more. Prepare applies the tenant's bounds on new records.
func (q *QuotaLog) refusal(c Charge) Verdict {
	switch v := q.limiter.Peek(c); {
	case v.Outcome == Refused && c.Rule.Algorithm != Slots:
		return q.ask(c)
	case v.Outcome == Admitted && c.Rule.Algorithm != Balance:
		return q.limiter.Prepare(c)
	default:
		return v
	}
}

// ask returns the verdict that Take gives a charge, and spends nothing.
func (q *QuotaLog) ask(c Charge) Verdict {
	charges, verdicts := []Charge{c}, make([]Verdict, 1)
	if q.limiter.Take(charges, verdicts) == Admitted {
		q.limiter.Refund(charges)
	}
	return verdicts[0]
}
