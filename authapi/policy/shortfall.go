package policy

import (
	"fmt"
	"net/http"

	"sluice/authapi/web"
	"sluice/limiter"
	"sluice/raftfsm/state"
)

// This file words the refusals of balances and slots.

// Shortfall returns the reason why a balance or slots have refused a request, or "" for any other verdict. It needs no escaping in JSON.
func Shortfall(v *limiter.Verdict) string {
	switch {
	case v.Outcome != limiter.Refused:
		return ""
	case v.Reason == limiter.ReasonBalance && v.InDoubt > 0:
		return "the balance is too low, and some units are in doubt because a node has failed"
	case v.Reason == limiter.ReasonBalance:
		return "the balance is too low or does not exist"
	case v.Reason == limiter.ReasonHeld:
		return "the rest of the balance is reserved for running requests, or by a node that has not responded"
	case v.Reason == limiter.ReasonInFlight:
		return "too many requests are running at the same time"
	}
	return ""
}

// RefusalCode returns the error code of a request that has got this refusal.
func RefusalCode(v *limiter.Verdict) string {
	if Shortfall(v) == "" {
		return "rate_limit_exceeded"
	}
	return v.Reason.String()
}

// ShortfallProblem returns the answer to a request that a policy's balance or slots did not admit. That is a *web.Problem with the status 402
// or 429, or state.ErrUnavailable if the node could not decide. needed is what the request asked for.
func ShortfallProblem(policy string, needed int64, v *limiter.Verdict) error {
	code, why := RefusalCode(v), Shortfall(v)
	hitBound := v.Reason == limiter.ReasonRoom || v.Reason == limiter.ReasonQueue
	switch {
	case v.Outcome == limiter.Refused && hitBound:
		why = "the account has too many limits in use, or too many requests that wait for them"
	case why == "":
		return state.ErrUnavailable
	}
	detail := fmt.Sprintf("%s (policy %s)", why, policy)
	var p *web.Problem
	if v.Reason == limiter.ReasonBalance { // a 402 tells the customer to pay, which is wrong if a short wait would do
		p = web.NewProblem(http.StatusPaymentRequired, code, fmt.Sprintf("%s; the request needs %d", detail, needed))
	} else {
		p = web.NewProblem(http.StatusTooManyRequests, code, detail+"; retry in a moment")
		p.RetryAfter = 1 // a guess, because nobody knows when running requests end
		p.Violated = []string{policy}
	}
	p.Policy = policy
	if v.Reason == limiter.ReasonBalance || v.Reason == limiter.ReasonHeld {
		p.Needed = needed
		p.Remaining = new(v.Remaining)
		p.InDoubt = new(v.InDoubt)
	}
	return p
}
