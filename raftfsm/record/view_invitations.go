package record

import (
	"sluice/raftfsm/state"
)

// Invitation finds a user's invitation to an organization, even an expired one.
func (v *View) Invitation(organizationID, userID string) (*state.Invitation, error) {
	return one[state.Invitation](v, Invitation.Pair(organizationID, userID))
}

// InvitationsTo lists the invitations to an organization, by user id, after the id `after` ("" for the first page).
func (v *View) InvitationsTo(organizationID, after string, limit int) ([]state.Invitation, error) {
	return v.invitations(Invitation, organizationID, after, limit, func(user string) []byte { return Invitation.Pair(organizationID, user) })
}

// InvitationsOf lists a user's invitations, by organization id, after the id `after` ("" for the first page).
func (v *View) InvitationsOf(userID, after string, limit int) ([]state.Invitation, error) {
	return v.invitations(UserInvitation, userID, after, limit, func(org string) []byte { return Invitation.Pair(org, userID) })
}

// invitations walks the keys <index><of> 0 <id>. key returns the place of the invitation for such an id.
func (v *View) invitations(index Kind, of, after string, limit int, key func(id string) []byte) ([]state.Invitation, error) {
	return listIndexed[state.Invitation](v, index.Pair(of, ""), index.Pair(of, after), limit, key)
}
