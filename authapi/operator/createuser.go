package operator

import (
	"context"

	"sluice/authapi/account"
	"sluice/authapi/password"
	"sluice/authapi/replica"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// CreatedUser is the account that CreateUser made.
type CreatedUser struct {
	UserID         string `json:"user_id"`
	Username       string `json:"username"`
	Email          string `json:"email"`
	EmailVerified  bool   `json:"email_verified"`
	OrganizationID string `json:"organization_id"`      // the personal one
	Password       string `json:"password"`             // a one-time password, shown here only; "" if passwords are turned off
	ExpiresAt      string `json:"expires_at,omitempty"` // of the password
}

// CreateUser creates an account, even if registration is closed. The first identity with its address can claim it. Unless
// passwords are off, it also gets a one-time password, so the operator never knows the password that the user keeps.
// With verified, the operator vouches for the address.
func (s *Service) CreateUser(ctx context.Context, by Operator, username, email string, verified bool) (CreatedUser, error) {
	username, email, wrong := account.CheckNames(username, email)
	if err := web.InvalidFields(wrong); err != nil {
		return CreatedUser{}, err
	}
	if err := s.cfg.Accounts.CheckLegacyEmail(email); err != nil {
		return CreatedUser{}, operatorError(err)
	}
	now := s.cfg.Clock()
	at, org := now.UnixMilli(), web.NewID(web.IDOrganization, now)
	user := state.User{ID: web.NewID(web.IDUser, now), Username: username, Email: email, EmailVerified: verified, CreatedAt: at, PersonalOrg: org}
	made := CreatedUser{UserID: user.ID, Username: username, Email: email, EmailVerified: verified, OrganizationID: org}
	if !s.cfg.Auth.NoPasswords {
		secret, hash, err := s.newOneTime(ctx)
		if err != nil {
			return CreatedUser{}, operatorError(err)
		}
		until := now.Add(password.OneTimeLife).UnixMilli()
		user.PasswordHash = password.OneTimeHash(hash, until)
		made.Password, made.ExpiresAt = secret, web.FormatTime(until)
	}
	user.Unclaimed = state.UnclaimedCreated
	if err := s.catchUpOnLocked(); err != nil {
		return CreatedUser{}, operatorError(err)
	}
	take, err := s.transferEmail(by, &user, email)
	if err != nil {
		return CreatedUser{}, operatorError(err)
	}
	_, err = s.commit(ctx, state.RegisterUser{
		User:         user,
		Take:         take,
		Organization: state.Organization{ID: org, Name: username, Personal: true, CreatedAt: at, CreatedBy: user.ID},
		Audit: replica.InOrder(
			by.event(now, "user.registered", org, replica.KindUser, user.ID),
			by.event(now, "organization.created", org, replica.KindOrganization, org),
		),
	})
	if err != nil {
		return CreatedUser{}, operatorError(err)
	}
	return made, nil
}
