package operator

import (
	"context"
	"strconv"

	"sluice/authapi/account"
	"sluice/authapi/replica"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// This file disables and enables users. A stolen account must take all its keys with it, but a colleague who leaves must not stop the
// customers' keys. [state.User.KeepSellerKeys] tells the two apart.

// SetUserDisabled disables or enables a user. Disabling ends the user's sessions and suspends the user's keys. note goes into
// the audit log and may be "". It returns a 409 for disabling a user whose keys in sellers are kept: see [Service.DisableUser].
func (s *Service) SetUserDisabled(ctx context.Context, by Operator, name string, disabled bool, note string) (User, error) {
	return repair{s, by, note}.setUserDisabled(ctx, name, disabled, nil)
}

// DisableUser disables a user. If keepSellerKeys is true, the user's keys in sellers keep working, with their descendants. nil means
// false, except that it never changes the choice for a user who is already disabled.
func (s *Service) DisableUser(ctx context.Context, by Operator, name string, keepSellerKeys *bool, note string) (User, error) {
	return repair{s, by, note}.setUserDisabled(ctx, name, true, keepSellerKeys)
}

// FindUserWithKeys is [Service.FindUser] with [User.SellerKeys].
func (s *Service) FindUserWithKeys(name string) (User, error) {
	user, err := s.FindUser(name)
	if err == nil {
		user.SellerKeys = s.cfg.Accounts.SellerKeysOf(user.ID, s.cfg.Clock())
	}
	return user, err
}

func (r repair) setUserDisabled(ctx context.Context, name string, disabled bool, keepSellerKeys *bool) (User, error) {
	if err := checkNote(r.note); err != nil {
		return User{}, err
	}
	user, err := r.lookUpUser(name)
	if err != nil {
		return User{}, operatorError(err)
	}
	if disabled && user.KeepSellerKeys && keepSellerKeys == nil {
		return User{}, web.Conflict("the user is already disabled, and the user's keys in sellers keep working; " +
			"to stop them, send keep_seller_keys: false, or repeat `sluice user disable` with --yes")
	}
	cmd := state.SetUserDisabled{UserID: user.ID, Disabled: disabled, At: r.now(), Reason: account.EndDisabled, KeepSellerKeys: keepSellerKeys != nil && *keepSellerKeys}
	event, detail := "user.enabled", []string(nil)
	var stopped *account.StoppedKeys
	if disabled {
		event, stopped = "user.disabled", r.cfg.Accounts.KeysStoppedWith(user.ID, cmd.KeepSellerKeys, r.cfg.Clock())
	}
	if keepSellerKeys != nil {
		detail = []string{"keep_seller_keys", strconv.FormatBool(*keepSellerKeys)}
	}
	cmd.Audit = r.audit(event, user.PersonalOrg, replica.KindUser, user.ID, detail...)
	if _, err := r.commit(ctx, cmd); err != nil {
		return User{}, operatorError(err)
	}
	if user, err = r.cfg.State.User(user.ID); err != nil {
		return User{}, err
	}
	changed, err := r.operatorUser(user)
	if disabled {
		changed.AffectedKeys, changed.SeenKeys = stopped, r.cfg.Accounts.KeysSeenBy(user, r.cfg.Clock())
	}
	return changed, err
}
