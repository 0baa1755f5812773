package operator

import (
	"context"
	"net/http"

	"sluice/authapi/account"
	"sluice/authapi/replica"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// ResetCode is the result of IssueResetCode.
type ResetCode struct {
	UserID    string `json:"user_id"`
	Username  string `json:"username"`
	Email     string `json:"email"` // the only address to which the code may be sent
	Code      string `json:"code"`  // shown here only
	ExpiresAt string `json:"expires_at"`
}

// IssueResetCode returns a code for one sign-in with a new password. The account does not change until that sign-in, so a
// stranger who asks for a code locks no one out.
func (s *Service) IssueResetCode(ctx context.Context, by Operator, name string) (ResetCode, error) {
	user, err := s.lookUpUser(name)
	switch {
	case err != nil:
		return ResetCode{}, operatorError(err)
	case s.cfg.Auth.NoPasswords:
		return ResetCode{}, errNoPasswords()
	case user.DeletedAt != 0:
		return ResetCode{}, web.NoSuchUser()
	case user.DisabledAt != 0:
		return ResetCode{}, web.NewProblem(http.StatusConflict, "conflict", "the user is disabled; enable it first")
	case user.Email == "":
		return ResetCode{}, web.NewProblem(http.StatusConflict, "conflict", "the account has no e-mail address; set a one-time password instead")
	}
	now := s.cfg.Clock()
	code, issued := account.NewResetCode(user, now)
	event := by.event(now, account.EventResetCodeIssued, user.PersonalOrg, replica.KindUser, user.ID)
	if _, err := s.commit(ctx, state.UseOnce{Once: issued, Audit: []state.AuditEvent{event}}); err != nil {
		return ResetCode{}, operatorError(err)
	}
	return ResetCode{UserID: user.ID, Username: user.Username, Email: user.Email, Code: code, ExpiresAt: web.FormatTime(issued.ExpiresAt)}, nil
}
