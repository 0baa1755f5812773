package account_test

import (
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"sluice/authapi"
	"sluice/authapi/apiconfig"
	"sluice/authapi/apitest"
	"sluice/authapi/apitest/authtest"
	"sluice/authapi/credential"
	"sluice/authapi/policy/route"
	"sluice/raftfsm/state"
)

const (
	mePath     = "/api/v1/auth/me"
	emailPath  = mePath + "/email"
	forgotPath = "/api/v1/auth/password/forgot"
)

// mailer is an API with providers and a mail server.
type mailer struct {
	*apitest.OAuth
	inbox *authtest.MailServer
}

func startMailer(t *testing.T, changes ...func(*authapi.Config)) mailer {
	t.Helper()
	inbox := authtest.StartMailServer(t)
	return mailer{apitest.StartOAuth(t, func(c *authapi.Config) {
		c.Mail = apiconfig.Mail{URL: inbox.URL, From: "accounts@example.com", Link: apitest.MailLink}
		for _, change := range changes {
			change(c)
		}
	}), inbox}
}

func requireVerified(c *authapi.Config) { c.Auth.RequireVerifiedEmail = true }

// verifyCode asks for a code for the present address.
func (e mailer) verifyCode(p apitest.Person) string {
	e.T.Helper()
	e.Want(e.Send("POST", emailPath, p.Token, object{}), 202, "")
	return e.inbox.Next(p.Email).Code()
}

// changeCode asks for a code for a new address.
func (e mailer) changeCode(p apitest.Person, address string) string {
	e.T.Helper()
	e.Want(e.Send("POST", emailPath, p.Token, object{"email": address, "password": apitest.GoodPassword}), 202, "")
	return e.inbox.Next(strings.ToLower(address)).Code()
}

func (e mailer) confirm(token, code string) apitest.Answer {
	e.T.Helper()
	return e.Send("PUT", emailPath, token, object{"code": code})
}

// registerVerified registers a user while verified addresses are required, and uses the first mail.
func (e mailer) registerVerified() apitest.Person {
	e.T.Helper()
	p := e.Register()
	e.Want(e.confirm(p.Token, e.inbox.Next(p.Email).Code()), 200, "")
	return p
}

func (e mailer) wantMails(to string, want int) {
	e.T.Helper()
	e.AwaitMail()
	if got := e.inbox.Messages(to); len(got) != want {
		e.T.Errorf("%q got %d mails, want %d: %+v", to, len(got), want, got)
	}
}

func wantAddress(e *apitest.API, token, email string, verified, locked bool) {
	e.T.Helper()
	a := e.Send("GET", mePath, token, nil)
	e.Want(a, 200, "")
	apitest.WantFields(e.T, a.Object(e.T)["user"], object{"email": email, "email_verified": verified, "must_verify_email": locked})
}

func TestEmail_ACodeNeedsASessionOfItsAccount(t *testing.T) {
	t.Parallel()
	e := startMailer(t)
	p, other := e.Register(), e.Register()
	e.wantMails("", 0)
	first, second := e.verifyCode(p), e.verifyCode(p)
	e.Want(e.confirm("", first), 401, "")
	e.Want(e.confirm(other.Token, first), 422, "invalid_input")
	for _, wrong := range []string{"", "0", first[1:], first[:len(first)-1], resetCode(e.API, p)} {
		e.Want(e.confirm(p.Token, wrong), 422, "invalid_input")
	}
	e.Want(useCode(e.API, p.Name, first, nextPassword), 401, "invalid_credentials")
	wantAddress(e.API, p.Token, p.Email, false, false)

	a := e.confirm(e.Login(p)["token"].(string), first+"\n")
	e.Want(a, 200, "")
	apitest.WantFields(t, a.Object(t), object{"id": p.ID, "email": p.Email, "email_verified": true})
	wantAddress(e.API, p.Token, p.Email, true, false)
	e.Want(e.confirm(p.Token, second), 200, "")
	e.Want(e.Send("POST", emailPath, p.Token, nil), 409, "conflict")
	if events := e.Events(p.Token, "?event=user.email_verified"); len(events) != 1 {
		t.Errorf("the events are %v, want one", events)
	}
}

