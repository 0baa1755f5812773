package organization

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"time"

	"sluice/authapi/account/mailing"
	"sluice/authapi/edge"
	"sluice/authapi/edge/idempotency"
	"sluice/authapi/policy"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// An invitation by address waits for whichever user has verified that address. Sending one reads no account of the recipient, so
// neither the response nor its time shows whether there is one. The mail has no code: the verified address is the proof.

// inviteAddress finishes handleAddMember for a normalized address.
func (s *Service) inviteAddress(c *edge.Call, once *idempotency.Once, org *state.Organization, email, role string) error {
	sender, refund, err := s.admitSender(c)
	if err != nil {
		return err
	}
	mail := s.reserveInvitation(c, sender, org, email, role)
	defer mail.Release()
	res, answer, err := s.invite(c, once, state.Invitation{OrganizationID: org.ID, Email: email, Role: role}, "", mail.Expected())
	if err != nil || res.Replay != nil {
		refund()
	} else {
		answer.MailSent = mail.Send()
	}
	if err != nil {
		return err
	}
	return once.Respond(res, http.StatusCreated, answer)
}

// admitSender checks the account that answers for the caller, and spends one of its invitations for the day. An operator's key has no
// such account, and is exempt.
func (s *Service) admitSender(c *edge.Call) (sender *state.User, refund func(), err error) {
	// Another node may just have verified the address.
	if err := s.cfg.Cluster.CatchUpToWrite(); err != nil {
		return nil, nil, err
	}
	sender, err = s.accountBehind(c)
	switch {
	case err != nil:
		return nil, nil, err
	case sender == nil:
		return nil, func() {}, nil
	case !sender.EmailVerified && c.Principal.KeyID != "":
		return nil, nil, web.NewProblem(http.StatusForbidden, "email_unverified", "the user who created this key has no verified e-mail address, so the key cannot invite by address")
	case !sender.EmailVerified:
		return nil, nil, web.NewProblem(http.StatusForbidden, "email_unverified", "verify your own e-mail address before you invite by address")
	}
	attempt := policy.InvitationAttempt(s.cfg.Limits, sender.ID)
	return sender, attempt.Refund, c.GuardInvitation(attempt, sender)
}

// accountBehind returns the signed-in user, or the user from whom the caller's key descends. It returns nil for an operator's key.
func (s *Service) accountBehind(c *edge.Call) (*state.User, error) {
	id := c.Principal.UserID
	if c.Principal.KeyID != "" {
		var err error
		if id, err = s.userBehindKey(c.Principal.KeyID); err != nil || id == "" {
			return nil, err
		}
	}
	user, err := s.cfg.State.User(id)
	if err == nil && user == nil {
		return nil, web.NoCredential()
	}
	return user, err
}

// userBehindKey returns the id of the user from whom a key descends, or "" for an operator's key.
func (s *Service) userBehindKey(keyID string) (string, error) {
	key, failed := s.cfg.State.Key(keyID)
	if key == nil {
		return "", cmp.Or[error](failed, web.NoCredential())
	}
	lineage := state.LineageOf(key.CreatedBy, func(id string) *state.User {
		user, err := s.cfg.State.User(id)
		failed = errors.Join(failed, err)
		return user
	}, func(id string) *state.APIKey {
		maker, err := s.cfg.State.Key(id)
		failed = errors.Join(failed, err)
		return maker
	})
	return lineage.UserID, failed
}

const invitationText = `You are invited to join %s at %s, with the role %s.
%s

%s
Begin at this link:

%s

The invitation expires on %s.
It ends earlier if it is withdrawn, if the sender's password or key changes,
or if the sender may no longer invite.

Anyone can give an organization any name. If you did not expect this
invitation, ignore it. Nothing happens unless you accept.
`

// invitationLetter returns the mail for the caller's invitation.
func (s *Service) invitationLetter(c *edge.Call, org *state.Organization, role string) (subject, text string) {
	from := "The invitation was sent automatically, so it names no sender."
	sender, _ := s.cfg.State.User(c.Principal.UserID) // a mail without its sender is better than no mail
	address := senderEmail(sender)
	if address != "" {
		from = "The sender's verified address is <" + address + ">."
	}
	how := "To accept, sign in or sign up with the address that received this mail."
	if s.cfg.MayRegister() != nil {
		how = "To accept, sign in with the address that received this mail. You cannot\n" +
			"sign up here. If you have no account, first ask the site's operators for one."
	}
	post, until := s.cfg.Mail, time.UnixMilli(invitationEnd(c)).UTC().Format("2 January 2006, 15:04 UTC")
	return "You are invited at " + post.Site(),
		fmt.Sprintf(invitationText, s.nameInMail(org), post.Site(), role, from, how, post.Link(mailing.Invitation, ""), until)
}

// nameInMail describes an organization. A personal one has its owner's username until it is renamed, and mails name no username.
func (s *Service) nameInMail(org *state.Organization) string {
	namesake, _ := s.cfg.State.UserByName(org.Name) // after a failure, the name does no harm
	if namesake != nil && namesake.PersonalOrg == org.ID {
		return "a personal organization"
	}
	return "the organization " + mailing.Quote(org.Name)
}

// reserveInvitation returns the mail to the recipient, or nil if mail is not in force. sender is nil for an operator's key.
// The invitation stands even if a limit withholds the mail. Otherwise a stranger could use up a recipient's limit, and so keep
// everybody from inviting that person.
func (s *Service) reserveInvitation(c *edge.Call, sender *state.User, org *state.Organization, email, role string) *mailing.Reserved {
	post := s.cfg.Mail
	if !post.Configured() {
		return nil
	}
	begin := post.New
	if sender == nil {
		begin = post.NewExempt
	}
	m := begin(c, mailing.Invitation, mailing.Recipient{Address: email, OrganizationID: org.ID})
	return m.Reserve(s.invitationLetter(c, org, role))
}
