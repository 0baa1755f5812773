package record

import "sluice/raftfsm/state"

// MembersOf lists an organization's memberships, by user id, after the user id `after` ("" for the first page).
func (v *View) MembersOf(organizationID, after string, limit int) ([]state.Membership, error) {
	key := func(user string) []byte { return Member.Pair(organizationID, user) }
	return listIndexed[state.Membership](v, key(""), key(after), limit, key)
}

// TokenAuth returns everything needed to authenticate an access token, or nil if the session is unknown. An empty
// organizationID means the user's personal organization.
func (v *View) TokenAuth(sessionID, userID, organizationID string) (auth *state.TokenAuth, err error) {
	epoch := v.Epoch() // before the read: what is read is at least this new
	err = v.read(func(r Reading) error {
		found := &state.TokenAuth{OrganizationID: organizationID}
		if ok, err := r.Decode(Session.Key(sessionID), &found.Session); err != nil || !ok {
			return err
		}
		user, err := v.facts.user(r, epoch, userID)
		if err != nil {
			return err
		}
		if found.UserActive = user.active; organizationID == "" {
			found.OrganizationID = user.personalOrg
		}
		found.Chosen = found.OrganizationID != user.personalOrg
		if found.Role, err = v.facts.role(r, epoch, found.OrganizationID, userID); err != nil {
			return err
		}
		var org state.Organization
		if _, err := v.facts.organization(r, epoch, found.OrganizationID, &org); err != nil {
			return err
		}
		found.OrganizationDisabled = org.DisabledAt != 0
		auth = found
		return nil
	})
	return auth, err
}

// PlannedOrganizations lists those organizations of a user that have a plan and are not disabled, by id. It reads none without a plan.
func (v *View) PlannedOrganizations(userID string) (orgs []state.Organization, err error) {
	prefix := UserMember.Pair(userID, "")
	err = v.read(func(r Reading) error {
		return each(r, prefix, prefix, func(id string) (bool, error) {
			if !r.MayHavePlan(id) {
				return true, nil
			}
			org, err := find[state.Organization](r, Org.Key(id))
			if err == nil && org != nil && org.Plan != "" && org.DeletedAt == 0 && org.DisabledAt == 0 {
				orgs = append(orgs, *org)
			}
			return true, err
		})
	})
	return orgs, err
}