func TestEmail_Change(t *testing.T) {
	t.Parallel()
	e := startMailer(t)
	p, other := e.Register(), e.Register()
	for _, tt := range []struct {
		body   object
		status int
		code   string
	}{
		{object{"email": "new@example.com"}, 422, "invalid_input"},
		{object{"email": "new@example.com", "password": "not the password"}, 401, "invalid_credentials"},
		{object{"email": "new@example.com\r\nBcc: x@example.com", "password": apitest.GoodPassword}, 422, "invalid_input"},
		{object{"password": apitest.GoodPassword}, 422, "invalid_input"},
	} {
		e.Want(e.Send("POST", emailPath, p.Token, tt.body), tt.status, tt.code)
	}
	e.wantMails("", 0)
	e.Want(e.confirm(p.Token, e.changeCode(p, other.Email)), 409, "email_taken")

	thief := p
	thief.Token = e.Login(p)["token"].(string)
	stolen := e.changeCode(thief, "thief@example.com")
	e.Want(e.Send("POST", "/api/v1/auth/logout", thief.Token, nil), 204, "")
	e.Want(e.confirm(p.Token, stolen), 422, "invalid_input")

	code := e.changeCode(p, "New@example.com")
	e.Want(e.confirm(other.Token, code), 422, "invalid_input")
	wantAddress(e.API, p.Token, p.Email, false, false)
	e.wantMails(p.Email, 0)
	e.Want(e.confirm(e.Login(p)["token"].(string), code), 200, "")
	wantAddress(e.API, p.Token, "new@example.com", true, false)
	if notice := e.inbox.Next(p.Email); notice.Link() != "" || strings.Contains(notice.Text, "new@") || strings.Contains(notice.Text, p.Name) {
		t.Errorf("the notice is %q, want no user name, link or new address", notice.Text)
	}
	e.Want(useCode(e.API, p.Email, apitest.GoodPassword, ""), 401, "invalid_credentials")
	e.Want(useCode(e.API, "new@example.com", apitest.GoodPassword, ""), 200, "")
}

func TestEmail_NoChangeWithoutItsNotice(t *testing.T) {
	t.Parallel()
	e := startMailer(t)
	p := e.Register()
	code := e.changeCode(p, "thief@example.com")
	for range 29 {
		e.Want(e.Send("POST", forgotPath, "", object{"username": "nobody"}), 202, "")
	}
	e.AwaitMail()
	e.Want(e.confirm(p.Token, code), 429, "rate_limit_exceeded")
	wantAddress(e.API, p.Token, p.Email, false, false)
}

func TestEmail_ACodeTakesTheAddressFromALockedAccount(t *testing.T) {
	t.Parallel()
	e := startMailer(t, requireVerified)
	owner, stranger := e.registerVerified(), e.Register()
	strangers := e.inbox.Next(stranger.Email).Code()
	e.Want(e.confirm(owner.Token, e.changeCode(owner, stranger.Email)), 200, "")
	wantAddress(e.API, owner.Token, stranger.Email, true, false)
	wantAddress(e.API, stranger.Token, "", false, true)
	e.Want(e.confirm(stranger.Token, strangers), 422, "invalid_input")
	e.Want(e.Send("POST", emailPath, stranger.Token, object{}), 422, "invalid_input")
	e.Want(e.confirm(stranger.Token, e.changeCode(stranger, "own@example.com")), 200, "")
	wantAddress(e.API, stranger.Token, "own@example.com", true, false)
}

