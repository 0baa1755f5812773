package account

import (
	"context"
	"net/http"
	"slices"

	"sluice/authapi/cluster"
	"sluice/authapi/organization"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// StandingAccess lists the identities and API keys that work regardless of the password. A thief of a session may have added
// them, so a password change reports them.
type StandingAccess struct {
	Identities []StandingIdentity `json:"identities"` // that sign in to the account, by provider
	APIKeys    []StandingKey      `json:"api_keys"`   // that the user made, or that such a key made, by organization and age
	// More is true if there may be more keys. The search stops once it has found 200 keys or read 5,000.
	More bool `json:"more"`
}

// StandingIdentity is an identity at a provider.
type StandingIdentity = IdentityBody

// StandingKey is an API key.
type StandingKey struct {
	ID             string `json:"id"`
	Name           string `json:"name"`
	Prefix         string `json:"prefix"`
	OrganizationID string `json:"organization_id"`
	CreatedAt      string `json:"created_at"`
}

// Cleanup selects what is removed together with a password change.
type Cleanup struct {
	Identities bool // all identities at providers
	APIKeys    bool // all keys of StandingAccess

// SecondFactor is only for operators, who remove it after the password change.
SecondFactor bool
}

const (
	// keysAtOnce is how many keys one command revokes. A record can have 24 KB, and all must fit into half a transaction.
	keysAtOnce = 40
	// maxStandingKeys bounds the keys of a StandingAccess.
	maxStandingKeys = 200
)

// PasswordChange is a new password for a user.
type PasswordChange struct {
	User    *state.User
	Set     state.SetPassword
	Cleanup Cleanup
	// roles are those that let the user revoke an organization's keys. Keys of other organizations are not listed. For an
	// operator, who may revoke every key, roles is nil.
	roles []string
	// Event returns an audit event with the caller as its actor.
	Event func(name, organizationID, subjectType, subjectID string, detail ...string) state.AuditEvent
}

// ChangePassword makes the change and returns what still opens the account afterwards. It returns the errors of
// [cluster.Client.Propose], including the refusals of [state.SetPassword], and those of reading the state.
func (s *Service) ChangePassword(ctx context.Context, p PasswordChange) (StandingAccess, error) {
	if p.Cleanup == (Cleanup{}) {
		if _, err := s.cluster.Propose(ctx, p.Set); err != nil {
			return StandingAccess{}, err
		}
		return s.standingAccess(p.User.ID, p.roles)
	}
	if s.state.Level() < 3 {
		return StandingAccess{}, web.NewProblem(http.StatusConflict, "conflict",
			"identities and keys cannot be removed in a password change until every node has the new version; change only the password, then unlink and revoke them")
	}
	stays, err := s.standingAccess(p.User.ID, p.roles)
	if err != nil {
		return StandingAccess{}, err
	}
	if _, err := s.cluster.Propose(ctx, p.command(&p.Set, &stays)); err != nil {
		return StandingAccess{}, err
	}
	// Revoke the keys that did not fit, and those that other keys have made meanwhile. The other sessions have ended.
	for last := ""; ; {
		if stays, err = s.standingAccess(p.User.ID, p.roles); err != nil {
			return StandingAccess{}, err
		}
		if !p.Cleanup.APIKeys || len(stays.APIKeys) == 0 || stays.APIKeys[0].ID == last {
			return stays, nil
		}
		last = stays.APIKeys[0].ID
		if _, err := s.cluster.Propose(ctx, p.command(nil, &stays)); err != nil {
			s.log.Error("not all keys were revoked with a password", "error", err, "user", p.User.ID, "left", len(stays.APIKeys))
			return stays, nil // the password is changed, and the answer names the keys
		}
	}
}

// command returns a command that removes as much of found as fits.
func (p *PasswordChange) command(set *state.SetPassword, found *StandingAccess) state.SecureAccount {
	c := state.SecureAccount{UserID: p.User.ID, Password: set, Operator: p.roles == nil, Roles: p.roles, At: p.Set.At}
	if set != nil && p.Cleanup.Identities {
		c.Unlink = true
		for _, i := range found.Identities {
			c.Audit = append(c.Audit, p.Event(EventIdentityUnlinked, p.User.PersonalOrg, cluster.KindUser, p.User.ID,
				"provider", i.Provider, "subject", i.Subject, "reason", EndPasswordChanged))
		}
	}
	if p.Cleanup.APIKeys {
		for _, k := range found.APIKeys[:min(len(found.APIKeys), keysAtOnce)] {
			c.Keys = append(c.Keys, k.ID)
			c.Audit = append(c.Audit, p.Event("api_key.revoked", k.OrganizationID, cluster.KindKey, k.ID, "reason", EndPasswordChanged))
		}
	}
	c.Audit = cluster.InOrder(c.Audit...)
	return c
}

// standingAccess returns a user's identities and the keys that descend from the user. It searches the organizations in which
// the user has one of the roles, or all of the user's organizations if roles is nil.
func (s *Service) standingAccess(userID string, roles []string) (StandingAccess, error) {
	a := StandingAccess{Identities: []StandingIdentity{}, APIKeys: []StandingKey{}}
	identities, err := s.state.IdentitiesOf(userID)
	if err != nil {
		return a, err
	}
	for i := range identities {
		a.Identities = append(a.Identities, NewIdentityBody(&identities[i]))
	}
	memberships, err := s.state.MembershipsOf(userID)
	if err != nil {
		return a, err
	}
	looked := 0
	for _, m := range memberships {
		if roles != nil && !slices.Contains(roles, m.Role) {
			continue
		}
		theirs := map[string]bool{userID: true} // the user, and keys that go back to the user; older ones come first
		for after, more := "", true; more; {
			if looked >= organization.MaxKeysScanned || len(a.APIKeys) >= maxStandingKeys {
				a.More = true
				return a, nil
			}
			keys, err := s.state.Keys(m.OrganizationID, after, organization.KeyPage)
			if err != nil {
				return a, err
			}
			for _, k := range keys {
				if after = k.ID; theirs[k.CreatedBy] {
					theirs[k.ID] = true
					a.APIKeys = append(a.APIKeys, StandingKey{k.ID, k.Name, k.Prefix, k.OrganizationID, web.FormatTime(k.CreatedAt)})
				}
			}
			looked += len(keys)
			more = len(keys) == organization.KeyPage
		}
	}
	return a, nil
}

// IdentityBody is a user's identity at a provider, as the API shows it.
type IdentityBody struct {
	Provider  string  `json:"provider"`
	Subject   string  `json:"subject"`
	Email     *string `json:"email"`
	CreatedAt string  `json:"created_at"`
}

// NewIdentityBody returns an identity as the API shows it.
func NewIdentityBody(i *state.Identity) IdentityBody {
	return IdentityBody{Provider: i.Provider, Subject: i.Subject, Email: web.TextOrNull(i.Email), CreatedAt: web.FormatTime(i.CreatedAt)}
}

// Events of sign-in with a provider.
const (
	EventIdentityLinked   = "identity.linked"
	EventIdentityUnlinked = "identity.unlinked"
)
