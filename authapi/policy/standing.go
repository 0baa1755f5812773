package policy

import (
	"sluice/limiter"
	"sluice/raftfsm/state"
)

// Standing holds what the X-RateLimit headers and Retry-After would say.
type Standing struct {
	Limit, Remaining int64
	ResetAt          int64  // Unix seconds
	RetryAfter       int64  // seconds; 0 unless the request is refused and a wait helps
	Trouble          string // see [Decision.Trouble]
	// Exceeded and Violated are empty unless the request is refused. Violated begins with the policies that refuse it.
	Exceeded string
	Violated [mostCharges]string
	// Balances begins with the balances that the request spends.
	Balances [MaxCharges - 1]BalanceLeft
}

// BalanceLeft is this node's estimate of what is left of a balance.
type BalanceLeft struct {
	Policy    string
	ID        limiter.QuotaID
	Remaining int64
}

// Standing returns the values of the tightest policy at a time in Unix seconds. It is zero if nothing was gathered.
func (d *Decision) Standing(now int64) (s Standing) {
	if d.n == 0 {
		return s
	}
	i := d.tightest()
	s.Limit = d.policies[i].Rule.Limit
	s.Remaining, s.ResetAt, _ = d.shown(i, now)
	if d.verdicts[i].Outcome == limiter.Refused {
		s.RetryAfter, s.Trouble, s.Exceeded = d.RetryAfter(), d.Trouble(), d.Exceeded()
	}
	next, balances := 0, 0
	for i, p := range d.policies[:d.n] {
		v := &d.verdicts[i]
		if p.IsBalance() {
			s.Balances[balances] = BalanceLeft{p.Name, d.charges[i].Quota, v.Remaining}
			balances++
		}
		if v.Outcome == limiter.Refused && i >= d.windows {
			s.RetryAfter, s.Exceeded = v.RetryAfter, d.Exceeded()
		}
		if v.Outcome == limiter.Refused {
			s.Violated[next] = p.Name
			next++
		}
	}
	return s
}

// DryRun returns the error that Take would return as far as this node knows. It spends nothing.
func (d *Decision) DryRun() error {
	if d.Peek() {
		return d.refusal()
	}
	for i := range d.n {
		if d.verdicts[i].Outcome == limiter.Undecided {
			return state.ErrUnavailable
		}
	}
	return nil
}
