package contract

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/pquerna/otp/totp"

	"sluice/authapi/apitest/authtest"
	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

const (
	opMailCode    = "POST /api/v1/auth/me/email"
	opVerifyEmail = "PUT /api/v1/auth/me/email"
	opForgot      = "POST /api/v1/auth/password/forgot"
)

// addresses changes an address with a mailed code, and asks for a reset code there.
func (w *contractClient) addresses(inbox *authtest.MailServer) {
	address := harness.Unique("wanted") + "@example.com"
	change := func(a harness.Account, status int, code string) {
		w.t.Helper()
		w.do(call{op: opMailCode, token: a.Token, body: harness.Object{"email": address, "password": a.Password}}, 202)
		w.do(call{op: opVerifyEmail, token: a.Token, body: harness.Object{"code": inbox.Next(address).Code()}, code: code}, status)
	}
	first := harness.Register(w.t, w.c.URLs[0])
	change(first, 200, "")
	change(harness.Register(w.t, w.c.URLs[1]), 409, "email_taken")
	w.do(call{op: opMailCode, token: first.Token, body: harness.Object{}, code: "conflict"}, 409)
	w.do(call{op: opForgot, body: harness.Object{"email": address}}, 202)
	w.do(call{op: opLogin, body: harness.Object{"email": address, "password": inbox.Next(address).Code(), "new_password": "nine boats in the harbour"}}, 200)
}

// choice: a viewer signs in for the team, and every node knows for whom the session speaks.
func (w *contractClient) choice(who people, at *place) {
	const refresh = "POST /api/v1/auth/refresh"
	viewer := who.byRole["viewer"]
	login := harness.Object{"username": viewer.Username, "password": viewer.Password, "organization_id": at.id}
	spent := w.do(call{op: opLogin, body: login}, 200).Field(w.t, "refresh_token")
	token := w.do(call{op: refresh, body: harness.Object{"refresh_token": spent}}, 200).Field(w.t, "token")
	for range w.c.URLs {
		w.do(call{op: "GET /api/v1/auth/verify", query: "?scope=events:write", token: token, code: "insufficient_scope"}, 403)
	}
}

const opRemoveFactor = "DELETE /api/v1/auth/me/totp"

// secondFactor: each step of turning a second factor on and off works at another node.
func (w *contractClient) secondFactor() {
	u := harness.Enrolled{Account: harness.Register(w.t, w.c.URLs[0])}
	begin := call{op: "POST /api/v1/auth/me/totp", token: u.Token, body: harness.Object{"password": u.Password}}
	begun := w.do(begin, 200)
	code, err := totp.GenerateCode(begun.Field(w.t, "secret"), time.Now())
	if err != nil {
		w.t.Fatal(err)
	}
	confirm := call{op: "PUT /api/v1/auth/me/totp", token: u.Token, body: harness.Object{"ticket": begun.Field(w.t, "ticket"), "code": code}}
	if err := json.Unmarshal(w.do(confirm, 200).Body, &u); err != nil || len(u.RecoveryCodes) != 10 {
		w.t.Fatalf("%d recovery codes: %v", len(u.RecoveryCodes), err)
	}
	w.do(begin, 409)
	w.do(confirm, 409)
	remove := call{op: opRemoveFactor, token: u.Token, body: harness.Object{"password": u.Password, "code": u.RecoveryCodes[0]}}
	w.do(remove, 204)
	w.do(remove, 404)
}

// keyTokens: a token that one node made from a key works at all of them.
func (w *contractClient) keyTokens(at *place) {
	k := call{op: "POST /oauth2/token", key: at.keys["*"], raw: "grant_type=client_credentials&scope=events:read",
		header: map[string]string{"Content-Type": "application/x-www-form-urlencoded"}}
	token := w.do(k, 200).Field(w.t, "access_token")
	for range w.c.URLs {
		w.do(call{op: "GET /api/v1/auth/verify", query: "?scope=events:read", token: token}, 200)
	}
}

// TestContract_Closed_Long walks a cluster in which only operators create accounts, and members are invited.
func TestContract_Closed_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := harness.StartCluster(t, harness.Options{Variables: []string{"SLUICE_AUTH__REGISTRATION=closed", "SLUICE_AUTH__INVITATIONS=true"}})
	w := &contractClient{t: t, c: c, seen: map[string]map[int]bool{}}
	const password = "seven lamps by the tide"
	for range c.URLs {
		w.do(call{op: "POST /api/v1/auth/register", body: harness.Object{"username": "eve", "email": "eve@example.com", "password": password}, code: "registration_closed"}, 403)
	}
	// signIn uses the secret that a command prints.
	signIn := func(name string, command ...string) (token string) {
		secret, _, _ := strings.Cut(c.Operate(t, 2, command...), "\n")
		return w.do(call{op: opLogin, body: harness.Object{"username": name, "password": secret, "new_password": password}}, 200).Field(t, "token")
	}
	ada := signIn("ada", "user", "create", "ada", "ada@example.com")
	w.do(call{op: opMe, token: ada}, 200)
	w.invitations(ada, signIn("bob", "user", "create", "bob", "bob@example.com"))
	signIn("ada", "user", "reset-code", "ada@example.com")
	for _, list := range []string{"user", "org"} {
		if out := c.Operate(t, 1, list, "list", "--search", "BOB"); strings.Count(out, "\n") != 1 || !strings.Contains(out, "bob") {
			t.Errorf("%s list finds %q", list, out)
		}
	}
}

const (
	opAccept   = "POST /api/v1/auth/me/invitations/{id}/accept"
	opRefuse   = "DELETE /api/v1/auth/me/invitations/{id}"
	opWithdraw = "DELETE /api/v1/organizations/{id}/invitations/{user_id}"
)

// invitations: every way in which an invitation ends. owner and guest are tokens.
func (w *contractClient) invitations(owner, guest string) {
	org := w.do(call{op: opMe, token: owner}, 200).Field(w.t, "auth", "organization_id")
	user := w.do(call{op: opMe, token: guest}, 200).Field(w.t, "user", "id")
	args := []string{org, user}
	invite := func(by string) {
		w.do(call{op: "POST /api/v1/organizations/{id}/members", args: args, token: by, body: harness.Object{"user_id": user, "role": "viewer"}}, 201)
	}
	key := w.do(call{op: "POST /api/v1/api-keys", token: owner, body: harness.Object{"name": "k", "organization_id": org, "scopes": []string{"*"}}}, 201)
	invite(key.Field(w.t, "key"))
	w.do(call{op: "DELETE /api/v1/api-keys/{id}", args: []string{key.Field(w.t, "id")}, token: owner}, 204)
	w.do(call{op: opAccept, args: args, token: guest, code: "conflict"}, 409)
	w.do(call{op: opRefuse, args: args, token: guest}, 204)
	invite(owner)
	w.do(call{op: opWithdraw, args: args, token: owner}, 204)
	invite(owner)
	w.do(call{op: opAccept, args: args, token: guest}, 200)
	w.do(call{op: "GET /api/v1/organizations/{id}", args: args, token: guest}, 200)
}
