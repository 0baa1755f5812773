package explain

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"sluice/authapi/billing/prepaid"
	"sluice/authapi/policy"
	"sluice/authapi/web"
	"sluice/limiter"
	"sluice/limiter/quota"
)

// Balance is a balance that the subject's requests spend, all nodes together. The OpenAPI document describes the fields.
type Balance struct {
	Policy    string `json:"policy"`
	ID        string `json:"id"` // "" if the balance does not exist
	Remaining int64  `json:"remaining"`
	Held      int64  `json:"held"`
	InDoubt   int64  `json:"in_doubt"`
	Cost      int64  `json:"cost"`
	Refusing  string `json:"refusing"` // the error code for a request with this Cost; "" if it passes
	Applies   bool   `json:"applies"`  // as in Limit
	Complete  bool   `json:"complete"`
	Owed      int64  `json:"owed"`
}

// askBalance asks all members about a balance. It returns nil if no node can tell, and an empty balance if none exists.
func (s *Service) askBalance(ctx context.Context, id quota.ID) *prepaid.Balance {
	read, err := s.Balances.GetByID(ctx, id)
	if p, ok := errors.AsType[*web.Problem](err); ok && p.Status == http.StatusNotFound {
		read.Complete = true
	} else if err != nil {
		return nil
	}
	return &read
}

// balanceOf returns a bucket's balance, and reports whether any node has told of it.
func (s *Service) balanceOf(b *policy.SubjectBucket, have *counters) (Balance, bool) {
	read := have.windowless[b.Quota].balance
	if read == nil {
		return Balance{}, false
	}
	out := Balance{
		Policy: b.Policy, ID: read.ID, Remaining: read.Remaining, Held: read.Held, InDoubt: read.InDoubt, Owed: read.Owed,
		Cost: b.NextCost(), Applies: b.Cost > 0, Complete: read.Complete,
	}
	switch {
	case out.Remaining >= out.Cost:
	case out.Remaining+out.Held < out.Cost,
		s.Limits.Peek(limiter.BalanceCharge(b.Quota, out.Cost)).Reason == limiter.ReasonBalance: // held units may be of ended grants
		out.Refusing = limiter.ReasonBalance.String()
	default:
		out.Refusing = limiter.ReasonHeld.String()
	}
	return out, true
}

// problem returns the error that a request with b.Cost gets, or nil.
func (b *Balance) problem() error {
	v := limiter.Verdict{Outcome: limiter.Refused, Reason: limiter.ReasonBalance, InDoubt: b.InDoubt}
	switch b.Refusing {
	case "":
		return nil
	case limiter.ReasonHeld.String():
		v.Reason = limiter.ReasonHeld
	}
	p, _ := web.ProblemOf(policy.ShortfallProblem(b.Policy, b.Cost, &v))
	if b.Owed > 0 {
		p.Detail += fmt.Sprintf(", and the balance owes %d", b.Owed)
	}
	return p
}
