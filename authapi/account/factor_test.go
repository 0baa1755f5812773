package account_test

import (
	"encoding/base32"
	"fmt"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/pquerna/otp/totp"

	"sluice/authapi"
	"sluice/authapi/account"
	"sluice/authapi/apitest"
	"sluice/authapi/apitest/authtest"
	"sluice/authapi/credential"
	"sluice/authapi/operator"
	"sluice/raftfsm/state"
)

const totpPath = "/api/v1/auth/me/totp"

// device is a user's authenticator app.
type device struct {
	e        *apitest.API
	seed     string
	recovery []any
}

// code returns the code that the app shows this many steps from now.
func (d device) code(steps time.Duration) string {
	d.e.T.Helper()
	code, err := totp.GenerateCode(d.seed, d.e.Clock.Now().Add(steps*30*time.Second))
	if err != nil {
		d.e.T.Fatal(err)
	}
	return code
}

func beginEnrolment(e *apitest.API, token string) (d device, confirmation object) {
	e.T.Helper()
	a := e.Send("POST", totpPath, token, object{"password": apitest.GoodPassword})
	e.Want(a, 200, "")
	d = device{e: e, seed: a.Object(e.T)["secret"].(string)}
	return d, object{"ticket": a.Object(e.T)["ticket"], "code": d.code(0)}
}

func enrol(e *apitest.API, token string) device {
	e.T.Helper()
	d, confirmation := beginEnrolment(e, token)
	a := e.Send("PUT", totpPath, token, confirmation)
	e.Want(a, 200, "")
	d.recovery = a.Object(e.T)["recovery_codes"].([]any)
	return d
}

func loginWith(e *apitest.API, p apitest.Person, code any, headers ...string) apitest.Answer {
	e.T.Helper()
	return e.Send("POST", "/api/v1/auth/login", "", object{"username": p.Name, "password": apitest.GoodPassword, "code": code}, headers...)
}

func TestFactor_Enrolment(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	e.Want(e.Send("POST", totpPath, p.Token, object{"password": "wrong"}), 401, "invalid_credentials")
	d, confirmation := beginEnrolment(e, p.Token)
	other := e.Login(p)["token"].(string)
	e.Want(loginWith(e, p, d.code(0)), 422, "invalid_input")
	e.Want(e.Send("PUT", totpPath, other, confirmation), 422, "invalid_input")
	confirmation["code"] = d.code(20)
	e.Want(e.Send("PUT", totpPath, p.Token, confirmation), 422, "invalid_input")
	e.Clock.Advance(10 * time.Minute) // now the code is right, but the ticket has expired
	e.Want(e.Send("PUT", totpPath, p.Token, confirmation), 422, "invalid_input")

	d = enrol(e, p.Token)
	e.Want(e.VerifyBearer(other), 401, "invalid_credential")
	e.Want(e.Send("POST", totpPath, p.Token, object{"password": apitest.GoodPassword}), 409, "conflict")
	remove := func(password, code string) apitest.Answer {
		return e.Send("DELETE", totpPath, p.Token, object{"password": password, "code": code})
	}
	e.Want(remove("wrong", d.code(1)), 401, "invalid_credentials")
	e.Want(remove(apitest.GoodPassword, ""), 403, "code_required")
	e.Want(remove(apitest.GoodPassword, d.code(0)), 401, "wrong_code")
	e.Want(remove(apitest.GoodPassword, d.code(1)), 204, "")
	e.Want(remove(apitest.GoodPassword, d.code(1)), 404, "not_found")
	e.Login(p)
	enrol(e, p.Token)
	e.Want(loginWith(e, p, d.recovery[0]), 401, "wrong_code")
}

func TestFactor_ConflictingChanges(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	_, outdated := beginEnrolment(e, p.Token)
	d := enrol(e, p.Token)
	e.Want(e.Send("PUT", totpPath, p.Token, outdated), 409, "conflict")

	e.Cluster.BeforeNext(state.TypeSetSecondFactor, func() { // another request has replaced the factor
		user, _ := e.Cluster.User(p.ID)
		user.FactorAt++
		e.Cluster.PutUser(*user)
	})
	e.Want(e.Send("DELETE", totpPath, p.Token, object{"password": apitest.GoodPassword, "code": d.code(1)}), 409, "conflict")
}

