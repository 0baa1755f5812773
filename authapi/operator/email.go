package operator

import (
	"context"

	"sluice/authapi/account"
	"sluice/authapi/cluster"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// SetEmail corrects a user's address. The previous address becomes free, and its reset codes stop working.
func (rs *Repairs) SetEmail(ctx context.Context, by Operator, name, address string) (User, error) {
	r := repair{Service: rs.s, by: by}
	email, ok := web.NormalEmail(address)
	if !ok {
		return User{}, web.Invalid("email", "must be an e-mail address")
	}
	user, err := r.lookUpUser(name)
	if err != nil {
		return User{}, operatorError(err)
	}
	if user.Email == email {
		return r.operatorUser(user)
	}
	if err := r.accounts.CheckLegacyEmail(email); err != nil {
		return User{}, operatorError(err)
	}
	err = r.propose(ctx, state.SetEmail{
		UserID: user.ID, OldEmail: user.Email, NewEmail: email,
		Audit: r.audit(account.EventEmailChanged, user.PersonalOrg, cluster.KindUser, user.ID),
	})
	if err != nil {
		return User{}, err
	}
	user.Email = email
	return r.operatorUser(user)
}
