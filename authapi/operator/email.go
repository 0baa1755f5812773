package operator

import (
	"context"

	"sluice/authapi/account"
	"sluice/authapi/cluster"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// SetEmail corrects a user's address. The previous address becomes free, and its reset codes stop working.
func (s *Service) SetEmail(ctx context.Context, by Operator, name, address string) (User, error) {
	email, ok := web.NormalEmail(address)
	if !ok {
		return User{}, web.Invalid("email", "must be an e-mail address")
	}
	user, err := s.lookUpUser(name)
	if err != nil {
		return User{}, operatorError(err)
	}
	if user.Email == email {
		return s.operatorUser(user)
	}
	if err := s.accounts.CheckLegacyEmail(email); err != nil {
		return User{}, operatorError(err)
	}
	ctx, cancel := s.operatorContext(ctx)
	defer cancel()
	if err := s.cluster.NeedLevel(ctx, asOperator, s.state.Level(), state.Level7); err != nil {
		return User{}, operatorError(err)
	}
	_, err = s.cluster.Propose(ctx, state.SetEmail{
		UserID: user.ID, OldEmail: user.Email, NewEmail: email,
		Audit: []state.AuditEvent{by.event(s.clock(), account.EventEmailChanged, user.PersonalOrg, cluster.KindUser, user.ID)},
	})
	if err != nil {
		return User{}, operatorError(err)
	}
	user.Email = email
	return s.operatorUser(user)
}
