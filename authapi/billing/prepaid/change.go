package prepaid

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"strconv"
	"strings"
	"time"

	"sluice/authapi/base/tick"
	"sluice/authapi/replica"
	"sluice/authapi/web"
	"sluice/limiter/calendar"
	"sluice/limiter/quota"
	"sluice/raftfsm/state"
)

// Caller is who asks for a change.
type Caller struct {
	Actor state.Actor
	// Event makes an audit event with the caller as its actor.
	Event func(name, organizationID, subjectType, subjectID string, detail ...string) state.AuditEvent
}

func (c Caller) audit(event string, name quota.BalanceName, detail ...string) state.AuditEvent {
	detail = append(detail, "policy", name.Policy)
	if name.Subject != "" {
		detail = append(detail, name.SubjectField(), name.Subject)
	}
	return c.Event(event, name.Organization, "balance", idOf(name), detail...)
}

// refusals are the answers to the state machine's refusals that only balances and holds have.
var refusals = map[quota.Outcome]*web.Problem{
	quota.ReferenceReused: web.Invalid("reference", "already names a grant with another amount, or only one of the two has expires_at"),
	quota.AlreadyExpired:  web.Invalid("expires_at", wantFuture),
	quota.TooMuch:         web.Invalid("amount", "would bring the balance's granted and owed to 2^53 or more"),
	quota.TooManyGrants:   web.NewProblem(http.StatusConflict, "grant_limit", "the balance has too many open grants; give grants the same expires_at, or revoke one"),
	quota.Irrevocable:     web.NewProblem(http.StatusConflict, state.CodeConflict, "a negative grant cannot be revoked; grant the amount again"),
	quota.NoRoom:          web.NewProblem(http.StatusConflict, "balance_limit", "the organization has the maximum number of balances, entries and holds"),
	quota.HoldSettled:     web.NewProblem(http.StatusConflict, "hold_settled", "the hold is settled already"),
	quota.HoldExpired:     web.NewProblem(http.StatusConflict, "hold_expired", "the hold has expired"),
}

var errNotEmpty = web.NewProblem(http.StatusConflict, state.CodeConflict, "only an empty balance can be deleted; clear it, and wait until its holds have ended")

func problemOf(err error) error {
	if r, ok := errors.AsType[*state.Refusal](err); ok && refusals[quota.Outcome(r.Code)] != nil {
		return refusals[quota.Outcome(r.Code)]
	}
	return err
}

// change applies a change to a balance that exists.
func (s *Service) change(ctx context.Context, actor state.Actor, name quota.BalanceName, c quota.BalanceChange,
	audit ...state.AuditEvent,
) (outcome quota.Outcome, err error) {
	err = s.withBalance(ctx, name, func(p quota.Proposer, b *quota.Balance, _ calendar.Billing) (err error) {
		if b == nil {
			return web.NotFound()
		}
		outcome, err = s.propose(ctx, p, actor, b, c, audit...)
		return err
	})
	return outcome, err
}

// propose is one attempt to change b. The change carries the present period of the refill, because the state machine reads no time zones.
func (s *Service) propose(ctx context.Context, p quota.Proposer, actor state.Actor, b *quota.Balance, c quota.BalanceChange,
	audit ...state.AuditEvent,
) (quota.Outcome, error) {
	ctx, err := replica.AtLevel(ctx, actor, s.State.Level(), c.Level())
	if err != nil {
		return "", err
	}
	p.DateBalance(&c, b)
	result, err := s.Cluster.Propose(ctx, state.ChangeBalance{Actor: actor, Change: quota.Encode(c), Audit: audit})
	if result.Outcome == string(quota.Short) {
		return "", errOutdated
	}
	return quota.Outcome(result.Outcome), problemOf(err)
}

// Create makes a balance. If the balance exists, it gets the fields that are set.
func (s *Service) Create(ctx context.Context, by Caller, name quota.BalanceName, fields *Fields) (b Balance, created bool, err error) {
	c, detail, err := fields.read()
	if err != nil {
		return b, false, err
	}
	c.Create = true
	if p := s.Settings.Live().Configured(name.Policy); c.LowAt == nil && p != nil && p.LowAt > 0 {
		c.LowAt = new(p.LowAt)
	}
	outcome, err := s.configure(ctx, by.Actor, name, c, by.audit("balance.created", name, detail...))
	if err == nil && outcome == quota.Repeated {
		b, err = s.Update(ctx, by, &quota.Balance{Name: name}, fields)
		return b, false, err
	}
	if name.By == quota.ByKey && replica.RefusedWith(err, state.CodeNotFound) {
		err = web.Invalid("key_id", wantKey)
	}
	if err == nil {
		b, err = s.Get(ctx, name)
	}
	return b, outcome == quota.Done, err
}

