package organization

import (
	"slices"
	"strings"

	"sluice/authapi/edge"
	"sluice/authapi/policy"
	"sluice/authapi/replica"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// UnlistedScopes returns those of scopes that scopes.self_service keeps from a key of an organization. The key may keep the
// scopes that it had. The result is nil for an organization that does not exist, because the change itself refuses that.
func UnlistedScopes(from replica.State, client *replica.Client, set *policy.Settings, organizationID string, scopes, had []string) ([]string, error) {
	unlisted := slices.DeleteFunc(set.Ungrantable(scopes), func(scope string) bool { return slices.Contains(had, scope) })
	if len(unlisted) == 0 {
		return nil, nil
	}
	var org *state.Organization
	// Another node may just have made the organization a seller, so a refusal needs the newest state.
	seller, err := replica.Found(client, func() (_ *state.Organization, err error) {
		org, err = Read(from, organizationID)
		if set.IsSelfService(org) {
			return nil, err
		}
		return org, err
	})
	if err != nil || seller != nil || org == nil {
		return nil, err
	}
	return unlisted, nil
}

// checkGrant refuses the scopes of [UnlistedScopes].
func (s *Service) checkGrant(c *edge.Call, organizationID string, scopes, had []string) error {
	unlisted, err := UnlistedScopes(s.cfg.State, s.cfg.Cluster, c.Settings, organizationID, scopes, had)
	if err != nil || unlisted == nil {
		return err
	}
	granted := "none of the application's scopes"
	if list := c.Settings.SelfServiceScopes(); len(list) > 0 {
		granted = "only " + strings.Join(list, " ")
	}
	return web.Invalid("scopes", "must not have "+strings.Join(unlisted, " ")+", because this organization can grant "+granted)
}
