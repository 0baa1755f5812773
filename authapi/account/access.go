package account

import (
	"context"
	"errors"
	"math"
	"slices"

	"sluice/authapi/account/organization"
	"sluice/authapi/replica"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// StandingAccess lists the identities and API keys that work regardless of the password. A thief of a session may have added
// them, so a password change reports them.
type StandingAccess struct {
	Identities []IdentityBody `json:"identities"` // that sign in to the account, by provider
	APIKeys    []StandingKey  `json:"api_keys"`   // that the user or such a key made or last rotated, by organization and age
	// Members are the other members of the organizations that the user owns. Only a reset of an unverified account lists them.
	// APIKeys then also has every working key of those organizations.
	Members []StandingMember `json:"members"`
	// More is true if there may be more keys or members. The search stops once it has found 200 keys or, unless keys were revoked,
	// read 5,000. A reset of an unverified account lists about 5,000 of each.
	More bool `json:"more"`
	// Unfinished is true if keys were to be revoked, and some of them may still work.
	Unfinished bool `json:"-"`
}

// StandingKey is an API key.
type StandingKey struct {
	ID             string `json:"id"`
	Name           string `json:"name"`
	Prefix         string `json:"prefix"`
	OrganizationID string `json:"organization_id"`
	CreatedAt      string `json:"created_at"`
}

// StandingMember is a member of an organization.
type StandingMember struct {
	OrganizationID string `json:"organization_id"`
	UserID         string `json:"user_id"`
	Username       string `json:"username"`
	Role           string `json:"role"`
	CreatedAt      string `json:"created_at"`
}

// Cleanup selects what is removed together with a password change.
type Cleanup struct {
	Identities bool // all identities at providers
	APIKeys    bool // all keys that descend from the user

	// SecondFactor is only for operators, who remove it after the password change.
	SecondFactor bool
}

// These bound the size of a StandingAccess.
const (
	maxStandingKeys    = 200
	maxOperatorsKeys   = 100_000 // in place of maxStandingKeys; their list fits into what a command reads
	maxStandingMembers = 5000    // more than one organization can have
)

// PasswordChange is a new password for a user.
type PasswordChange struct {
	User    *state.User
	Set     state.SetPassword
	Cleanup Cleanup
	// roles are those that let the user revoke an organization's keys. Keys of other organizations are listed without names. For an
	// operator, who may revoke every key, roles is nil.
	roles []string
	// newPerson is true if the account may have been another person's until now. That person may have let anyone into its organizations.
	newPerson bool
	Event     EventFunc
}

// ChangePassword makes the change and returns what still opens the account afterwards. It returns the errors of
// [replica.Client.Propose], including the refusals of [state.SetPassword], and those of reading the state. Once the password has
// changed, it returns no error: the caller may be the only one who knows the new password.
//
// Each command has its own deadline, so ctx may last much longer than one change.
func (s *Service) ChangePassword(ctx context.Context, p PasswordChange) (StandingAccess, error) {
	cmd, err := s.passwordCommand(&p)
	if err != nil {
		return StandingAccess{}, err
	}
	if _, err := s.step(ctx, cmd); err != nil && !s.changedAfterAll(&p, err) {
		return StandingAccess{}, err
	}
	maxRead, unfinished := organization.MaxKeysScanned, false
	if p.Cleanup.APIKeys {
		unfinished = !s.revokeKeys(ctx, &p)
	}
	whole := p.Cleanup.APIKeys || p.roles == nil // only a user's own request is bounded
	if whole && !unfinished && ctx.Err() == nil {
		maxRead = math.MaxInt // a key that the user rotated may come after any number of others
	}
	stays, err := s.standingAccess(&p, maxRead)
	if err != nil {
		s.cfg.Logger.Error("the keys and identities were not listed after a password change", "error", err, "user", p.User.ID)
		stays.More = true
	}
	stays.Unfinished = unfinished
	return stays, nil
}

// step proposes one command of a password change.
func (s *Service) step(ctx context.Context, cmd state.Command) (state.Result, error) {
	ctx, cancel := context.WithTimeout(ctx, s.cfg.HandlerTimeout)
	defer cancel()
	return s.cfg.Cluster.Propose(ctx, cmd)
}

// changedAfterAll reports whether the user has the new password, although its command has failed with err.
func (s *Service) changedAfterAll(p *PasswordChange, err error) bool {
	user := s.userAfter(err, p.User.ID)
	return user != nil && user.PasswordHash == p.Set.NewHash
}

// userAfter returns a user after a command that has failed with err, if it may have been applied. Otherwise it returns nil.
func (s *Service) userAfter(err error, id string) *state.User {
	if !errors.Is(err, state.ErrUnknown) || s.cfg.Cluster.CatchUp() != nil {
		return nil
	}
	user, _ := s.cfg.State.User(id) // the caller reports the command's error
	return user
}

// passwordCommand returns the command that sets the password.
func (s *Service) passwordCommand(p *PasswordChange) (state.Command, error) {
	if p.Cleanup == (Cleanup{}) {
		return p.Set, nil
	}
	c := state.SecureAccount{
		UserID: p.User.ID, Password: &p.Set, Unlink: p.Cleanup.Identities, At: p.Set.At,
		AllKeys: p.Cleanup.APIKeys,
	}
	if !c.Unlink {
		return c, nil
	}
	identities, err := s.cfg.State.IdentitiesOf(p.User.ID)
	for _, i := range identities {
		c.Audit = append(c.Audit, p.Event(EventIdentityUnlinked, p.User.PersonalOrg, replica.KindUser, p.User.ID,
			"provider", i.Provider, "subject", i.Subject, "reason", EndPasswordChanged))
	}
	c.Audit = replica.InOrder(c.Audit...)
	return c, err
}

// standingAccess returns a user's identities and the keys that descend from the user or that the user rotated. It reads about
// maxRead keys at most. For a new person, it adds the members and the working keys of the user's own organizations.
func (s *Service) standingAccess(p *PasswordChange, maxRead int) (StandingAccess, error) {
	userID, roles := p.User.ID, p.roles
	a := StandingAccess{Identities: []IdentityBody{}, APIKeys: []StandingKey{}, Members: []StandingMember{}}
	identities, err := s.cfg.State.IdentitiesOf(userID)
	if err != nil {
		return a, err
	}
	for i := range identities {
		a.Identities = append(a.Identities, NewIdentityBody(&identities[i]))
	}
	managed, others, err := s.organizationsOf(userID, roles)
	if err != nil {
		return a, err
	}
	maxKeys, owned := maxStandingKeys, []string(nil)
	if roles == nil {
		maxKeys = maxOperatorsKeys
	}
	if p.newPerson {
		owned, _, err = s.organizationsOf(userID, []string{state.RoleOwner})
		if err != nil {
			return a, err
		}
		a.Members, a.More, err = s.otherMembers(userID, owned)
		if err != nil {
			return a, err
		}
		maxKeys = maxRead
		managed = slices.DeleteFunc(managed, func(id string) bool { return slices.Contains(owned, id) })
	}
	match := func(k *state.APIKey, maker string) bool {
		if slices.Contains(owned, k.OrganizationID) && k.State(p.Set.At) == state.KeyEnabled {
			return true
		}
		// A former member learns nothing about keys whose secrets others have replaced.
		replaced := k.RotatedAt != 0 || k.RotatedBy != ""
		if replaced && slices.Contains(others, k.OrganizationID) {
			return k.RotatedBy == userID
		}
		return maker == userID || k.RotatedBy == userID
	}
	looked := 0
	err = s.searchKeys(slices.Concat(owned, managed, others), match, func(keys []state.APIKey, read int) (bool, error) {
		if looked >= maxRead || len(a.APIKeys) >= maxKeys {
			a.More = true
			return false, nil
		}
		looked += read
		for _, k := range keys {
			if roles != nil && slices.Contains(others, k.OrganizationID) {
				k.Name = ""
			}
			// A key that has ended only with its maker comes back if that revocation is undone.
			cause, err := replica.UndoableCause(s.cfg.State, &k)
			if err != nil {
				return false, err
			}
			if k.RevokedAt == 0 || cause == state.CauseMaker {
				a.APIKeys = append(a.APIKeys, StandingKey{k.ID, k.Name, k.Prefix, k.OrganizationID, web.FormatTime(k.CreatedAt)})
			}
		}
		return true, nil
	})
	return a, err
}

// otherMembers returns the members of organizations, except one user. more is true if it has left out an organization.
func (s *Service) otherMembers(userID string, organizations []string) (list []StandingMember, more bool, err error) {
	list = []StandingMember{}
	for _, id := range organizations {
		if len(list) >= maxStandingMembers {
			return list, true, nil
		}
		members, err := s.cfg.State.MembersOf(id, "", maxStandingMembers)
		if err != nil {
			return list, true, err
		}
		for _, m := range members {
			user, err := s.cfg.State.User(m.UserID)
			if err != nil {
				return list, true, err
			}
			if user != nil && user.ID != userID {
				list = append(list, StandingMember{id, user.ID, user.Username, m.Role, web.FormatTime(m.CreatedAt)})
			}
		}
	}
	return list, false, nil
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
