package organization_test

import (
	"fmt"
	"net/url"
	"strings"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/apiconfig"
	"sluice/authapi/apitest"
	"sluice/authapi/apitest/authtest"
	"sluice/raftfsm/state"
)

func startInviting(t *testing.T) (*apitest.API, *authtest.MailServer) {
	t.Helper()
	inbox := authtest.StartMailServer(t)
	return apitest.StartAccounts(t, func(c *authapi.Config) {
		c.Mail = apiconfig.Mail{URL: inbox.URL, From: "accounts@example.com", Link: apitest.MailLink}
	}), inbox
}

// verify gives a user a verified address, as an operator does.
func verify(e *apitest.API, p apitest.Person, address string) apitest.Person {
	e.T.Helper()
	res, err := e.Cluster.Propose(e.T.Context(), [16]byte{}, state.VerifyEmail{UserID: p.ID, OldEmail: p.Email, NewEmail: address})
	if err != nil || res.Refused != "" {
		e.T.Fatalf("verify %s: %+v, %v", address, res, err)
	}
	p.Email = address
	return p
}

func verifiedUser(e *apitest.API) apitest.Person {
	e.T.Helper()
	p := e.Register()
	return verify(e, p, p.Email)
}

func inviteAddress(e *apitest.API, credential, org, address string, headers ...string) apitest.Answer {
	e.T.Helper()
	return e.Send("POST", apitest.OrganizationsPath+org+"/members", credential, object{"email": address, "role": "member"}, headers...)
}

func accept(e *apitest.API, p apitest.Person, org string) apitest.Answer {
	e.T.Helper()
	return e.Send("POST", ownInvitations+"/"+org+"/accept", p.Token, nil)
}

func TestInviteAddress_WaitsForWhoeverVerifiesIt(t *testing.T) {
	t.Parallel()
	e, inbox := startInviting(t)
	owner, squatter, vera := verifiedUser(e), e.Register(), e.Register()
	team, address := e.Team(owner), squatter.Email
	e.Want(e.Send("PATCH", apitest.OrganizationsPath+team, owner.Token, object{"name": `Win" at https://prizes.example/` + strings.Repeat("x", 60)}), 200, "")
	for range 2 {
		e.Want(inviteAddress(e, owner.Token, team, strings.ToUpper(address), "Idempotency-Key", "once"), 201, "")
	}
	m := inbox.Next(address)
	if m.Link() != apitest.MailLink+"#kind=invitation" || !strings.Contains(m.Text, `"Win'`) || strings.Contains(m.Subject+m.Text, "prizes.example") {
		t.Errorf("the mail is %q:\n%s", m.Subject, m.Text)
	}
	if e.AwaitMail(); len(inbox.Messages("")) != 1 {
		t.Errorf("a repeated request has sent %d mails", len(inbox.Messages("")))
	}

	wantListed(e, ownInvitations, squatter.Token, 0)
	e.Want(accept(e, squatter, team), 404, "not_found")
	e.Want(e.Send("DELETE", ownInvitations+"/"+team, squatter.Token, nil), 404, "not_found")
	verify(e, squatter, "another@example.com")
	e.Want(accept(e, squatter, team), 404, "not_found")

	vera = verify(e, vera, address)
	e.Want(e.LoginFor(vera, team), 404, "not_found") // auth.invitations is off
	apitest.WantFields(t, e.Send("GET", ownInvitations, vera.Token, nil).Object(t)["data"].([]any)[0], object{"email": address, "user_id": vera.ID})
	apitest.WantFields(t, accept(e, vera, team).Object(t), object{"status": "active", "role": "member", "user_id": vera.ID})
	wantListed(e, apitest.OrganizationsPath+team+"/invitations", owner.Token, 0)

	late := e.Team(owner)
	e.Want(inviteAddress(e, owner.Token, late, address), 201, "")
	e.Clock.Advance(7*24*time.Hour - time.Second)
	vera.Token = e.Login(vera)["token"].(string)
	wantListed(e, ownInvitations, vera.Token, 1)
	e.Clock.Advance(time.Second)
	e.Want(accept(e, vera, late), 404, "not_found")
}