func TestEmail_EveryCodeEnds(t *testing.T) {
	t.Parallel()
	setEmail := func(e mailer, p apitest.Person, address string) {
		if _, err := e.Server.Operator.SetEmail(e.T.Context(), apitest.Operator, p.ID, address); err != nil {
			e.T.Fatal(err)
		}
	}
	for name, end := range map[string]func(mailer, apitest.Person){
		"a new password": func(e mailer, p apitest.Person) {
			e.Want(e.Send("POST", "/api/v1/auth/password", p.Token, object{"current_password": apitest.GoodPassword, "new_password": "another password 7"}), 204, "")
		},
		"an address that is changed and changed back": func(e mailer, p apitest.Person) {
			setEmail(e, p, "between@example.com")
			setEmail(e, p, p.Email)
		},
		"a day": func(e mailer, _ apitest.Person) { e.Clock.Advance(24 * time.Hour) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			e := startMailer(t)
			p := e.Register()
			verify, change, mailed, given := e.verifyCode(p), e.changeCode(p, "new@example.com"), e.forgot(p.Email), resetCode(e.API, p)
			end(e, p)
			token := e.Refresh(p.Refresh).Object(t)["token"].(string)
			e.Want(e.confirm(token, verify), 422, "invalid_input")
			e.Want(e.confirm(token, change), 422, "invalid_input")
			e.Want(useCode(e.API, p.Name, mailed, nextPassword), 401, "invalid_credentials")
			e.Want(useCode(e.API, p.Name, given, nextPassword), 401, "invalid_credentials")
		})
	}
}

func TestEmail_CallsNeedMailInForce(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	e.Want(e.Send("POST", emailPath, p.Token, object{}), 404, "mail_not_configured")
	e.Want(e.Send("PUT", emailPath, p.Token, object{"code": "x"}), 404, "mail_not_configured")
	e.Want(e.Send("POST", forgotPath, "", object{"email": p.Email}), 404, "mail_not_configured")
	wantAddress(e, p.Token, p.Email, false, false)
}

func audienceOf(t *testing.T, token string) string {
	t.Helper()
	var claims jwt.RegisteredClaims
	if _, _, err := jwt.NewParser().ParseUnverified(token, &claims); err != nil {
		t.Fatal(err)
	}
	return strings.Join(claims.Audience, " ")
}

// TestLocked_PassesNowhere walks the route table, so it covers every later endpoint too.
func TestLocked_PassesNowhere(t *testing.T) {
	t.Parallel()
	upstream := apitest.RawUpstream(t, "HTTP/1.1 200 OK\r\nContent-Length: 0\r\nConnection: close\r\n\r\n")
	e := startMailer(t, requireVerified, func(c *authapi.Config) {
		c.Routes = []route.Route{{Name: "notes", PathPrefix: "/notes", Upstream: upstream, Rules: []route.RouteRule{{Methods: []string{"*"}}}}}
	})
	seller, p := e.registerVerified(), e.Register()
	team := e.Team(seller)
	e.Join(p, team, state.RoleAdmin)
	checker := apitest.SecretOf(e.CreateKey(seller.Token, team, "tokens:introspect"))
	inTeam := e.LoginFor(p, team).Object(t)
	token, refresh := inTeam["token"].(string), inTeam["refresh_token"].(string)
	wantPasses := func(passes bool, status int, code string) {
		t.Helper()
		e.WantEveryWay("a route", e.EveryWay("GET", "/notes", "Authorization", "Bearer "+token), status, code)
		apitest.WantFields(t, e.VerifyKey(checker, object{"credential": token}), object{"valid": passes})
		for _, sent := range []string{token, refresh} {
			apitest.WantFields(t, e.Introspect(checker, sent).Object(t), object{"active": passes})
		}
	}
	wantPasses(false, 403, "email_unverified")

	open := []string{"GET " + mePath, "DELETE " + mePath, "POST " + emailPath, "PUT " + emailPath, "POST /api/v1/auth/logout", "POST /api/v1/auth/logout-all"}
	parameter := regexp.MustCompile(`{\w+}`)
	for _, r := range apitest.RouteRows(e.Server) {
		if r.Credential && !slices.Contains(open, r.Method+" "+r.Pattern) {
			a := e.Send(r.Method, parameter.ReplaceAllString(r.Pattern, team), token, nil)
			if a.Status != 403 || !strings.Contains(a.Body, "email_unverified") {
				t.Errorf("%s %s: got %d %s, want 403 email_unverified", r.Method, r.Pattern, a.Status, a.Body)
			}
		}
	}

	renewed := e.Refresh(p.Refresh).Object(t)
	for _, locked := range []string{p.Token, token, renewed["token"].(string)} {
		if got := audienceOf(t, locked); got != credential.UnverifiedAudience {
			t.Errorf("a locked account's token is for %q", got)
		}
	}
	wantAddress(e.API, token, p.Email, false, true)
	e.Want(e.confirm(token, e.inbox.Next(p.Email).Code()), 200, "")
	wantPasses(true, 200, "")
	if got := audienceOf(t, e.Refresh(refresh).Object(t)["token"].(string)); got != apitest.PublicURL {
		t.Errorf("after the verification, a new token is for %q", got)
	}
}

