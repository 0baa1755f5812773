package account

import (
	"net/http"
	"time"

	"sluice/authapi/account/mailing"
	"sluice/authapi/edge"
	"sluice/authapi/password"
	"sluice/authapi/replica"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// handleForgot mails a reset code. Whatever depends on the account happens after the response: the recipient's limit, the log
// and the mail. So neither the response nor its time shows whether the account exists.
func (s *Service) handleForgot(c *edge.Call) error {
	if err := s.cfg.Mail.Ready(); err != nil {
		return err
	}
	if err := s.MayUsePasswords(); err != nil {
		return err
	}
	var req accountName
	if err := c.Decode(&req); err != nil {
		return err
	}
	name, missing := req.name()
	if err := web.InvalidFields(missing); err != nil {
		return err
	}
	if err := s.cfg.Cluster.CatchUpToWrite(); err != nil {
		return err
	}
	if err := s.cfg.Mail.AdmitClient(c); err != nil {
		return err
	}
	user, err := s.signInUser(name)
	if err != nil {
		return err
	}
	r := resetRequest{
		user: user, at: c.Now, event: c.Event(EventResetCodeIssued, "", replica.KindUser, ""),
		toUser: s.cfg.Mail.NewExempt(c, mailing.Reset, mailing.ToUser(user)),
	}
	s.background.RLock()
	go func() {
		defer s.background.RUnlock()
		if err := s.mailResetCode(r); err != nil {
			s.cfg.Logger.Warn("a reset code was not mailed", "user", user.ID, "error", err, "request_id", r.event.RequestID)
		}
	}()
	return c.WriteJSON(http.StatusAccepted, struct{}{}) // clients parse every response but a 204
}

// Wait returns when the work that has followed earlier responses is done. Each piece takes at most Config.HandlerTimeout.
func (s *Service) Wait() {
	s.background.Lock()
	defer s.background.Unlock()
}

// resetRequest is a request for a reset code that has been answered.
type resetRequest struct {
	user   *state.User // nil if no account may sign in under the name
	at     time.Time
	event  state.AuditEvent
	toUser *mailing.Mail
}

// mailResetCode returns no error if there is no user, or if a limit withholds the mail.
func (s *Service) mailResetCode(r resetRequest) error {
	allowed, err := s.mayResetByMail(r.user, r.at, r.toUser)
	if !allowed || r.toUser.Admit() != nil {
		return err
	}
	code, issued := newResetCode(r.user, byMail, r.at.Add(mailing.CodeLife))
	r.event.OrganizationID, r.event.SubjectID = r.user.PersonalOrg, r.user.ID
	if err := s.storeMailedCode(r.user, code, state.UseOnce{Once: issued, Audit: []state.AuditEvent{r.event}}); err != nil {
		r.toUser.Cancel() // the recipient's limit must count only valid codes
		return err
	}
	r.toUser.Send(s.resetLetter(code))
	return nil
}

// mayResetByMail reports whether a user, who may be nil, gets reset codes. A user who signs in only through a provider gets none,
// because a password would be a way around that provider's checks. A locked account does, because its identity may be a stranger's.
func (s *Service) mayResetByMail(user *state.User, now time.Time, m *mailing.Mail) (bool, error) {
	if user == nil || user.Email == "" {
		return false, nil
	}
	unverifiedAdmin, err := s.isUnverifiedSellerAdmin(user)
	if err != nil {
		return false, err
	}
	if unverifiedAdmin {
		m.Withhold("unverified_seller_admin")
		return false, nil
	}
	hash, _ := password.Of(user, now)
	if hash != "" || s.HasProvisionalEmail(user) {
		return true, nil
	}
	identities, err := s.cfg.State.IdentitiesOf(user.ID)
	return err == nil && len(identities) == 0, err
}

// isUnverifiedSellerAdmin reports whether a user is an owner or admin of a seller, and has not verified the address. The address may
// be mistyped, and a reset would then give the seller's customers to whoever reads that mailbox.
func (s *Service) isUnverifiedSellerAdmin(user *state.User) (bool, error) {
	if user.EmailVerified {
		return false, nil
	}
	managed, _, err := s.organizationsOf(user.ID, []string{state.RoleOwner, state.RoleAdmin})
	for _, id := range managed {
		org, err := s.cfg.State.Organization(id)
		if err != nil {
			return false, err
		}
		if org != nil && org.Seller {
			return true, nil
		}
	}
	return false, err
}
