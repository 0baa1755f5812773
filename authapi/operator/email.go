package operator

import (
	"context"

	"sluice/authapi/account"
	"sluice/authapi/replica"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// SetEmail corrects a user's address. The previous address becomes free, and its codes stop working. The new one is not verified.
func (s *Service) SetEmail(ctx context.Context, by Operator, name, address string) (User, error) {
	r := repair{Service: s, by: by}
	user, email, err := r.userAndAddress(name, address)
	if err != nil {
		return User{}, err
	}
	if user.Email == email {
		return r.operatorUser(user)
	}
	take, err := r.transferEmail(by, user, email)
	if err != nil {
		return User{}, operatorError(err)
	}
	err = r.propose(ctx, state.SetEmail{
		UserID: user.ID, OldEmail: user.Email, NewEmail: email, Take: take,
		Audit: r.audit(account.EventEmailChanged, user.PersonalOrg, replica.KindUser, user.ID),
	})
	if err != nil {
		return User{}, err
	}
	user.Email, user.EmailVerified = email, false
	return r.operatorUser(user)
}

// SetVerifiedEmail is SetEmail for an address that the operator vouches for. It may be the user's present address.
func (s *Service) SetVerifiedEmail(ctx context.Context, by Operator, name, address string) (User, error) {
	r := repair{Service: s, by: by}
	user, email, err := r.userAndAddress(name, address)
	if err == nil {
		err = r.checkAddress(user, name)
	}
	if err != nil {
		return User{}, err
	}
	if user.Email == email && user.EmailVerified {
		return r.operatorUser(user)
	}
	take, err := r.transferEmail(by, user, email)
	if err != nil {
		return User{}, operatorError(err)
	}
	cmd := state.VerifyEmail{UserID: user.ID, OldEmail: user.Email, NewEmail: email}
	if take != nil {
		cmd.TakeFrom, cmd.Taken = take.From, take.Audit
	}
	if user.Email != email {
		cmd.Audit = r.audit(account.EventEmailChanged, user.PersonalOrg, replica.KindUser, user.ID)
	}
	cmd.Audit = replica.InOrder(append(cmd.Audit, r.audit(account.EventEmailVerified, user.PersonalOrg, replica.KindUser, user.ID, "by", "operator")...)...)
	if err := r.propose(ctx, cmd); err != nil {
		return User{}, err
	}
	user.Email, user.EmailVerified, user.MustVerify = email, true, false
	return r.operatorUser(user)
}

// userAndAddress returns the user with this name, and the normal form of an address that the user is to get.
func (r repair) userAndAddress(name, address string) (user *state.User, email string, err error) {
	email, ok := web.NormalEmail(address)
	if !ok {
		return nil, "", web.Invalid("email", "must be an e-mail address")
	}
	if user, err = r.lookUpUser(name); err == nil {
		err = r.cfg.Accounts.CheckNewEmail(user, email)
	}
	return user, email, operatorError(err)
}

// transferEmail is [account.Service.TransferEmail] for an operator. detail is for its events.
func (s *Service) transferEmail(by Operator, user *state.User, email string, detail ...string) (*state.EmailTransfer, error) {
	return s.cfg.Accounts.TransferEmail(user, email, func(name, org, subjectType, subjectID string, more ...string) state.AuditEvent {
		return by.event(s.cfg.Clock(), name, org, subjectType, subjectID, append(more, detail...)...)
	})
}

// catchUpOnLocked lets transferEmail find an account that has just registered at another node.
func (s *Service) catchUpOnLocked() error {
	if !s.cfg.Accounts.ProvisionalEmails() {
		return nil
	}
	return s.cfg.Cluster.CatchUpToWrite()
}
