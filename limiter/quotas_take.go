package limiter

import (
	"slices"
	"time"

	"sluice/limiter/allowance"
	"sluice/limiter/internal/rule"
)

// split is a request whose charges are divided between quotas and the ledger. Splits are reused, so a request allocates none.
type split struct {
	quotas   []allowance.Request
	rates    []Charge
	verdicts []Verdict // of rates
	isQuota  []bool    // for each of the request's charges
	waits    []bool    // for each of quotas
	wake     chan struct{}
	timer    *time.Timer
}

func newSplit() any { return &split{wake: make(chan struct{}, 1), timer: stoppedTimer()} }

// keepsAny reports whether the log keeps the limit of any charge.
func (q *QuotaLog) keepsAny(charges []Charge) bool {
	for i := range charges {
		if q.keeps(&charges[i]) {
			return true
		}
	}
	return false
}

// takeWithQuotas is Take, or TryTake if mayWait is false, for a request with a quota. The quotas only hold their units until the
// ledger has admitted the request too.
func (l *Limiter) takeWithQuotas(charges []Charge, verdicts []Verdict, mayWait bool) (outcome Outcome, wouldWait bool) {
	s := l.splits.Get().(*split)
	defer l.splits.Put(s)
	s.divide(l, charges)
	t := l.instant()
	outcome, wouldWait = s.reserve(l, t, false)
	// Do not draw for a request that a rate refuses.
	if outcome != Admitted || wouldWait {
		for i, c := range s.rates {
			s.verdicts[i] = l.Peek(c)
			outcome = max(outcome, s.verdicts[i].Outcome)
		}
	}
	waited := outcome == Admitted && wouldWait && mayWait
	if wouldWait = wouldWait && outcome == Admitted; waited {
		outcome, wouldWait = s.waitInTurn(l), false
		t = l.instant()
		for i := 0; outcome != Admitted && i < len(s.rates); i++ {
			s.verdicts[i] = l.Peek(s.rates[i])
		}
	}
	switch {
	case outcome != Admitted || wouldWait:
	case mayWait:
		outcome = l.takeRates(s.rates, s.verdicts)
	default:
		outcome, wouldWait = l.tryRates(s.rates, s.verdicts)
	}
	spend := outcome == Admitted && !wouldWait
	outcome = s.finish(l, t, outcome, spend)
	if s.join(charges, verdicts, waited); spend && outcome != Admitted {
		l.Refund(charges)
	}
	return outcome, wouldWait
}

func (s *split) divide(l *Limiter, charges []Charge) {
	s.quotas, s.rates, s.isQuota, s.waits = s.quotas[:0], s.rates[:0], s.isQuota[:0], s.waits[:0]
	for i := range charges {
		c := &charges[i]
		*rule.TicketOf(c) = rule.Ticket{}
		if s.isQuota = append(s.isQuota, l.quotas.keeps(c)); s.isQuota[i] {
			s.quotas = append(s.quotas, allowance.Request{Charge: *c, Total: rule.TotalCost(charges, i), Wake: s.wake})
			s.waits = append(s.waits, true)
		} else {
			s.rates = append(s.rates, *c)
		}
	}
	s.verdicts = slices.Grow(s.verdicts[:0], len(s.rates))[:len(s.rates)]
}

// join copies the tickets and verdicts back.
func (s *split) join(charges []Charge, verdicts []Verdict, waited bool) {
	q, r := 0, 0
	for i, isQuota := range s.isQuota {
		if isQuota {
			charges[i], verdicts[i] = s.quotas[q].Charge, s.quotas[q].Verdict
			q++
		} else {
			charges[i], verdicts[i] = s.rates[r], s.verdicts[r]
			r++
		}
		verdicts[i].Waited = verdicts[i].Waited || waited
	}
}

// reserve calls Hold for each quota that is not decided yet. It returns the worst outcome so far, and whether any quota needs a draw.
func (s *split) reserve(l *Limiter, t rule.Instant, mayWait bool) (outcome Outcome, waits bool) {
	outcome = Admitted
	for i := range s.quotas {
		if s.waits[i] = s.waits[i] && l.quotas.node.Hold(t, &s.quotas[i], mayWait); !s.waits[i] {
			outcome = max(outcome, s.quotas[i].Verdict.Outcome)
		}
	}
	return outcome, slices.Contains(s.waits, true)
}

// waitInTurn is wait, but a request that lacks a slot holds no balance until it has one. Otherwise the requests that wait for slots
// could hold all of a balance, and those that get the slots would be refused. Both waits share allowance.MaxWait.
func (s *split) waitInTurn(l *Limiter) Outcome {
	lacksSlot := false
	for i := range s.quotas {
		lacksSlot = lacksSlot || s.waits[i] && s.quotas[i].Charge.Rule.Algorithm == Slots
	}
	if !lacksSlot {
		return s.wait(l)
	}
	for i := range s.quotas {
		if r := &s.quotas[i]; r.Charge.Rule.Algorithm == Balance {
			l.quotas.node.Release(l.instant(), r)
			*r, s.waits[i] = allowance.Request{Charge: r.Charge, Total: r.Total, Wake: r.Wake}, false
		}
	}
	began := time.Now()
	if outcome := s.wait(l); outcome != Admitted {
		return outcome
	}
	for i := range s.quotas {
		if r := &s.quotas[i]; r.Charge.Rule.Algorithm == Balance {
			s.waits[i], r.Waited = true, time.Since(began)
		}
	}
	return s.wait(l)
}

// wait draws for all quotas at once. It returns when all hold their units, or when one has not admitted the request.
func (s *split) wait(l *Limiter) Outcome {
	defer s.timer.Stop()
	for outcome, _ := s.reserve(l, l.instant(), true); ; {
		t, next := l.instant(), rule.Forever
		for i := range s.quotas {
			if !s.waits[i] {
				continue
			}
			var at int64
			if s.waits[i], at = l.quotas.node.Poll(t, &s.quotas[i]); s.waits[i] {
				next = min(next, at)
			} else {
				outcome = max(outcome, s.quotas[i].Verdict.Outcome)
			}
		}
		if outcome != Admitted || next == rule.Forever {
			return outcome
		}
		s.timer.Reset(time.Duration(next - t.Mono))
		select {
		case <-s.wake:
		case <-s.timer.C:
		}
	}
}

// finish spends or releases what the quotas hold, and returns the request's outcome.
func (s *split) finish(l *Limiter, t rule.Instant, outcome Outcome, spend bool) Outcome {
	for i := range s.quotas {
		r := &s.quotas[i]
		if spend {
			if !l.quotas.node.Commit(t, r) {
				outcome = Undecided // the limiter was closed, or its lease has ended
			}
			continue
		}
		if r.Verdict.Outcome > Admitted {
			l.quotas.noteRefusal(t, &r.Charge, r.Verdict.Reason)
		}
		if l.quotas.node.Release(t, r); outcome != Admitted && r.Verdict.Outcome <= Admitted {
			r.Verdict = l.quotas.node.Peek(t, &r.Charge)
		}
	}
	return outcome
}
