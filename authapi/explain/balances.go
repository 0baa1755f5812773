package explain

import (
	"context"
	"errors"
	"net/http"
	"sync"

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

// balances asks all members about the balances among the buckets. It leaves out those about which no node can tell.
func (s *Service) balances(ctx context.Context, buckets []policy.SubjectBucket) []Balance {
	found := make([]*Balance, len(buckets))
	var wg sync.WaitGroup
	for i, b := range buckets {
		if quota.IsBalance(b.Quota) {
			wg.Go(func() { found[i] = s.balance(ctx, &b) })
		}
	}
	wg.Wait()
	list := []Balance{}
	for _, b := range found {
		if b != nil {
			list = append(list, *b)
		}
	}
	return list
}

func (s *Service) balance(ctx context.Context, b *policy.SubjectBucket) *Balance {
	read, err := s.Balances.GetByID(ctx, b.Quota)
	if p, ok := errors.AsType[*web.Problem](err); ok && p.Status == http.StatusNotFound {
		read.Complete = true
	} else if err != nil {
		return nil
	}
	out := &Balance{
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
	return out
}
