package operator

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"sluice/authapi/account/organization"
	"sluice/authapi/operator/consequence"
	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
	"sluice/authapi/replica"
	"sluice/authapi/web"
	"sluice/limiter/quota"
	"sluice/raftfsm/state"
)

// This file disables and enables organizations, and says what that stops.

// Suspension is an organization with what stops while it is disabled.
type Suspension struct {
	Organization
	Stops Stops `json:"stops"`
}

// Stops counts what a disabled organization cannot use.
type Stops struct {
	Keys      int    `json:"keys"` // that would work otherwise
	Members   int    `json:"members"`
	Customers int    `json:"customers"`  // a seller's owners
	OpenHolds int    `json:"open_holds"` // of a seller
	Complete  bool   `json:"complete"`   // false if there may be more
	Detail    string `json:"detail"`
}

// These bound the records that are read for a [Stops].
const (
	maxCountedMembers = 5000 // more than one organization can have
	maxCountedOwners  = 20_000
	maxCountedHolds   = 200_000 // of all organizations, with those that have ended
)

// These bound the warning about the members' other organizations.
const (
	maxReadMemberships    = 10_000
	maxNamedOrganizations = 5 // the warning travels in a header
)

// DisableOrganization suspends an organization. A dry run changes nothing. It returns a 409 for the default organization.
func (s *Service) DisableOrganization(ctx context.Context, by Operator, id string, dryRun bool, note string) (Suspension, error) {
	return inOrganization(ctx, s, id, note, func(ctx context.Context, org *state.Organization) (_ Suspension, err error) {
		if org.ID == state.DefaultOrgID {
			return Suspension{}, web.Conflict("the organization default cannot be disabled; to suspend one of its customers, run `sluice owner set OWNER --disable`")
		}
		if !dryRun { // first, so that counting does not delay it
			if org, err = s.setDisabled(ctx, by, org.ID, true, note); err != nil {
				return Suspension{}, err
			}
		}
		members, err := s.cfg.State.MembersOf(org.ID, "", maxCountedMembers)
		Warn(ctx, s.otherOrganizationsWarning(org.ID, members)...)
		Warn(ctx, s.returnWarning(org.ID, members)...)
		stops := Stops{Members: len(members), Complete: err == nil}
		s.countStops(org, &stops)
		return Suspension{s.newOrganization(org), stops}, nil
	})
}

// EnableOrganization ends a suspension.
func (s *Service) EnableOrganization(ctx context.Context, by Operator, id, note string) (Organization, error) {
	return inOrganization(ctx, s, id, note, func(ctx context.Context, org *state.Organization) (_ Organization, err error) {
		if org.ID != state.DefaultOrgID { // it may not be stored yet
			if org, err = s.setDisabled(ctx, by, org.ID, false, note); err != nil {
				return Organization{}, err
			}
		}
		return s.newOrganization(org), nil
	})
}

// setDisabled returns the organization after the change.
func (s *Service) setDisabled(ctx context.Context, by Operator, id string, disabled bool, note string) (*state.Organization, error) {
	name := "organization.enabled"
	if disabled {
		name = "organization.disabled"
	}
	event := by.event(s.cfg.Clock(), name, id, replica.KindOrganization, id, noted(note)...)
	if _, err := s.cfg.Cluster.Propose(ctx, state.SetOrgTerms{OrganizationID: id, Disabled: &disabled, Audit: []state.AuditEvent{event}}); err != nil {
		return nil, err
	}
	org, err := s.cfg.State.Organization(id)
	if org == nil && err == nil {
		err = errNoSuchOrganization()
	}
	return org, err
}

// countStops completes stops. An error only leaves a count incomplete, because the organization may be disabled already.
func (s *Service) countStops(org *state.Organization, stops *Stops) {
	complete := s.countKeys(org.ID, stops)
	if org.Seller {
		customers, holds := s.countCustomers(org.ID, stops), s.countHolds(org.ID, stops)
		complete = complete && customers && holds
	}
	stops.Complete = stops.Complete && complete
	stops.Detail = fmt.Sprintf("While it is disabled, its keys (%d) and its members' sessions in it (members: %d) get a 403, "+
		"and their streams through the gateway end.",
		stops.Keys, stops.Members)
	if org.Seller {
		stops.Detail += fmt.Sprintf(" It is a seller, so all its customers (%d) lose access too. Its open holds (%d) cannot be settled, and expire.",
			stops.Customers, stops.OpenHolds)
	}
	if !stops.Complete {
		stops.Detail += " These counts may be too low."
	}
	stops.Detail += " Nothing is revoked, and `sluice org enable " + org.ID + "` undoes it."
}

func (s *Service) countKeys(org string, stops *Stops) (complete bool) {
	now := s.cfg.Clock()
	states, after := organization.NewKeyStates(s.cfg.State, now), ""
	for read := 0; read < organization.MaxKeysScanned; read += organization.KeyPage {
		page, err := s.cfg.State.Keys(org, after, organization.KeyPage)
		if err != nil {
			return false
		}
		for _, k := range page {
			if states.Apply(&k) != nil {
				return false
			}
			keyState := k.State(now.UnixMilli())
			if keyState == state.KeyEnabled || (keyState == state.KeyDisabled && k.DisabledBy == state.ByDisabledOrganization) {
				stops.Keys++
			}
			after = k.ID
		}
		if len(page) < organization.KeyPage {
			return true
		}
	}
	return false
}

