package policy

import (
	"cmp"
	"sluice/limiter"
	"sluice/raftfsm/state"
)

// Standing holds what the X-RateLimit headers and Retry-After would say.
type Standing struct {
	Limit, Remaining int64
	Requests         int64  // see [RemainingRequests]
	ResetAt          int64  // Unix seconds
	RetryAfter       int64  // seconds; 0 unless the request is refused and a wait helps
	RetryMillis      int64  // the same in milliseconds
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
	tightest := d.tightest()
	s.Limit = d.policies[tightest].Rule.Limit
	s.Remaining, s.ResetAt, _ = d.shown(tightest, now)
	s.Requests = RemainingRequests(d.candidate(tightest))
	if d.verdicts[tightest].Outcome == limiter.Refused {
		s.RetryAfter = d.RetryAfter()
		s.RetryMillis = d.RetryMillis(s.RetryAfter)
		s.Trouble = d.Trouble()
		s.Exceeded = d.Exceeded()
	}
	violated, balances := 0, 0
	for i, p := range d.policies[:d.n] {
		v := &d.verdicts[i]
		if p.IsBalance() {
			s.Balances[balances] = BalanceLeft{Policy: p.Name, ID: d.charges[i].Quota, Remaining: v.Remaining}
			balances++
		}
		if v.Outcome != limiter.Refused {
			continue
		}
		if i >= d.windows { // the tightest policy is never a balance or slots
			s.RetryAfter, s.RetryMillis = v.RetryAfter, 1000*v.RetryAfter
			s.Exceeded = d.Exceeded()
		}
		s.Violated[violated] = p.Name
		violated++
	}
	return s
}

// RetryMillis returns the wait of a refusal in milliseconds, at a time in Unix milliseconds. seconds is that wait, rounded up.
func RetryMillis(v *limiter.Verdict, seconds, now int64) int64 {
	if v.ResetAtMillis == 0 || seconds == 0 {
		return 1000 * seconds
	}
	return min(max(v.ResetAtMillis-now, 1000*(seconds-1)+1), 1000*seconds)
}

// RetryMillis returns the result of [Decision.RetryAfter] in milliseconds.
func (d *Decision) RetryMillis(seconds int64) (wait int64) {
	for i := range d.n {
		if v := &d.verdicts[i]; v.Outcome == limiter.Refused {
			wait = max(wait, RetryMillis(v, seconds, d.Now))
		}
	}
	return cmp.Or(wait, 1000*seconds)
}

// RemainingRequests returns the figure by which [Candidate.Tighter] compares limits, so that a service can compare the results of
// several calls in the same way. It is 0 for a refusal, and MaxLimit for a limit that the request does not need.
func RemainingRequests(c Candidate) int64 {
	if c.Verdict.Outcome == limiter.Refused {
		return 0
	}
	return min(c.further(), MaxLimit)
}

// DryRun returns the error that Take would return as far as this node knows. It spends nothing.
func (d *Decision) DryRun() error {
	refused := d.Peek()
	if refused {
		return d.refusal()
	}
	for i := range d.n {
		if d.verdicts[i].Outcome == limiter.Undecided {
			return state.ErrUnavailable
		}
	}
	if d.ambiguous != nil {
		return d.ambiguous
	}
	return nil
}