func TestFactor_CodesWorkOnce(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	d := enrol(e, p.Token)
	e.Want(loginWith(e, p, " "), 403, "code_required")
	e.Clock.Advance(5 * time.Minute)
	e.Want(loginWith(e, p, d.code(-2)), 401, "wrong_code")
	e.Want(loginWith(e, p, d.code(2)), 401, "wrong_code")
	for _, code := range []any{d.code(-1), d.code(0), d.code(1)[:3] + " " + d.code(1)[3:], d.recovery[0], strings.ToUpper(d.recovery[9].(string))} {
		e.Want(loginWith(e, p, code), 200, "")
		e.Want(loginWith(e, p, code), 401, "wrong_code")
	}
	apitest.WantFields(t, e.Send("GET", "/api/v1/auth/me", p.Token, nil).Object(t)["second_factor"], object{"recovery_codes_left": 8.0})
}

// The values are those of RFC 6238, appendix B. A code is their last six digits.
func TestFactor_RFC6238(t *testing.T) {
	t.Parallel()
	for at, value := range map[int64]string{
		59: "94287082", 1111111109: "07081804", 1111111111: "14050471", 1234567890: "89005924", 2000000000: "69279037", 20000000000: "65353130",
	} {
		var sealer credential.Sealer
		e := apitest.StartAccounts(t, func(c *authapi.Config) {
			sealer, c.Clock = c.Sealer, func() time.Time { return time.Unix(at, 0) }
		})
		a := e.Send("POST", "/api/v1/auth/register", "", object{"username": "ada", "email": "ada@example.com", "password": apitest.GoodPassword})
		e.Want(a, 201, "")
		user, _ := e.Cluster.UserByName("ada")
		sealed, _ := sealer.Seal(state.SeedPurpose(user.ID), base32.StdEncoding.AppendEncode(nil, []byte("12345678901234567890")))
		user.FactorAt = 1
		user.SetSealedSeed(sealed)
		e.Cluster.PutUser(*user)
		e.Want(loginWith(e, apitest.Person{Name: "ada"}, value[2:]), 200, "")
	}
}

func TestFactor_GuessesCountByUser(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	d := enrol(e, p.Token)
	for i := range 10 {
		from := fmt.Sprint("192.0.2.", i)
		stranger := object{"username": p.Name, "password": "wrong", "code": "1"}
		e.Want(e.Send("POST", "/api/v1/auth/login", "", stranger, "X-Forwarded-For", from), 401, "invalid_credentials")
		e.Want(loginWith(e, p, "1", "X-Forwarded-For", from), 401, "wrong_code")
	}
	e.Want(loginWith(e, p, d.code(1)), 429, "rate_limit_exceeded")
	e.Want(loginWith(e, p, d.recovery[0]), 200, "")
	e.Clock.Advance(2 * time.Hour)
	e.Want(loginWith(e, p, d.code(0)), 200, "")
}

// guess sends wrong codes with the right password, as fast as the hourly limit allows.
func guess(e *apitest.API, p apitest.Person, codes int) {
	e.T.Helper()
	for i := range codes {
		if i%10 == 0 {
			e.Clock.Advance(2 * time.Hour)
		}
		e.Want(loginWith(e, p, "1"), 401, "wrong_code")
	}
}

func TestFactor_ANewPasswordRestartsTheGuesses(t *testing.T) {
	t.Parallel()
	// Each way returns the passwords of the next sign-in.
	for name, replace := range map[string]func(*apitest.API, apitest.Person, device) object{
		"reset code": func(e *apitest.API, p apitest.Person, _ device) object {
			return object{"password": resetCode(e, p), "new_password": nextPassword}
		},
		"operator": func(e *apitest.API, p apitest.Person, _ device) object {
			made, err := e.Server.Operator.ResetPassword(e.T.Context(), apitest.Operator, p.Name, account.Cleanup{})
			if err != nil {
				e.T.Fatal(err)
			}
			return object{"password": made.Password, "new_password": nextPassword}
		},
		"recovery code": func(e *apitest.API, p apitest.Person, d device) object {
			token, _ := e.SpeaksFor(loginWith(e, p, d.recovery[0]), p.Org)
			e.Want(e.Send("POST", "/api/v1/auth/password", token, object{"current_password": apitest.GoodPassword, "new_password": nextPassword}), 204, "")
			return object{"password": nextPassword}
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			e := apitest.StartAccounts(t, nil)
			p := e.Register()
			d := enrol(e, p.Token)
			guess(e, p, 100)
			login := replace(e, p, d)
			login["username"], login["code"] = p.Name, d.code(0)
			e.Want(e.Send("POST", "/api/v1/auth/login", "", login), 200, "")
		})
	}
}