func (s *Service) countCustomers(org string, stops *Stops) (complete bool) {
	_, next, err := s.cfg.State.Owners(org, "", 1, maxCountedOwners, func(*state.Owner) bool {
		stops.Customers++
		return false // a match would be read in full
	})
	return next == "" && err == nil
}

func (s *Service) countHolds(org string, stops *Stops) (complete bool) {
	read, all := 0, []byte{quota.HoldPrefix}
	err := s.cfg.State.EachQuota(all, all, func(_, value []byte) (bool, error) {
		h, err := quota.Decode[quota.Hold](value)
		if err == nil && h.Organization == org && h.End == quota.Done {
			stops.OpenHolds++
		}
		read++
		return read < maxCountedHolds, err
	})
	return err == nil && read < maxCountedHolds
}

// otherOrganizationsWarning names the organizations through which the members of a disabled one still get in.
func (s *Service) otherOrganizationsWarning(org string, members []state.Membership) []string {
	set := s.cfg.Settings.Live()
	var ids []string
	read := 0
	for _, m := range members {
		if len(ids) > maxNamedOrganizations || read >= maxReadMemberships {
			break
		}
		memberships := s.usableMemberships(m.UserID)
		read += len(memberships)
		for _, other := range memberships {
			// The default organization cannot be disabled, and its members are the operator's staff.
			skipped := other.OrganizationID == org || other.OrganizationID == state.DefaultOrgID || slices.Contains(ids, other.OrganizationID)
			if !skipped && s.getsIn(set, other) {
				ids = append(ids, other.OrganizationID)
			}
		}
	}
	if ids == nil {
		return nil
	}
	named := strings.Join(ids[:min(len(ids), maxNamedOrganizations)], ", ")
	if len(ids) > maxNamedOrganizations {
		named += " and more"
	}
	return []string{fmt.Sprintf("%s: its members still get in through their other organizations (%s): "+
		"run `sluice org disable` for each one that belongs to the same customer", org, named)}
}

// usableMemberships returns the memberships of a user who can sign in. An error only loses a warning, so it returns none then.
func (s *Service) usableMemberships(userID string) []state.Membership {
	user, err := s.cfg.State.User(userID)
	if err != nil || user == nil || user.DisabledAt != 0 {
		return nil
	}
	memberships, _ := s.cfg.State.MembershipsOf(userID)
	return memberships
}

// getsIn reports whether a member's session passes a route that needs a credential. Without routes, that is a check without a scope.
func (s *Service) getsIn(set *policy.Settings, m state.Membership) bool {
	org, err := s.cfg.State.Organization(m.OrganizationID)
	if err != nil || org == nil || org.DisabledAt != 0 {
		return false
	}
	payer := set.MemberPayer(m.UserID, org)
	member := &policy.Holder{Plan: payer.Plan(), Role: m.Role, SelfService: payer.IsSelfService()}
	if len(set.Routes()) == 0 {
		unmet, _ := policy.Unmet(set, member, route.OpenRule)
		return unmet == policy.NeedsNothing
	}
	return guardedRoutesOf(set, member) != nil
}

// returnWarning says so if a member of a disabled organization could get in again through a new one.
func (s *Service) returnWarning(org string, members []state.Membership) []string {
	set := s.cfg.Settings.Live()
	routes := guardedRoutesOf(set, &policy.Holder{Plan: policy.PlanNone, Role: state.RoleOwner, SelfService: true})
	if routes == nil {
		return nil
	}
	passes := policy.NameRoutes(routes, consequence.MostRoutes)
	var cures []string
	if slices.ContainsFunc(members, s.canCreateOrganization) {
		cures = append(cures, "run `sluice user disable` for each member")
	}
	if len(members) > 0 && s.cfg.Accounts.MayRegister() == nil {
		cures = append(cures, `set auth.registration = "closed"`)
	}
	if cures == nil {
		return nil
	}
	return []string{fmt.Sprintf("%s: a member can get in again through a new organization, which passes %s: "+
		"require a plan there, or a scope that scopes.self_service does not list; or %s", org, passes, strings.Join(cures, " and "))}
}

// canCreateOrganization reports whether a member can sign in to another organization. Only such a session can create one.
func (s *Service) canCreateOrganization(m state.Membership) bool {
	return slices.ContainsFunc(s.usableMemberships(m.UserID), func(other state.Membership) bool {
		disabled, _ := replica.OrganizationDisabled(s.cfg.State, other.OrganizationID)
		return other.OrganizationID != m.OrganizationID && !disabled
	})
}

// guardedRoutesOf returns the sorted names of the routes that need a credential, and admit this holder.
func guardedRoutesOf(set *policy.Settings, holder *policy.Holder) (names []string) {
	for _, r := range set.Routes() {
		r.EachRule(func(_ []string, rule *route.Rule) {
			unmet, _ := policy.Unmet(set, holder, rule)
			if !rule.Anonymous && unmet == policy.NeedsNothing {
				names = append(names, r.Name)
			}
		})
	}
	slices.Sort(names)
	return slices.Compact(names)
}
