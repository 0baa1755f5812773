package rules

import (
	"slices"

	"sluice/raftfsm/batch"
	"sluice/raftfsm/record"
	"sluice/raftfsm/state"
)

func validRole(role string) bool {
	switch role {
	case state.RoleOwner, state.RoleAdmin, state.RoleMember, state.RoleViewer:
		return true
	}
	return false
}

// everything is the scope of a key that can do all that an admin can: whoever makes admins gives as much away.
var everything = []string{"*"}

// mayGive reports whether an actor with these grants (see mayAct) can give and take each of the roles. Only owners can do so for
// owners. For admins a key needs every scope and every network, because an admin can make such a key.
func mayGive(b *batch.Batch, actor state.Actor, grants *[]string, org string, roles ...string) bool {
	for _, role := range roles {
		switch role {
		case state.RoleOwner:
			if !isOwner(b, actor, org) {
				return false
			}
		case state.RoleAdmin:
			if !covers(grants, everything) || boundsOf(b, actor).Networks != "" {
				return false
			}
		}
	}
	return true
}

// isOwner reports whether the actor has an owner's rights, whatever roles the command asks for. Nobody has them in the default
// organization, so nobody can delete it or give it away.
func isOwner(b *batch.Batch, actor state.Actor, org string) bool {
	if isRepair(b, actor) {
		return org != state.DefaultOrgID
	}
	if actor.UserID == "" || actor.KeyID != "" {
		return false
	}
	member := membership(b, org, actor.UserID)
	return member != nil && member.Role == state.RoleOwner
}

func membership(b *batch.Batch, org, user string) *state.Membership {
	return batch.Load[state.Membership](b, record.Member.Pair(org, user))
}

// members loads an organization's memberships, up to limit.
func members(b *batch.Batch, org string, limit int) []state.Membership {
	prefix := record.Member.Pair(org, "")
	records := b.Scan(prefix, prefix, limit)
	list := make([]state.Membership, 0, len(records))
	for _, r := range records {
		if m := batch.Load[state.Membership](b, r.Key); m != nil {
			list = append(list, *m)
		}
	}
	return list
}

// isFull reports whether an organization has as many members as there can be.
func isFull(b *batch.Batch, org string) bool {
	prefix := record.Member.Pair(org, "")
	return len(b.Scan(prefix, prefix, maxMembers)) >= maxMembers
}

// membershipsOf lists the organizations of a user, up to one more than there can be.
func membershipsOf(b *batch.Batch, user string) []string {
	return idsUnder(b, record.UserMember.Pair(user, ""), maxMemberships+1)
}

// otherOwner reports whether a different user owns an organization and can act. A disabled owner does not count: an
// organization must not be left to one.
func otherOwner(b *batch.Batch, list []state.Membership, user string) bool {
	return slices.ContainsFunc(list, func(m state.Membership) bool {
		return m.Role == state.RoleOwner && m.UserID != user && activeUser(b, m.UserID) != nil
	})
}

// PutMembership stores a membership with its index entry. It checks nothing.
func PutMembership(b *batch.Batch, m *state.Membership) {
	b.Store(record.Member.Pair(m.OrganizationID, m.UserID), m)
	b.Put(record.UserMember.Pair(m.UserID, m.OrganizationID), nil)
}

func dropMembership(b *batch.Batch, org, user string) {
	if m := membership(b, org, user); m != nil {
		bury(b, record.Member.Pair(org, user), record.Ending{Role: m.Role})
	}
	b.Delete(record.Member.Pair(org, user))
	b.Delete(record.UserMember.Pair(user, org))
	b.Touch(state.OnAccount(user))
}

func createDefaultOrg(b *batch.Batch, c state.CreateDefaultOrg) state.Result {
	if key := record.Org.Key(state.DefaultOrgID); !b.Has(key) {
		b.Store(key, &state.Organization{ID: state.DefaultOrgID, Name: state.DefaultOrgName, CreatedAt: c.At, Seller: true})
		batch.Audit(b, c.Audit)
	}
	return state.Result{}
}

// createEmptyOrg applies an operator's CreateOrg.
func createEmptyOrg(b *batch.Batch, c state.CreateOrg) state.Result {
	org := state.Organization{ID: c.Organization.ID, Name: c.Organization.Name, CreatedAt: c.Organization.CreatedAt}
	switch {
	case !batch.ValidID(org.ID) || !validName(org.Name):
		return batch.Refuse(state.CodeInvalid)
	case b.Has(record.Org.Key(org.ID)):
		return batch.Refuse(state.CodeConflict)
	}
	b.Store(record.Org.Key(org.ID), org)
	batch.Audit(b, c.Audit)
	return state.Result{}
}

