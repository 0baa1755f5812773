package mailing_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/apiconfig"
	"sluice/authapi/apitest"
	"sluice/authapi/base/smtp/smtptest"
	"sluice/authapi/policy"
	"sluice/raftfsm/state"
)

type object = apitest.Object

const emailPath = "/api/v1/auth/me/email"

// site is an API with a mail server, the real limiter, and the owner of a team.
type site struct {
	*apitest.API
	inbox       *smtptest.Server
	owner, team string // a token and an id
	client      int    // the number of the address that calls
}

func startSite(t *testing.T, clientLimit int64, changes ...func(*authapi.Config)) *site {
	s := &site{inbox: smtptest.Start(t, smtptest.Options{})}
	s.API = apitest.StartAccounts(t, func(c *authapi.Config) {
		c.Mail = apiconfig.Mail{URL: s.inbox.URL, From: "accounts@example.com", Link: apitest.MailLink, ClientLimit: clientLimit}
		c.Auth.RequireVerifiedEmail = true
		for _, change := range changes {
			change(c)
		}
		apitest.UseLog(t, c)
	})
	s.owner = s.signUp("owner@example.com")
	s.team = s.Team(apitest.Person{Token: s.owner})
	return s
}

// call sends a request from the client's address, and waits for its mail.
func (s *site) call(status int, method, path, token string, body any, headers ...string) object {
	s.T.Helper()
	a := s.Send(method, path, token, body, append(headers, "X-Forwarded-For", fmt.Sprint("192.0.2.", s.client))...)
	s.Want(a, status, "")
	s.AwaitMail()
	return a.Object(s.T)
}

func (s *site) register(status int, address string, headers ...string) object {
	s.T.Helper()
	return s.call(status, "POST", "/api/v1/auth/register", "", object{"email": address, "password": apitest.GoodPassword}, headers...)
}

// signUp registers and verifies an address, and returns a token.
func (s *site) signUp(address string) string {
	s.T.Helper()
	account := s.register(201, address)
	s.wantSent(account, true)
	s.call(200, "PUT", emailPath, account["token"].(string), object{"code": s.inbox.Next(address).Code()})
	return s.call(200, "POST", "/api/v1/auth/refresh", "", object{"refresh_token": account["refresh_token"]})["token"].(string)
}

func (s *site) invite(by, address string, headers ...string) object {
	s.T.Helper()
	return s.call(201, "POST", apitest.OrganizationsPath+s.team+"/members", by, object{"email": address, "role": "member"}, headers...)
}

func (s *site) forgot(status int, address string) {
	s.T.Helper()
	s.call(status, "POST", "/api/v1/auth/password/forgot", "", object{"email": address})
}

// reset asks for a code, and uses the next unread mail.
func (s *site) reset(address string) {
	s.T.Helper()
	s.forgot(202, address)
	body := object{"email": address, "password": s.inbox.Next(address).Code(), "new_password": "another long pass phrase"}
	s.call(200, "POST", "/api/v1/auth/login", "", body)
}

func (s *site) wantSent(response object, want any) {
	s.T.Helper()
	if got := response["mail_sent"]; got != want {
		s.T.Fatalf("got mail_sent %v, want %v", got, want)
	}
}

func (s *site) wantMails(to string, want int) {
	s.T.Helper()
	if got := len(s.inbox.Messages(to)); got != want {
		s.T.Fatalf("got %d mails to %q, want %d", got, to, want)
	}
}

// All calls come from one address, with a node's default limits. Four colleagues join in a minute.
func TestLimits_AnOfficeJoins(t *testing.T) {
	t.Parallel()
	s := startSite(t, 100, func(c *authapi.Config) { c.Limit = policy.DefaultLimits() })
	var colleagues []string
	for i := range 40 {
		colleagues = append(colleagues, fmt.Sprintf("colleague%d@example.com", i))
		s.wantSent(s.invite(s.owner, colleagues[i]), true)
		s.inbox.Next(colleagues[i])
	}
	for _, address := range colleagues {
		s.Clock.Advance(15 * time.Second)
		s.call(200, "POST", "/api/v1/auth/me/invitations/"+s.team+"/accept", s.signUp(address), nil)
	}
	s.Clock.Advance(15 * time.Second)
	s.reset(colleagues[39])
}

