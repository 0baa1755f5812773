package owner

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"time"

	"sluice/authapi/account/organization"
	"sluice/authapi/base/tick"
	"sluice/authapi/billing/period"
	"sluice/authapi/billing/usage"
	"sluice/authapi/replica"
	"sluice/authapi/web"
	"sluice/limiter/calendar"
	"sluice/raftfsm/state"
)

// Caller is who asks for a change, and on which condition.
type Caller struct {
	Actor   state.Actor
	IfMatch []string
	// Event makes an audit event with the caller as its actor.
	Event func(name, organizationID, subjectType, subjectID string, detail ...string) state.AuditEvent
}

func (c Caller) audit(name, org, id string, detail ...string) []state.AuditEvent {
	return []state.AuditEvent{c.Event(name, org, replica.KindOwner, id, append([]string{"owner", id}, detail...)...)}
}

// Command returns the command for a change, without its caller, and the owner's present record, which may be empty.
func (s *Service) Command(ctx context.Context, c *Change) (cmd state.UpdateOwner, old *state.Owner, err error) {
	cmd = c.cmd
	old, err = replica.OwnerOf(s.State, cmd.OrganizationID, cmd.Owner)
	if err != nil {
		return cmd, nil, err
	}
	old = cmp.Or(old, new(state.Owner))
	if old.Revoking {
		return cmd, nil, web.NewProblem(http.StatusConflict, state.CodeConflict, "the owner was deleted, and its keys are still being removed; try again later")
	}
	if c.anchorDay == nil && c.timeZone == nil {
		return cmd, old, nil
	}
	billing := calendar.Billing(old.Billing)
	day := *cmp.Or(c.anchorDay, new(billing.AnchorDay()))
	zone := *cmp.Or(c.timeZone, new(billing.TimeZone()))
	live := s.Settings.Live()
	billing, deadline, err := period.Reschedule(ctx, s.Limits, live, s.Clock(), cmd.OrganizationID, cmd.Owner, billing, day, zone)
	cmd.Billing = new(string(billing))
	cmd.OldBilling = old.Billing   // the command is refused if another change has moved the periods meanwhile
	cmd.BillingDeadline = deadline // or if one of them has ended
	return cmd, old, err
}

// Update changes an owner, and makes its record if there is none. ctx must have a deadline.
func (s *Service) Update(ctx context.Context, by Caller, org *state.Organization, id string, fields *Fields) (Detail, error) {
	change, err := fields.Read(s.Settings.Live(), org, id, s.Clock())
	if err != nil {
		return Detail{}, err
	}
	for {
		cmd, old, err := s.Command(ctx, change)
		if err != nil {
			return Detail{}, err
		}
		detail := slices.Concat(change.detail, s.endOutgrownOverrides(&cmd, org, old))
		cmd.Actor = by.Actor
		cmd.IfMatch = by.IfMatch
		cmd.Audit = by.audit("owner.updated", org.ID, id, detail...)
		_, err = s.Cluster.Propose(ctx, cmd)
		if err == nil && cmd.Billing != nil {
			err = s.Balances.FollowOwner(ctx, org.ID, id)
		}
		if err == nil {
			return s.Get(ctx, org, id)
		}
		// After a conflict, another billing day came first, or a period has ended. The next round computes the dates again.
		if !replica.RefusedWith(err, state.CodeConflict) || ctx.Err() != nil {
			return Detail{}, err
		}
		tick.Wait(ctx, 50*time.Millisecond) // this node's clock may reach the period's end later than the log
	}
}

// deleteSteps bounds the entries with which one call marks keys as revoked. The leader's upkeep does the rest.
const deleteSteps = 40

// Delete ends an owner's keys, and erases all but the billing day.
func (s *Service) Delete(ctx context.Context, by Caller, org *state.Organization, id string) error {
	if organization.CheckOwner(id) != "" {
		return errNoSuchOwner()
	}
	keep := max(s.Retention, usage.DefaultRetention) // longer than a yearly quota
	result, err := s.Cluster.Propose(ctx, state.DeleteOwner{
		OrganizationID: org.ID, Owner: id, Actor: by.Actor, IfMatch: by.IfMatch, KeepUntil: s.Clock().Add(keep).UnixMilli(),
		Audit: by.audit("owner.deleted", org.ID, id),
	})
	if replica.RefusedWith(err, state.CodeNotFound) {
		return errNoSuchOwner()
	}
	for step := 1; step < deleteSteps && result.Outcome == state.OutcomeMore; step++ {
		// The deletion is in force already, so a failure only leaves more to the leader.
		result, _ = s.Cluster.Propose(ctx, state.DeleteOwner{OrganizationID: org.ID, Owner: id, Continue: true})
	}
	return err
}