// A stranger could register with a colleague's address, wait to be added under its name, and then correct the address.
func TestLocked_JoinsNoOrganization(t *testing.T) {
	t.Parallel()
	for _, invitations := range []bool{false, true} {
		e := startMailer(t, requireVerified, func(c *authapi.Config) { c.Auth.Invitations = &invitations })
		owner, locked := e.Register(), e.Register()
		e.Want(e.confirm(owner.Token, e.verifyCode(owner)), 200, "")
		members := apitest.OrganizationsPath + e.Team(owner) + "/members"
		for _, body := range []object{{"username": locked.Name, "role": "admin"}, {"user_id": locked.ID, "role": "admin"}} {
			e.Want(e.Send("POST", members, owner.Token, body), 404, "not_found")
		}
		e.Want(e.confirm(locked.Token, e.verifyCode(locked)), 200, "")
		e.Want(e.Send("POST", members, owner.Token, object{"username": locked.Name, "role": "admin"}), 201, "")
	}
}

func TestLocked_CanLeave(t *testing.T) {
	t.Parallel()
	e := startMailer(t, requireVerified)
	p := e.Register()
	e.Want(e.Send("POST", "/api/v1/auth/logout", p.Token, nil), 204, "")
	e.Want(e.Send("POST", "/api/v1/auth/logout-all", e.Login(p)["token"].(string), nil), 204, "")
	e.Want(e.Send("DELETE", mePath, e.Login(p)["token"].(string), object{"password": apitest.GoodPassword}), 204, "")
}

func TestLocked_TheAddressComesBeforeASecondFactor(t *testing.T) {
	t.Parallel()
	e := startMailer(t, requireVerified, func(c *authapi.Config) { c.Auth.RequireSecondFactor = true })
	p := e.Register()
	e.Want(e.Send("POST", totpPath, p.Token, object{"password": apitest.GoodPassword}), 403, "email_unverified")
	e.Want(e.confirm(p.Token, e.inbox.Next(p.Email).Code()), 200, "")
	e.Want(e.VerifyBearer(p.Token), 403, "second_factor_required")
	e.Want(e.Send("POST", emailPath, p.Token, object{"email": "new@example.com", "password": apitest.GoodPassword}), 403, "second_factor_required")
	enrol(e.API, p.Token)
	e.Want(e.VerifyBearer(p.Token), 200, "")
}