// limitsModel counts mails as docs/operate/mail.md describes it. Its keys name the counters.
type limitsModel struct {
	clients, recipients map[string]int
	delivered           int
	failing             bool // the server refuses every mail
}

const modelClientLimit = 12

// send reports whether the limits admit a mail. A counter that does not apply is "".
func (m *limitsModel) send(client, recipient string) bool {
	if m.clients[client] == modelClientLimit || m.recipients[recipient] == 5 {
		return false
	}
	if client != "" {
		m.clients[client]++
	}
	if recipient != "" && !m.failing {
		m.recipients[recipient]++
		m.delivered++
	}
	return true
}

// In the model, the response of forgot and its cost for the client depend neither on the account nor on the mail's fate.
func TestLimits_AgainstAModel(t *testing.T) {
	t.Parallel()
	statusIf := map[bool]int{true: 202, false: 429}
	for seed := range uint64(4) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			s := startSite(t, modelClientLimit)
			operators := s.PutKey(func(k *state.APIKey) { k.OrganizationID, k.CreatedBy = s.team, "" }, "organizations:manage")
			model := limitsModel{clients: map[string]int{}, recipients: map[string]int{}, delivered: 1}
			tokens := map[string]string{}
			for i := range 150 {
				s.client = 1 + i/40 + random.IntN(2)
				client := fmt.Sprint(s.client)
				mailbox := []string{"mia", "max", "+4917", "+4918"}[random.IntN(4)]
				address := mailbox + []string{"", "+", "+a", "+a+b"}[random.IntN(4)] + "@example.com"
				typed := []string{address, strings.ToUpper(address)}[random.IntN(2)]
				s.inbox.Repair()
				model.failing = random.IntN(3) == 0
				if model.failing {
					at := []smtptest.Step{smtptest.Hello, smtptest.Sender, smtptest.Recipient, smtptest.Data}[random.IntN(4)]
					s.inbox.Refuse(at, 550, [3]int{5, 1, 1}, "no")
				}
				switch step := random.IntN(10); {
				case step < 2:
					s.wantSent(s.invite(s.owner, typed), model.send("invitations of "+client, "invite "+mailbox))
				case step < 3:
					s.wantSent(s.invite(operators, typed), model.send("", "invite "+mailbox))
				case step < 6:
					admitted := model.send(client, "")
					s.forgot(statusIf[admitted], typed)
					if admitted && tokens[address] != "" {
						model.send("", "reset "+address)
					}
				case tokens[address] == "":
					account := s.register(201, typed)
					s.wantSent(account, model.send(client, "verify "+mailbox))
					tokens[address] = account["token"].(string)
				default:
					s.call(statusIf[model.send(client, "verify "+mailbox)], "POST", emailPath, tokens[address], object{})
				}
				s.wantMails("", model.delivered)
			}
		})
	}
}

func TestLimits_TagsWithholdNoReset(t *testing.T) {
	t.Parallel()
	s := startSite(t, 100)
	s.signUp("vera@example.com")
	for i := range 6 {
		tagged := fmt.Sprintf("vera+%d@example.com", i)
		s.wantSent(s.register(201, tagged), i < 4)
		s.wantSent(s.invite(s.owner, tagged), i < 5)
		for range 6 {
			s.forgot(202, tagged)
		}
	}
	s.reset("vera@example.com")
}

func TestLimits_ADroppedMailIsRefundedInTheNextHour(t *testing.T) {
	t.Parallel()
	s := startSite(t, 100)
	now := s.Clock.Now()
	s.Clock.Advance(now.Truncate(time.Hour).Add(59 * time.Minute).Sub(now))
	s.inbox.Refuse(smtptest.Recipient, 450, [3]int{4, 2, 0}, "later")
	for range 5 {
		s.Want(s.Send("POST", "/api/v1/auth/password/forgot", "", object{"email": "owner@example.com"}), 202, "")
	}
	s.Server.Accounts.Wait()
	s.Clock.Advance(2 * time.Minute)
	s.inbox.Refuse(smtptest.Recipient, 550, [3]int{5, 2, 0}, "never")
	s.AwaitMail()
	s.inbox.Repair()
	s.reset("owner@example.com")
}

