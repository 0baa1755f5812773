package prepaid

import (
	"cmp"
	"context"

	"sluice/authapi/replica"
	"sluice/authapi/web"
	"sluice/limiter/calendar"
	"sluice/limiter/quota"
	"sluice/raftfsm/state"
)

// configure proposes a change of a balance's settings, unless the balance has them already.
func (s *Service) configure(ctx context.Context, actor state.Actor, name quota.BalanceName, c quota.BalanceChange,
	audit state.AuditEvent,
) (outcome quota.Outcome, err error) {
	if err := s.Cluster.CatchUpToWrite(); err != nil {
		return "", err
	}
	err = s.withBalance(ctx, name, func(p quota.Proposer, b *quota.Balance, billing calendar.Billing) (err error) {
		if c.Create {
			b = &quota.Balance{Name: name}
		} else if b == nil {
			return web.NotFound()
		}
		planned, refill := plan(p, b, billing, c)
		newLowAt := c.LowAt != nil && *c.LowAt != b.LowAt
		if c.Create || refill != b.Refill || newLowAt {
			outcome, err = s.propose(ctx, p, actor, b, planned, audit)
		}
		return err
	})
	if err == nil && c.Refill != nil { // the owner's billing day may have changed meanwhile
		err = s.followOwner(ctx, name)
	}
	return outcome, err
}

// plan returns c as the log takes it, and the refill that b has afterwards.
func plan(p quota.Proposer, b *quota.Balance, billing calendar.Billing, c quota.BalanceChange) (quota.BalanceChange, quota.Refill) {
	if c.Refill == nil {
		return c, b.Refill
	}
	f := *c.Refill
	f.OfOwner = f.OfOwner && b.Name.By == quota.ByOwner
	c.Refill = nil
	c.NewRefill = b.PlanRefill(f, billing, p.At)
	return c, c.NewRefill.New
}

// FollowOwner gives an owner's refills the owner's present billing day and time zone. Call it after these have changed. If it fails,
// the leader does the same within minutes.
func (s *Service) FollowOwner(ctx context.Context, org, owner string) error {
	for _, name := range s.namesOfSubject(quota.BalanceName{Organization: org, By: quota.ByOwner, Subject: owner}, "") {
		if err := s.followOwner(ctx, name); err != nil {
			return err
		}
	}
	return nil
}

// followOwner reads again after each change. So if a balance and its owner change at once, the later call sees both.
func (s *Service) followOwner(ctx context.Context, name quota.BalanceName) (err error) {
	for changed := true; changed && err == nil; {
		err = s.withBalance(ctx, name, func(p quota.Proposer, b *quota.Balance, billing calendar.Billing) error {
			changed = false
			if b == nil {
				return nil
			}
			c := b.Upkeep(billing, p.At)
			if c == nil || c.NewRefill == nil {
				return nil
			}
			changed = true
			_, err := s.propose(ctx, p, state.Actor{Operator: true}, b, *c)
			return err
		})
	}
	return err
}

// withBalance is withDates for a change of a balance. Each attempt gets the balance, which may be nil, and its owner's billing.
func (s *Service) withBalance(ctx context.Context, name quota.BalanceName, attempt func(quota.Proposer, *quota.Balance, calendar.Billing) error) error {
	return s.withDates(ctx, func(p quota.Proposer) error {
		var owner *state.Owner
		r, err := quota.Read[quota.Record](s.State, quota.RecordKey(name.ID()))
		if err == nil && name.By == quota.ByOwner {
			owner, err = replica.OwnerOf(s.State, name.Organization, name.Subject)
		}
		if err != nil {
			return err
		}
		return attempt(p, r.Balance, calendar.Billing(cmp.Or(owner, new(state.Owner)).Billing))
	})
}