// Update changes the settings of a balance.
func (s *Service) Update(ctx context.Context, by Caller, b *quota.Balance, fields *Fields) (Balance, error) {
	c, detail, err := fields.read()
	if err == nil && len(detail) > 0 {
		_, err = s.configure(ctx, by.Actor, b.Name, c, by.audit("balance.updated", b.Name, detail...))
	}
	if err != nil {
		return Balance{}, err
	}
	return s.Get(ctx, b.Name)
}

// Grant adds an amount to a balance, or withdraws a negative one. If the reference is known, it returns the first grant.
func (s *Service) Grant(ctx context.Context, by Caller, b *quota.Balance, in *NewGrant) (g Grant, created bool, err error) {
	grant, err := in.read()
	if err != nil {
		return g, false, err
	}
	id := quota.GrantIDOf(b.Name.ID(), grant.Reference) // so a payment that is reported twice is granted once
	// A stray space would make a repeated payment a new one. Older releases have stored such references, and their repeats must match.
	if strings.TrimSpace(grant.Reference) != grant.Reference {
		if stored, err := b.Grant(s.State, id); stored == nil {
			return g, false, cmp.Or[error](err, web.Invalid("reference", "must not begin or end with a space"))
		}
	}
	if in.Refunds != "" {
		return s.refund(ctx, by, b.Name, in, grant)
	}
	outcome, err := s.change(ctx, by.Actor, b.Name, quota.BalanceChange{Grant: grant}, by.audit("balance.granted", b.Name,
		"grant_id", quota.FormatGrantID(id), "amount", strconv.FormatInt(grant.Amount, 10), "reference", in.Reference))
	if err != nil {
		return g, false, err
	}
	b, err = s.Find(idOf(b.Name)) // again, for the grant's present state
	if err != nil {
		return g, false, err
	}
	stored, err := b.Grant(s.State, id)
	if stored == nil {
		return g, false, cmp.Or[error](err, web.NotFound())
	}
	g = showGrant(stored)
	if g.Amount < 0 {
		entry, err := quota.Read[quota.Entry](s.State, quota.GrantKey(b.Name.ID(), id))
		if err != nil {
			return g, false, err
		}
		g = showWithdrawal(entry)
	}
	return g, outcome == quota.Done, nil
}

// Revoke ends what is left of a grant.
func (s *Service) Revoke(ctx context.Context, by Caller, b *quota.Balance, grantID string) error {
	id, ok := quota.ParseGrantID(grantID)
	if !ok {
		return web.NotFound()
	}
	_, err := s.change(ctx, by.Actor, b.Name, quota.BalanceChange{Revoke: &id}, by.audit("balance.revoked", b.Name, "grant_id", grantID))
	return err
}

// Clear ends all grants of a balance.
func (s *Service) Clear(ctx context.Context, by Caller, b *quota.Balance) (Balance, error) {
	if _, err := s.change(ctx, by.Actor, b.Name, quota.BalanceChange{Clear: true}, by.audit("balance.cleared", b.Name)); err != nil {
		return Balance{}, err
	}
	return s.Get(ctx, b.Name)
}

// reportPause is how long a deletion waits for nodes to report that they have spent the last units.
const reportPause = 100 * time.Millisecond

// Delete deletes an empty balance. ctx must have a deadline.
func (s *Service) Delete(ctx context.Context, by Caller, b *quota.Balance) error {
	for {
		now, err := s.Get(ctx, b.Name)
		if err != nil || now.Remaining > 0 || now.Held > 0 {
			return cmp.Or[error](err, errNotEmpty)
		}
		outcome, err := s.change(ctx, by.Actor, b.Name, quota.BalanceChange{Delete: true}, by.audit("balance.deleted", b.Name))
		if err != nil || outcome == quota.Done {
			return err
		}
		if !now.Complete || len(b.Account.Open()) == 0 { // no report can help
			return errNotEmpty
		}
		if !tick.Pause(ctx, reportPause) {
			return errNotEmpty
		}
	}
}
