package account_test

import (
	"fmt"
	"strings"
	"testing"

	"sluice/authapi/apitest"
)

const passwordSubject = "Your password was changed"

func (e mailer) wantPasswordMails(to string, want int) {
	e.T.Helper()
	e.AwaitMail()
	got := 0
	for _, m := range e.inbox.Messages(to) {
		if m.Subject == passwordSubject {
			got++
		}
	}
	if got != want {
		e.T.Errorf("%s got %d mails about a new password, want %d", to, got, want)
	}
}

func TestLetters_NameNoUsername(t *testing.T) {
	t.Parallel()
	e := startMailer(t, requireVerified)
	p := e.registerVerified()
	e.Want(e.confirm(p.Token, e.changeCode(p, "ann.lee@example.com")), 200, "")
	e.Want(useCode(e.API, p.Name, e.forgot("ann.lee@example.com"), nextPassword), 200, "")
	e.wantMails("", 5) // one of each letter
	for _, m := range e.inbox.Messages("") {
		if strings.Contains(m.Subject+m.Text, p.Name) {
			t.Errorf("the mail %q is %q, want no username in it", m.Subject, m.Text)
		}
	}
}

func TestNewPassword_IsReportedToAVerifiedAddress(t *testing.T) {
	t.Parallel()
	e := startMailer(t)
	p := e.Register()
	change := func(current, next string) apitest.Answer {
		return e.Send("POST", "/api/v1/auth/password", p.Token, object{"current_password": current, "new_password": next})
	}
	numbered := func(n int) string { return fmt.Sprint(nextPassword, n) }
	e.Want(change(apitest.GoodPassword, numbered(0)), 204, "")
	e.wantPasswordMails(p.Email, 0)
	e.Want(useCode(e.API, p.Name, e.forgot(p.Email), numbered(1)), 200, "") // this verifies the address
	e.wantPasswordMails(p.Email, 1)
	p.Token, _ = e.SpeaksFor(useCode(e.API, p.Name, resetCode(e.API, p), numbered(2)), p.Org)
	e.Want(change("a typing mistake", numbered(3)), 401, "invalid_credentials")
	e.wantPasswordMails(p.Email, 2)
	for n := 3; n <= 6; n++ {
		e.Want(change(numbered(n-1), numbered(n)), 204, "")
		e.wantPasswordMails(p.Email, min(n, 5))
	}
	// The limit that is used up delays neither a password nor an address.
	e.Want(change(numbered(6), apitest.GoodPassword), 204, "")
	e.Want(e.confirm(p.Token, e.changeCode(p, "new@example.com")), 200, "")
}