func TestFactor_GuessingEndsAfterAHundredInARow(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	d := enrol(e, p.Token)
	for _, wrong := range []int{5, 99} {
		guess(e, p, wrong)
		e.Want(loginWith(e, p, d.code(0)), 200, "")
	}
	guess(e, p, 100)
	e.Clock.Advance(48 * time.Hour)
	e.Want(loginWith(e, p, d.code(0)), 401, "wrong_code")
}

// A thief with a session and the password could otherwise get ten more guesses with each change of the password.
func TestFactor_ANewPasswordGivesNoGuessesAtTheRemoval(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	enrol(e, p.Token)
	for range 10 {
		e.Want(e.Send("DELETE", totpPath, p.Token, object{"password": apitest.GoodPassword, "code": "1"}), 401, "wrong_code")
	}
	e.Want(e.Send("POST", "/api/v1/auth/password", p.Token, object{"current_password": apitest.GoodPassword, "new_password": nextPassword}), 204, "")
	e.Want(e.Send("DELETE", totpPath, p.Token, object{"password": nextPassword, "code": "1"}), 429, "rate_limit_exceeded")
}

func TestFactor_ResetsDoNotSkipIt(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	d := enrol(e, p.Token)
	oneTime := func(cleanup account.Cleanup) string {
		made, err := e.Server.Operator.ResetPassword(t.Context(), operator.Operator{}, p.Name, cleanup)
		if err != nil {
			t.Fatal(err)
		}
		return made.Password
	}
	signIn := func(secret string) {
		try := func(next, code string) apitest.Answer {
			return e.Send("POST", "/api/v1/auth/login", "", object{"username": p.Name, "password": secret, "new_password": next, "code": code})
		}
		e.Want(try(nextPassword, ""), 403, "code_required")
		e.Want(try(nextPassword, d.code(0)), 401, "wrong_code") // it has been used
		e.Clock.Advance(time.Minute)
		e.Want(try("short", d.code(0)), 422, "invalid_input")
		e.Want(try(nextPassword, d.code(0)), 200, "")
	}
	signIn(resetCode(e, p))
	signIn(oneTime(account.Cleanup{}))
	e.Want(useCode(e, p.Name, oneTime(account.Cleanup{SecondFactor: true}), nextPassword), 200, "")
}

func TestFactor_ARepeatedRegistrationDoesNotSkipIt(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	body := object{"username": "ada", "email": "ada@example.com", "password": apitest.GoodPassword}
	enrol(e, e.Send("POST", "/api/v1/auth/register", "", body, "Idempotency-Key", "first").Object(t)["token"].(string))
	e.Want(e.Send("POST", "/api/v1/auth/register", "", body, "Idempotency-Key", "first"), 409, "username_taken")
}

func TestFactor_ProvidersDoNotSkipIt(t *testing.T) {
	t.Parallel()
	x := apitest.StartOAuth(t, nil).Ready("google")
	d := enrol(x.API, x.SignIn(x.Browser(), "google", "").Object(t)["token"].(string))
	x.Want(x.SignIn(x.Browser(), "google", ""), 403, "code_required")
	back := func(mode string) *url.URL {
		u, _ := url.Parse(x.SignIn(x.Browser(), "google", apitest.SignInQuery(apitest.ReturnTo, mode)).Header.Get("Location"))
		return u
	}
	if u := back("fragment"); !strings.HasPrefix(u.Fragment, "error=code_required&") {
		t.Errorf("the browser returns to %s", u)
	}
	code := back("code").Query().Get("code")
	exchange := func(second string) apitest.Answer {
		return x.Send("POST", "/api/v1/auth/exchange", "", object{"code": code, "totp_code": second})
	}
	x.Want(exchange(""), 403, "code_required")
	x.Want(exchange(d.code(0)), 401, "wrong_code")
	x.Clock.Advance(2 * time.Minute)
	x.Want(exchange(d.code(0)), 200, "")
	x.Want(exchange(d.code(1)), 401, "invalid_code")
}