func updateOrg(b *batch.Batch, c state.UpdateOrg) state.Result {
	if c.Name == nil && c.Metadata == nil || c.Name != nil && !validName(*c.Name) || c.Metadata != nil && len(*c.Metadata) > maxMetadata {
		return batch.Refuse(state.CodeInvalid)
	}
	org := liveOrg(b, c.OrganizationID)
	if org == nil {
		return batch.Refuse(state.CodeNotFound)
	}
	if _, ok := mayAct(b, c.Actor, org.ID); !ok {
		return batch.Refuse(state.CodeForbidden)
	}
	if c.Name != nil {
		org.Name = *c.Name
	}
	if c.Metadata != nil {
		putMetadata(b, org.ID, *c.Metadata)
	}
	b.Store(record.Org.Key(org.ID), org)
	batch.Audit(b, c.Audit)
	return state.Result{}
}

// ownersOrg is an organization that actor may end or give away, or the code of the refusal.
func ownersOrg(b *batch.Batch, actor state.Actor, id string) (*state.Organization, string) {
	org := liveOrg(b, id)
	if org == nil {
		return nil, state.CodeNotFound
	}
	if _, ok := mayAct(b, actor, org.ID); !ok || !isOwner(b, actor, org.ID) {
		return nil, state.CodeForbidden
	}
	if org.Personal {
		return nil, state.CodePersonalOrganization
	}
	return org, ""
}

func deleteOrg(b *batch.Batch, c state.DeleteOrg) state.Result {
	erase := isRepair(b, c.Actor)
	if erase && batch.LoadOrZero[state.Organization](b, record.Org.Key(c.OrganizationID)).DeletedAt != 0 {
		awaitErasure(b, c.OrganizationID)
		batch.Audit(b, c.Audit)
		return state.Result{}
	}
	org, code := ownersOrg(b, c.Actor, c.OrganizationID)
	if code != "" {
		return batch.Refuse(code)
	}
	if code := endOrg(b, org, max(c.At, 1), erase); code != "" {
		return batch.Refuse(code)
	}
	if !endsWithAccount(c.Audit) {
		bury(b, record.Org.Key(org.ID), record.Ending{Alone: true})
	}
	batch.Audit(b, c.Audit)
	return state.Result{}
}

// endOrg deletes an organization. With erase, its data does not wait for its usual time. It returns the code of a refusal, or "".
func endOrg(b *batch.Batch, org *state.Organization, at int64, erase bool) string {
	keepsSellers := erase || b.Level() >= lastingSellersLevel
	if org.Seller && keepsSellers {
		return state.CodeConflict
	}
	// The record stays and marks the deletion. The memberships only grant rights, so they go.
	list := members(b, org.ID, maxMembers+1)
	if len(list) > maxMembers {
		return state.CodeMembershipLimit
	}
	for _, m := range list {
		dropMembership(b, org.ID, m.UserID)
	}
	org.DeletedAt = at
	putMetadata(b, org.ID, "")
	abandonOwners(b, org)
	b.Store(record.Org.Key(org.ID), org)
	b.Touch(state.OnRecord(org.ID))
	if erase {
		awaitErasure(b, org.ID)
	}
	return ""
}

func addMember(b *batch.Batch, c state.AddMember) state.Result {
	if result, ok := batch.Replayed(b, c.Idempotency); ok {
		return result
	}
	m := c.Membership
	if !batch.ValidID(m.OrganizationID) || !batch.ValidID(m.UserID) || !validRole(m.Role) {
		return batch.Refuse(state.CodeInvalid)
	}
	org := liveOrg(b, m.OrganizationID)
	if org == nil {
		return batch.Refuse(state.CodeNotFound)
	}
	grants, ok := mayAct(b, c.Actor, org.ID)
	if !ok || !mayGive(b, c.Actor, grants, org.ID, m.Role) {
		return batch.Refuse(state.CodeForbidden)
	}
	switch {
	case activeUser(b, m.UserID) == nil:
		return batch.Refuse(state.CodeNotFound)
	case membership(b, org.ID, m.UserID) != nil:
		return batch.Refuse(state.CodeAlreadyMember)
	case org.Personal && m.Role == state.RoleOwner:
		return batch.Refuse(state.CodePersonalOrganization)
	case isFull(b, org.ID), len(membershipsOf(b, m.UserID)) >= maxMemberships:
		return batch.Refuse(state.CodeMembershipLimit)
	}
	PutMembership(b, &m)
	dropInvitation(b, m.OrganizationID, m.UserID)
	b.Touch(state.OnAccount(m.UserID)) // the organization's plan may be the more generous one
	batch.Audit(b, c.Audit)
	batch.RememberAnswer(b, c.Idempotency)
	return state.Result{}
}

func updateMember(b *batch.Batch, c state.UpdateMember) state.Result {
	if !validRole(c.Role) {
		return batch.Refuse(state.CodeInvalid)
	}
	org, m, code := managedMember(b, c.Actor, c.OrganizationID, c.UserID, c.Role)
	switch {
	case code != "":
		return batch.Refuse(code)
	case m.Role == c.Role:
		return state.Result{}
	case org.Personal && (m.Role == state.RoleOwner || c.Role == state.RoleOwner):
		return batch.Refuse(state.CodePersonalOrganization)
	case m.Role == state.RoleOwner && !otherOwner(b, members(b, org.ID, maxMembers), m.UserID):
		return batch.Refuse(state.CodeLastOwner)
	}
	m.Role = c.Role
	PutMembership(b, m)
	b.Touch(state.OnAccount(m.UserID))
	batch.Audit(b, c.Audit)
	return state.Result{Count: 1}
}

