package prepaid

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"

	"sluice/authapi/web"
	"sluice/limiter/calendar"
	"sluice/limiter/quota"
	"sluice/limiter/quota/balance"
	"sluice/raftfsm/state"
)

// refund undoes a grant, or a part of it. asked has the reference, and an Amount of 0 for all that is left.
func (s *Service) refund(ctx context.Context, by Caller, name quota.BalanceName, in *NewGrant, asked *quota.NewGrant) (g Grant, created bool, err error) {
	payment, ok := quota.ParseGrantID(in.Refunds)
	if !ok {
		return g, false, errNoPayment
	}
	id := quota.GrantIDOf(name.ID(), asked.Reference)
	var done *quota.Entry
	s.Cluster.CatchUpToRead()
	err = s.withBalance(ctx, name, func(p quota.Proposer, b *quota.Balance, _ calendar.Billing) (err error) {
		if b == nil {
			return web.NotFound()
		}
		plan, err := b.PlanRefund(s.State, payment)
		// The reference is read last, so that it is found if the plan has seen its refund.
		first, readErr := quota.Read[quota.Entry](s.State, quota.GrantKey(name.ID(), id))
		if readErr != nil || b.Has(first) {
			done = first
			return cmp.Or(readErr, checkRepeat(first, payment, asked))
		}
		if err := fitRefund(plan, asked, err); err != nil {
			return err
		}
		if in.DryRun {
			now := s.Clock().UnixMilli()
			entry, _ := plan.Withdraw(b.AccountAt(now), balance.Grant{ID: id, Reference: plan.Reference, Amount: plan.Amount, CreatedAt: now})
			done = &entry
			return nil
		}
		outcome, err := s.propose(ctx, p, by.Actor, b, quota.BalanceChange{Grant: plan}, by.audit("balance.granted", name,
			"grant_id", quota.FormatGrantID(id), "amount", strconv.FormatInt(plan.Amount, 10), "reference", plan.Reference, "refunds", in.Refunds))
		if err != nil {
			return err
		}
		created = outcome == quota.Done
		done, err = quota.Read[quota.Entry](s.State, quota.GrantKey(name.ID(), id))
		return err
	})
	if err != nil {
		return g, false, err
	}
	return showWithdrawal(done), created, nil
}

var errNoPayment = web.Invalid("refunds", "must be the id of a grant that has added units to this balance; a refill cannot be refunded")

// checkRepeat returns an error unless the entry first, which has the reference, is the refund that is asked for.
func checkRepeat(first *quota.Entry, payment balance.GrantID, asked *quota.NewGrant) error {
	// The console of 0.15.0 gave its withdrawals the reference of a whole refund.
	sameGrant := asked.Reference == wholeRefund(quota.FormatGrantID(payment)) || (first.Refund != nil && first.Refund.Grant == payment)
	if !sameGrant || (asked.Amount != 0 && asked.Amount != first.Grant.Amount) {
		return web.Invalid("reference", "already names another grant, or a refund of another amount")
	}
	return nil
}

// wholeRefund returns the default reference.
func wholeRefund(grantID string) string { return "refund of " + grantID }

// fitRefund gives plan the reference and the amount that are asked for. planErr is the error of [quota.Balance.PlanRefund].
func fitRefund(plan, asked *quota.NewGrant, planErr error) error {
	switch {
	case errors.Is(planErr, quota.ErrNoPayment):
		return errNoPayment
	case errors.Is(planErr, quota.ErrRefundedByHand):
		return web.NewProblem(http.StatusConflict, state.CodeConflict, planErr.Error()+"; read the balance's entries, and withdraw what is missing")
	case planErr != nil:
		return planErr
	case plan.Amount == 0:
		return web.NewProblem(http.StatusConflict, state.CodeConflict, "the grant is already refunded")
	case asked.Amount < plan.Amount:
		return web.Invalid("amount", fmt.Sprintf("is more than the %d units that are left to refund of this grant", -plan.Amount))
	case asked.Amount < 0:
		plan.Cut(-asked.Amount)
	}
	plan.Reference = asked.Reference
	return nil
}

// showWithdrawal returns the negative grant of an entry.
func showWithdrawal(e *quota.Entry) Grant {
	g := showGrant(&e.Grant)
	g.TakenFrom = showTakenFrom(e)
	if e.Refund != nil {
		owed := e.Amount
		for _, part := range *cmp.Or(g.TakenFrom, new([]GrantPart)) {
			owed -= part.Amount
		}
		g.Owed = &owed
	}
	return g
}