func TestFactor_Required(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, func(c *authapi.Config) { c.Auth.RequireSecondFactor = true })
	p := e.Register()
	e.Want(e.VerifyBearer(p.Token), 403, "second_factor_required")
	if report, err := e.Server.Edge.CheckCredential(p.Token); err != nil || report.Valid || !strings.Contains(report.Reason, "second factor") {
		t.Errorf("the check of the token says %+v, %v; want a refusal for the second factor", report, err)
	}
	d := enrol(e, p.Token)
	e.Want(e.VerifyBearer(p.Token), 200, "")
	key := e.CreateKey(p.Token, p.Org, "*")["key"].(string)
	e.Want(e.Send("DELETE", totpPath, p.Token, object{"password": apitest.GoodPassword, "code": d.code(1)}), 204, "")
	for _, path := range []string{"auth/verify", "api-keys", "organizations", "auth/sessions"} {
		e.Want(e.Send("GET", "/api/v1/"+path, p.Token, nil), 403, "second_factor_required")
	}
	apitest.WantFields(t, e.Introspect(key, p.Token).Object(t), object{"active": false})
	e.Want(e.VerifyBearer(key), 200, "")
	e.WantUser(p.Token, p.Name)
	e.Want(e.Send("POST", logoutPath, p.Token, nil), 204, "")
}

func TestFactor_SurvivesANewKeyAtRest(t *testing.T) {
	t.Parallel()
	var sealer *authtest.Sealer
	e := apitest.StartAccounts(t, func(c *authapi.Config) { sealer = c.Sealer.(*authtest.Sealer) })
	for i := range 200 { // these come first, so the seed is not on the first page
		e.Cluster.PutUser(state.User{ID: fmt.Sprint("usr_00", i), Username: fmt.Sprint("user", i)})
	}
	p := e.Register()
	d := enrol(e, p.Token)
	if err := e.Server.Operator.RotateSecretsKey(t.Context(), operator.Operator{}, "new", sealer.AddKey()); err != nil {
		t.Fatal(err)
	}
	for range 10 {
		e.Clock.Advance(31 * time.Second)
		if err := e.Server.Operator.Maintain(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	sealer.DropKeys()
	e.Want(loginWith(e, p, d.code(0)), 200, "")
}

func TestNoPasswords(t *testing.T) {
	t.Parallel()
	x := apitest.StartOAuth(t, func(c *authapi.Config) { c.Auth.NoPasswords = true }).Ready("google")
	token := x.SignIn(x.Browser(), "google", "").Object(t)["token"].(string)
	user, _ := x.Cluster.UserByName("ada")
	user.PasswordHash = "from before the setting"
	x.Cluster.PutUser(*user)
	for _, call := range []string{"login", "register", "password"} {
		x.Want(x.Send("POST", "/api/v1/auth/"+call, token, object{}), 403, "passwords_disabled")
	}
	x.Want(x.Send("DELETE", "/api/v1/auth/identities/google", token, nil), 409, "last_sign_in")
	created, create := x.Server.Operator.CreateUser(t.Context(), operator.Operator{}, "bob", "bob@example.com", false)
	_, reset := x.Server.Operator.IssueResetCode(t.Context(), operator.Operator{}, "ada")
	replaced, set := x.Server.Operator.ResetPassword(t.Context(), operator.Operator{}, "bob", account.Cleanup{})
	if create != nil || set != nil || reset == nil {
		t.Errorf("create: %v, set a password: %v, reset code: %v; want only the reset code to be refused", create, set, reset)
	}
	if created.Password != "" || replaced.Password != "" {
		t.Errorf("an operator got the passwords %q and %q, want none because they cannot work", created.Password, replaced.Password)
	}
	enrol(x.API, token)
	if made, err := x.Server.Operator.ResetPassword(t.Context(), operator.Operator{}, "ada", account.Cleanup{SecondFactor: true}); err != nil || made.Password != "" {
		t.Errorf("remove the factor: %+v, %v", made, err)
	}
	x.Want(x.SignIn(x.Browser(), "google", ""), 200, "")
}