func TestMailSent_RepeatedAndRefusedRequestsCostNothing(t *testing.T) {
	t.Parallel()
	s := startSite(t, 2)
	s.client = 1
	for i, want := range []bool{true, true, false} {
		address := fmt.Sprintf("user%d@example.com", i)
		for range 3 {
			s.wantSent(s.register(201, address, "Idempotency-Key", address), want)
			s.register(409, address, "Idempotency-Key", "another")
			s.wantSent(s.invite(s.owner, address, "Idempotency-Key", address), want)
		}
	}
	s.wantMails("", 5)
	operators := s.PutKey(func(k *state.APIKey) { k.OrganizationID, k.CreatedBy = s.team, "" }, "organizations:manage")
	s.wantSent(s.invite(operators, "late@example.com"), true)

	var events []state.AuditEvent
	apitest.Eventually(t, "the withheld mails are in the audit log", func() bool {
		events = s.OperatorEvents("mail.withheld")
		return len(events) >= 2
	})
	named := slices.ContainsFunc(events, func(e state.AuditEvent) bool { return e.SubjectID == "user2@example.com" })
	if len(events) != 2 || !named {
		t.Errorf("got %+v, want two events, and one with the invited address", events)
	}
}

func TestMailSent_IsAbsentIfNoMailIsDue(t *testing.T) {
	t.Parallel()
	s := &site{API: apitest.StartAccounts(t, nil)}
	s.team = s.Team(s.Register())
	operators := s.PutKey(func(k *state.APIKey) { k.OrganizationID, k.CreatedBy = s.team, "" }, "organizations:manage")
	for _, response := range []object{s.register(201, "mia@example.com"), s.invite(operators, "mia@example.com")} {
		if got, present := response["mail_sent"]; present {
			t.Errorf("got mail_sent %v, want no such field", got)
		}
	}
}

func TestAddressesThatServersForward(t *testing.T) {
	t.Parallel()
	s := startSite(t, 100)
	for _, address := range []string{"max%other.test@example.com", "other.test!max@example.com"} {
		s.register(422, address)
		s.call(422, "POST", emailPath, s.owner, object{"email": address, "password": apitest.GoodPassword})
		s.wantSent(s.invite(s.owner, address), false)
		s.Import(object{"type": "user", "email": address})
		s.forgot(202, address)
		s.wantMails(address, 0)
	}
}

func TestLimits_ALockedAccountWithholdsNoResetOfItsSuccessor(t *testing.T) {
	t.Parallel()
	const address = "vera@example.com"
	s := startSite(t, 100)
	s.register(201, address)
	s.inbox.Next(address)
	for range 5 {
		s.forgot(202, address)
		s.inbox.Next(address)
	}
	s.Import(object{"type": "user", "email": address})
	s.reset(address)
}

func TestLimits_AClientCannotHideANewPassword(t *testing.T) {
	t.Parallel()
	s := startSite(t, 1)
	s.forgot(429, "nobody@example.com")
	body := object{"current_password": apitest.GoodPassword, "new_password": "nine boats under the moon"}
	s.Want(s.Send("POST", "/api/v1/auth/password", s.owner, body, "X-Forwarded-For", fmt.Sprint("192.0.2.", s.client)), 204, "")
	s.AwaitMail()
	s.wantMails("owner@example.com", 2)
}

func TestLimits_TagsBlockNoCorrection(t *testing.T) {
	t.Parallel()
	s := startSite(t, 100)
	for i := range 5 {
		s.register(201, fmt.Sprintf("vera+%d@example.com", i))
	}
	token := s.register(201, "vera@exmaple.com")["token"].(string)
	s.wantSent(s.call(202, "POST", emailPath, token, object{"email": "vera@example.com", "password": apitest.GoodPassword}), false)
	s.reset("vera@example.com")
}