func removeMember(b *batch.Batch, c state.RemoveMember) state.Result {
	org, m, code := managedMember(b, c.Actor, c.OrganizationID, c.UserID, "")
	switch {
	case code != "":
		return batch.Refuse(code)
	case org.Personal && m.Role == state.RoleOwner:
		return batch.Refuse(state.CodePersonalOrganization)
	case m.Role == state.RoleOwner && !otherOwner(b, members(b, org.ID, maxMembers), m.UserID):
		return batch.Refuse(state.CodeLastOwner)
	}
	dropMembership(b, org.ID, m.UserID)
	if !endsWithAccount(c.Audit) {
		bury(b, record.Member.Pair(org.ID, m.UserID), record.Ending{Alone: true})
	}
	batch.Audit(b, c.Audit)
	return state.Result{}
}

// managedMember returns a membership that the actor may remove, or change to role if that is not "". Otherwise it returns the
// code of the refusal. Every member may leave.
func managedMember(b *batch.Batch, actor state.Actor, orgID, userID, role string) (*state.Organization, *state.Membership, string) {
	org := liveOrg(b, orgID)
	if org == nil {
		return nil, nil, state.CodeNotFound
	}
	grants, ok := mayAct(b, actor, org.ID)
	if !ok {
		return nil, nil, state.CodeForbidden
	}
	m := membership(b, org.ID, userID)
	if m == nil {
		return nil, nil, state.CodeNotFound
	}
	if !mayGive(b, actor, grants, org.ID, m.Role, role) {
		return nil, nil, state.CodeForbidden
	}
	return org, m, ""
}

func transferOrg(b *batch.Batch, c state.TransferOrg) state.Result {
	if result, ok := batch.Replayed(b, c.Idempotency); ok {
		return result
	}
	org, code := ownersOrg(b, c.Actor, c.OrganizationID)
	if code != "" {
		return batch.Refuse(code)
	}
	if isRepair(b, c.Actor) {
		return replaceOwners(b, c)
	}
	if c.ToUserID == c.Actor.UserID {
		return batch.Refuse(state.CodeConflict)
	}
	from, to := membership(b, org.ID, c.Actor.UserID), membership(b, org.ID, c.ToUserID)
	if from == nil || to == nil || activeUser(b, c.ToUserID) == nil {
		return batch.Refuse(state.CodeNotFound)
	}
	from.Role, to.Role = state.RoleAdmin, state.RoleOwner
	PutMembership(b, from)
	PutMembership(b, to)
	b.Touch(state.OnAccount(from.UserID))
	b.Touch(state.OnAccount(to.UserID))
	batch.Audit(b, c.Audit)
	batch.RememberAnswer(b, c.Idempotency)
	return state.Result{}
}

// replaceOwners applies an operator's transfer.
func replaceOwners(b *batch.Batch, c state.TransferOrg) state.Result {
	if activeUser(b, c.ToUserID) == nil {
		return batch.Refuse(state.CodeNotFound)
	}
	for _, m := range members(b, c.OrganizationID, maxMembers) {
		switch {
		case m.UserID == c.ToUserID:
			m.Role = state.RoleOwner
		case m.Role == state.RoleOwner:
			m.Role = state.RoleAdmin
		default:
			continue
		}
		PutMembership(b, &m)
		b.Touch(state.OnAccount(m.UserID))
	}
	batch.Audit(b, c.Audit)
	if membership(b, c.OrganizationID, c.ToUserID) != nil {
		return state.Result{}
	}
	owner := state.Membership{OrganizationID: c.OrganizationID, UserID: c.ToUserID, Role: state.RoleOwner, CreatedAt: c.At}
	return addMember(b, state.AddMember{Membership: owner, Actor: c.Actor})
}

func setPlan(b *batch.Batch, c state.SetPlan) state.Result {
	if len(c.Plan) > maxName {
		return batch.Refuse(state.CodeInvalid)
	}
	org := liveOrg(b, c.OrganizationID)
	if org == nil {
		return batch.Refuse(state.CodeNotFound)
	}
	if org.Plan == c.Plan {
		return state.Result{}
	}
	org.Plan = c.Plan
	b.Store(record.Org.Key(org.ID), org)
	touchPlan(b, org.ID)
	batch.Audit(b, c.Audit)
	return state.Result{Count: 1}
}

// touchPlan touches the credentials whose limits an organization's plan decides: its keys, and its members' tokens.
func touchPlan(b *batch.Batch, org string) {
	b.Touch(state.OnRecord(org))
	list := members(b, org, maxMembers+1)
	if len(list) > maxMembers {
		b.Touch(state.OnEverything)
	}
	for _, m := range list {
		b.Touch(state.OnAccount(m.UserID))
	}
}