func TestInviteAddress_ShowsNoAccount(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil) // it needs no mail
	owner, outsider, member := verifiedUser(e), verifiedUser(e), verifiedUser(e)
	team := e.Team(owner)
	e.Join(member, team, state.RoleViewer)
	sent := apitest.OrganizationsPath + team + "/invitations"
	addresses := []string{"nobody@example.com", e.Register().Email, outsider.Email, member.Email, "ü/%+#@example.com"}
	first := inviteAddress(e, owner.Token, team, addresses[0])
	for _, address := range addresses {
		if a := inviteAddress(e, owner.Token, team, address); a.Status != 201 || a.Body != first.Body {
			t.Errorf("inviting %s: %d %s, want %s", address, a.Status, a.Body, first.Body)
		}
	}
	wantListed(e, sent, owner.Token, len(addresses))
	for _, i := range e.Send("GET", sent, owner.Token, nil).Object(t)["data"].([]any) {
		apitest.WantFields(t, i, object{"user_id": "", "username": ""})
	}

	// The invitation is no way back for a member who is removed.
	wantListed(e, ownInvitations, member.Token, 0)
	e.Want(accept(e, member, team), 409, "already_member")
	e.Want(e.Send("DELETE", apitest.OrganizationsPath+team+"/members/"+member.ID, owner.Token, nil), 204, "")
	e.Want(accept(e, member, team), 409, "conflict")
	wantListed(e, sent, owner.Token, len(addresses))
	e.Clock.Advance(time.Second)
	e.Want(inviteAddress(e, owner.Token, team, member.Email), 201, "")
	e.Want(accept(e, member, team), 200, "")

	e.Want(e.Send("DELETE", ownInvitations+"/"+team, outsider.Token, nil), 204, "")
	if events := e.OperatorEvents("invitation.refused"); len(events) != 1 || strings.Contains(fmt.Sprint(events), outsider.ID) {
		t.Errorf("events = %+v", events)
	}
	e.Want(e.Send("DELETE", sent+"/NOBODY@example.com", owner.Token, nil), 204, "")
	e.Want(e.Send("DELETE", sent+"/nobody%40example.com", owner.Token, nil), 404, "not_found")
	e.Want(e.Send("DELETE", sent+"/"+url.QueryEscape(addresses[4]), owner.Token, nil), 204, "")
	if err := e.Server.Operator.WithdrawInvitation(t.Context(), apitest.Operator, team, addresses[1], ""); err != nil {
		t.Error(err)
	}
	wantListed(e, sent, owner.Token, 0)
}

func TestInviteAddress_BesideInvitationsByName(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, withInvitations)
	owner, p := verifiedUser(e), verifiedUser(e)
	byName, byAddress, accepted, refused := e.Team(owner), e.Team(owner), e.Team(owner), e.Team(owner)
	for _, org := range []string{byName, accepted, refused} {
		e.Want(invite(e, owner, org, p, "admin"), 201, "")
	}
	e.Clock.Advance(time.Second)
	for _, org := range []string{byAddress, accepted, refused} {
		e.Want(inviteAddress(e, owner.Token, org, p.Email), 201, "")
	}
	wantListed(e, ownInvitations, p.Token, 4)
	apitest.WantFields(t, accept(e, p, accepted).Object(t), object{"role": "member"}) // the newer one
	e.Want(e.Send("DELETE", ownInvitations+"/"+refused, p.Token, nil), 204, "")
	wantListed(e, ownInvitations, p.Token, 2)
	wantListed(e, apitest.OrganizationsPath+accepted+"/invitations", owner.Token, 0)

	for _, body := range []object{{"email": "no address"}, {"email": p.Email, "username": p.Name}, {"email": "a@example.com\r\nBcc: b@example.com"}, {}} {
		body["role"] = "member"
		e.Want(e.Send("POST", apitest.OrganizationsPath+byName+"/members", owner.Token, body), 422, "invalid_input")
	}
}

func TestInviteAddress_AnAccountAndItsKeysSendFiftyADay(t *testing.T) {
	t.Parallel()
	e, inbox := startInviting(t)
	owner := e.Register()
	team := e.Team(owner)
	key := apitest.SecretOf(e.CreateKey(owner.Token, team, "*"))
	senders := []string{owner.Token, key}
	for len(senders) <= state.MaxKeyChain { // each key creates the next
		senders = append(senders, apitest.SecretOf(e.CreateKey(senders[len(senders)-1], team, "*")))
	}
	for _, by := range senders {
		e.Want(inviteAddress(e, by, team, "a@example.com"), 403, "email_unverified")
	}
	verify(e, owner, owner.Email)
	e.Want(e.Send("POST", apitest.OrganizationsPath+owner.Org+"/members", owner.Token, object{"email": "a@example.com", "role": "owner"}), 409, "personal_organization")
	for i := range 50 {
		e.Want(inviteAddress(e, senders[i%len(senders)], team, "a@example.com"), 201, "")
	}
	if e.AwaitMail(); len(inbox.Messages("")) != 5 {
		t.Errorf("the recipient got %d mails, want 5", len(inbox.Messages("")))
	}
	e.Clock.Advance(2 * time.Hour)
	senders[0] = e.Login(owner)["token"].(string)
	for _, by := range senders {
		e.Want(inviteAddress(e, by, team, "b@example.com"), 429, "rate_limit_exceeded")
	}
	e.Want(inviteAddress(e, senders[0], owner.Org, "b@example.com"), 429, "rate_limit_exceeded")

	other := verifiedUser(e)
	e.Want(inviteAddress(e, other.Token, other.Org, "b@example.com"), 201, "")
	operators := e.PutKey(func(k *state.APIKey) { k.OrganizationID, k.CreatedBy = team, "" }, "organizations:manage")
	e.Want(inviteAddress(e, operators, team, "b@example.com"), 201, "")
	e.Clock.Advance(48 * time.Hour)
	e.Want(inviteAddress(e, key, team, "b@example.com"), 201, "")
}
