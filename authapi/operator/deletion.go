package operator

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"

	"sluice/authapi/account"
	"sluice/authapi/account/organization"
	"sluice/authapi/replica"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// DeleteOrganization deletes an organization. The leader then erases its data, also if its owner has deleted it before.
func (s *Service) DeleteOrganization(ctx context.Context, by Operator, id, note string) error {
	r := repair{s, by, note}
	org, err := r.lookUpOrganization(id)
	if err != nil {
		return err
	}
	if err := checkDeletable(org); err != nil {
		return err
	}
	return r.propose(ctx, r.deletion(id, "name", org.Name))
}

func checkDeletable(org Organization) error {
	switch {
	case org.ID == DefaultOrgID:
		return web.Conflict("the organization default belongs to the operators and cannot be deleted")
	case org.Seller && org.DeletedAt == nil:
		return organization.SellerNotDeleted(org.ID)
	}
	return nil
}

func (r repair) deletion(id string, detail ...string) state.Command {
	return state.DeleteOrg{
		OrganizationID: id, Actor: asOperator, At: r.now(), Audit: r.audit("organization.deleted", id, replica.KindOrganization, id, detail...),
	}
}

// DeleteUser deletes an account with its personal organization, and with the organizations that the user owns alone. The leader then
// erases their data, and that of the account's organizations that were deleted before. So the user may be a deleted one.
//
// It checks all organizations before it changes any. If the cluster fails in between, call it again.
func (s *Service) DeleteUser(ctx context.Context, by Operator, name, note string) (User, error) {
	r := repair{s, by, note}
	user, err := r.lookUpUser(name)
	if err != nil {
		return User{}, operatorError(err)
	}
	departures, err := r.departures(user)
	if err != nil {
		return User{}, err
	}
	leftovers, _, err := r.leftovers(user)
	if err != nil {
		return User{}, err
	}
	if err := r.proposeAll(ctx, departures); err != nil {
		return User{}, err
	}
	if err := r.endAccount(ctx, user); err != nil {
		return User{}, err
	}
	if err := r.proposeAll(ctx, leftovers); err != nil {
		return User{}, err
	}
	deleted, err := r.FindUser(user.ID)
	if err != nil {
		return User{}, err
	}
	_, deleted.Remaining, err = r.leftovers(user)
	return deleted, err
}

// departures returns a command for each of the user's organizations but the personal one. They would not fit into one entry.
func (r repair) departures(user *state.User) (commands []state.Command, err error) {
	memberships, err := r.cfg.State.MembershipsOf(user.ID)
	if err != nil {
		return nil, err
	}
	for _, m := range memberships {
		ends, err := r.endsWith(user, m)
		if err != nil {
			return nil, err
		}
		if !ends {
			commands = append(commands, r.removal(&m, "reason", account.EndAccountDeleted))
			continue
		}
		org, err := r.FindOrganization(m.OrganizationID)
		if err != nil {
			return nil, err
		}
		if err := checkDeletable(org); err != nil {
			return nil, err
		}
		if !org.Personal {
			commands = append(commands, r.deletion(org.ID, "reason", account.EndAccountDeleted))
		}
	}
	return commands, nil
}

// endsWith reports whether the organization of a membership ends with the user. It returns an error if other members would be left
// without an owner.
func (r repair) endsWith(user *state.User, m state.Membership) (bool, error) {
	switch {
	case m.OrganizationID == user.PersonalOrg:
		return true, nil
	case m.Role != state.RoleOwner:
		return false, nil
	}
	others, err := account.HasOthers(r.cfg.State, m)
	if replica.RefusedWith(err, state.CodeLastOwner) {
		return false, web.NewProblem(http.StatusConflict, state.CodeLastOwner, fmt.Sprintf("the other members of %s would have no active owner: "+
			"run `sluice org transfer %[1]s USER` or `sluice org delete %[1]s` first", m.OrganizationID))
	}
	return !others, err
}

// leftovers returns a command for each deleted organization that still takes room of the user's account. The commands have no events,
// because an account can have very many such organizations. live has the ids of the account's other organizations.
func (r repair) leftovers(user *state.User) (commands []state.Command, live []string, err error) {
	parts, err := r.storedParts(user.ID)
	if err != nil {
		return nil, nil, err
	}
	for _, part := range parts {
		org, err := r.cfg.State.Organization(part.OrganizationID)
		if err != nil {
			return nil, nil, err
		}
		switch {
		case org == nil:
		case org.DeletedAt == 0:
			live = append(live, org.ID)
		default:
			commands = append(commands, state.DeleteOrg{OrganizationID: org.ID, Actor: asOperator})
		}
	}
	return commands, live, nil
}

func (r repair) endAccount(ctx context.Context, user *state.User) error {
	org := user.PersonalOrg
	deleted := r.audit("user.deleted", org, replica.KindUser, user.ID)
	if user.DeletedAt != 0 {
		return r.propose(ctx, state.DeleteOrg{OrganizationID: org, Actor: asOperator, Audit: deleted})
	}
	events := slices.Concat(deleted,
		r.audit("session.ended", org, replica.KindUser, user.ID, "reason", account.EndAccountDeleted),
		r.audit("organization.deleted", org, replica.KindOrganization, org, "reason", account.EndAccountDeleted))
	return r.propose(ctx, state.DeleteUser{UserID: user.ID, Operator: true, At: r.now(), Audit: replica.InOrder(events...)})
}

// deletesAtOnce is how many commands of a deletion wait for the log at the same time.
const deletesAtOnce = 16

// proposeAll stops after the first error.
func (r repair) proposeAll(ctx context.Context, commands []state.Command) error {
	for some := range slices.Chunk(commands, deletesAtOnce) {
		if err := cmp.Or(replica.Failures(some, func(i int) error { return r.propose(ctx, some[i]) })...); err != nil {
			return err
		}
	}
	return nil
}
