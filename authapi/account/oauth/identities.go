package oauth

import (
	"context"
	"net/http"
	"strings"

	"sluice/authapi/account"
	"sluice/authapi/edge"
	"sluice/authapi/password"
	"sluice/authapi/replica"
	"sluice/authapi/web"
	"sluice/raftfsm/base/textfile"
	"sluice/raftfsm/state"
)

func (s *Service) handleListIdentities(c *edge.Call) error {
	limit, after, err := c.PageArgs()
	if err != nil {
		return err
	}
	s.cfg.Cluster.CatchUpToRead()
	identities, err := s.cfg.State.IdentitiesOf(c.Principal.UserID)
	if err != nil {
		return err
	}
	list, next := []account.IdentityBody{}, ""
	for i := range identities {
		if identities[i].Provider <= after {
			continue
		}
		if len(list) == limit {
			next = list[limit-1].Provider
			break
		}
		list = append(list, account.NewIdentityBody(&identities[i]))
	}
	return c.WritePage(list, next)
}

// finishLink links the identity to the user who began the link. The state machine refuses if that session has ended meanwhile.
func (s *Service) finishLink(ctx context.Context, c *edge.Call, p *provider, st *signIn, who *person) error {
	user, err := s.cfg.State.User(st.UserID)
	if err != nil {
		return err
	}
	if user == nil {
		return account.SessionEnded()
	}
	// The address only helps people to tell their accounts apart, so the link succeeds without it.
	a, err := who.address(ctx, user.Email)
	email := a.email
	if err != nil || a.assurance == unverified || len(email) > 254 || strings.ContainsFunc(email, textfile.Unseen) {
		email = ""
	}
	if normal, ok := web.NormalEmail(email); ok {
		email = normal // as the account's own address is
	}
	identity := s.newIdentity(c, p, who, user.ID, email)
	if st.SessionID != "" && st.Challenge != "" {
		return s.returnLinkCode(c, st, identity, a.isProven())
	}
	if err := s.link(ctx, c, user, st.linking, identity, a.isProven()); err != nil {
		return err
	}
	if st.Return != "" {
		returnTo(c, st, "linked", p.Name)
		return nil
	}
	if st.OneTime != "" && c.WantsHTML() {
		c.WriteHTML(http.StatusOK, "Your account is linked", "Open the application, and sign in with "+p.Name+". Your user name is "+user.Username+".")
		return nil
	}
	return c.WriteJSON(http.StatusOK, account.NewIdentityBody(&identity))
}

// link gives the user the identity, with the proof that the link began with. proven is [address.isProven] of its address.
func (s *Service) link(ctx context.Context, c *edge.Call, user *state.User, proof linking, identity state.Identity, proven bool) (err error) {
	if proof.OneTime != "" {
		err = s.spendLink(ctx, c, user, proof.OneTime, identity)
	} else {
		_, err = s.cfg.Cluster.Propose(ctx, state.LinkIdentity{Identity: identity, SessionID: proof.SessionID, At: c.Now.UnixMilli(), Audit: linked(c, user, identity)})
	}
	if replica.RefusedWith(err, state.CodeConflict) {
		return web.NewProblem(http.StatusConflict, state.CodeConflict, "the account already has an identity from this provider; unlink that identity first")
	}
	if err == nil {
		s.verifyEmail(ctx, c, user.ID, identity.Provider, reportedEmail{identity.Email, proven})
	}
	return err
}

// linked returns the audit event of a new identity. more holds further pairs of name and value.
func linked(c *edge.Call, user *state.User, i state.Identity, more ...string) []state.AuditEvent {
	detail := append([]string{"provider", i.Provider, "subject", i.Subject}, more...)
	return []state.AuditEvent{replica.ByUser(user.ID, c.Event(account.EventIdentityLinked, user.PersonalOrg, replica.KindUser, user.ID, detail...))}
}

type unlinkRequest struct {
	Password string `json:"password"`
}

// handleUnlink takes an identity away. It works for providers that are not configured any more. It needs what linking
// needs: otherwise whoever has a token could lock the owner out.
func (s *Service) handleUnlink(c *edge.Call) error {
	name := c.Param(0)
	if !providerName.MatchString(name) {
		return web.NotFound()
	}
	var req unlinkRequest
	if err := c.DecodeOptional(&req); err != nil {
		return err
	}
	user, err := s.cfg.Accounts.OwnAccount(c)
	if err != nil {
		return err
	}
	identities, err := s.cfg.State.IdentitiesOf(user.ID)
	if err != nil {
		return err
	}
	// The user must keep a way to sign in. The state machine cannot see that three things do not count: an identity of an
	// unconfigured provider, an identity of a different issuer, and a password that is one-time or turned off.
	hash, once := password.Of(user, c.Now)
	subject, usable := "", hash != "" && !once && !s.cfg.Auth.NoPasswords
	for _, i := range identities {
		if i.Provider == name {
			subject = i.Subject
		} else if p := s.clients.Load().providers[i.Provider]; p != nil && p.vouchesFor(&i) {
			usable = true
		}
	}
	if subject == "" {
		return &state.Refusal{Code: state.CodeNotFound}
	}
	if err := s.cfg.Accounts.Reauthenticate(c, user, req.Password); err != nil {
		return err
	}
	if !usable {
		return &state.Refusal{Code: state.CodeLastSignIn}
	}
	_, err = c.Propose(state.UnlinkIdentity{
		UserID: user.ID, Provider: name, At: c.Now.UnixMilli(),
		Audit: []state.AuditEvent{c.Event(account.EventIdentityUnlinked, user.PersonalOrg, replica.KindUser, user.ID, "provider", name, "subject", subject)},
	})
	if err != nil {
		return err
	}
	return c.NoContent()
}
