package operator

import (
	"context"

	"sluice/authapi/account"
	"sluice/authapi/account/password"
	"sluice/authapi/cluster"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// CreatedUser is the account that CreateUser made.
type CreatedUser struct {
	UserID         string `json:"user_id"`
	Username       string `json:"username"`
	Email          string `json:"email"`
	OrganizationID string `json:"organization_id"` // the personal one
	Password       string `json:"password"`        // a one-time password, shown here only
	ExpiresAt      string `json:"expires_at"`      // of the password
}

// CreateUser creates an account, even if registration is closed. The account gets a one-time password, so the operator never
// knows the password that the user keeps.
func (s *Service) CreateUser(ctx context.Context, by Operator, username, email string) (CreatedUser, error) {
	if s.cfg.Auth.NoPasswords {
		return CreatedUser{}, errNoPasswords()
	}
	username, email, wrong := account.CheckNames(username, email)
	if err := web.InvalidFields(wrong); err != nil {
		return CreatedUser{}, err
	}
	if err := s.accounts.CheckLegacyEmail(email); err != nil {
		return CreatedUser{}, operatorError(err)
	}
	secret, hash, err := s.newOneTime(ctx)
	if err != nil {
		return CreatedUser{}, operatorError(err)
	}
	ctx, cancel := s.operatorContext(ctx)
	defer cancel()
	now := s.clock()
	at, until := now.UnixMilli(), now.Add(password.OneTimeLife).UnixMilli()
	user, org := web.NewID(web.IDUser, now), web.NewID(web.IDOrganization, now)
	_, err = s.cluster.Propose(ctx, state.RegisterUser{
		User:         state.User{ID: user, Username: username, Email: email, PasswordHash: password.OneTimeHash(hash, until), CreatedAt: at, PersonalOrg: org},
		Organization: state.Organization{ID: org, Name: username, Personal: true, CreatedAt: at, CreatedBy: user},
		Audit: cluster.InOrder(
			by.event(now, "user.registered", org, cluster.KindUser, user),
			by.event(now, "organization.created", org, cluster.KindOrganization, org),
		),
	})
	if err != nil {
		return CreatedUser{}, operatorError(err)
	}
	return CreatedUser{UserID: user, Username: username, Email: email, OrganizationID: org, Password: secret, ExpiresAt: web.FormatTime(until)}, nil
}