func TestLocked_OnlyWhoRegisters(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, requireVerified)
	made, err := e.Server.Operator.CreateUser(t.Context(), apitest.Operator, "made", "made@example.com", false)
	if err != nil {
		t.Fatal(err)
	}
	e.SpeaksFor(useCode(e, "made", made.Password, nextPassword), made.OrganizationID)
	e.Import(object{"type": "user", "email": "imported@example.com"})
	imported := useCode(e, "imported", resetCode(e, apitest.Person{Email: "imported@example.com"}), nextPassword).Object(t)["token"].(string)
	wantAddress(e, imported, "imported@example.com", false, false)

	// Without [mail], only an operator's explicit word opens the account.
	p := e.Register()
	token := useCode(e, p.Name, resetCode(e, p), nextPassword).Object(t)["token"].(string)
	if user, err := e.Server.Operator.SetEmail(t.Context(), apitest.Operator, p.ID, "typo@example.com"); err != nil || !user.MustVerifyEmail {
		t.Fatalf("after a correction, the user is %+v (%v), want a locked one", user, err)
	}
	e.Want(e.VerifyBearer(token), 403, "email_unverified")
	if _, err := e.Server.Operator.SetVerifiedEmail(t.Context(), apitest.Operator, p.ID, "Typo@example.com"); err != nil {
		t.Fatal(err)
	}
	e.Want(e.VerifyBearer(token), 200, "")
}

func TestRegister_DerivesAUserName(t *testing.T) {
	t.Parallel()
	e := startMailer(t, requireVerified)
	register := func(email string, headers ...string) apitest.Answer {
		return e.Send("POST", "/api/v1/auth/register", "", object{"email": email, "password": apitest.GoodPassword}, headers...)
	}
	for email, want := range map[string]string{"Vera.K+shop@example.com": `^vera\.k-shop$`, "v@example.com": `^v-\w{6}$`, "李@example.com": `^user-\w{6}$`} {
		a := register(email)
		e.Want(a, 201, "")
		if name := a.Object(t)["user"].(object)["username"].(string); !regexp.MustCompile(want).MatchString(name) {
			t.Errorf("%s got the name %q, want %s", email, name, want)
		}
	}
	e.Want(register("v@example.com"), 409, "email_taken")

	const sameName = "vera.k+shop@example.org"
	first, again := register(sameName, "Idempotency-Key", "k"), register(sameName, "Idempotency-Key", "k")
	if e.Want(first, 201, ""); again.Body != first.Body || !strings.Contains(first.Body, `"username":"vera.k-shop-`) {
		t.Errorf("a taken name gives %s\nand its repetition %s", first.Body, again.Body)
	}
	e.wantMails(sameName, 1)
}

func TestEmail_ASecondClickChangesNothing(t *testing.T) {
	t.Parallel()
	e := startMailer(t)
	p, other := e.Register(), e.Register()
	wantDone := func(code, address string) {
		t.Helper()
		e.Clock.Advance(25 * time.Hour)
		p.Token = e.Login(p)["token"].(string)
		e.Want(e.confirm(e.Login(other)["token"].(string), code), 422, "invalid_input")
		e.Cluster.SetOnPropose(func(cmd state.Command) (bool, error) {
			if cmd.CommandType() == state.TypeVerifyEmail {
				t.Errorf("got the command %+v, want none", cmd)
			}
			return false, nil
		})
		defer e.Cluster.SetOnPropose(nil)
		a := e.confirm(p.Token, code)
		e.Want(a, 200, "")
		apitest.WantFields(t, a.Object(t), object{"id": p.ID, "email": address, "email_verified": true})
		e.Want(e.confirm(p.Token, code[1:]), 422, "invalid_input")
	}
	first := e.verifyCode(p)
	e.Want(useCode(e.API, p.Email, e.forgot(p.Email), apitest.GoodPassword), 200, "")
	wantDone(first, p.Email)
	change := e.changeCode(p, "new@example.com")
	e.Want(e.confirm(p.Token, change), 200, "")
	wantDone(change, "new@example.com")
	e.Want(e.confirm(p.Token, first), 422, "invalid_input")
}
