package authtest

import (
	"testing"

	"sluice/authapi/base/smtp/smtptest"
)

// MailServer is an SMTP server inside a test. Tests outside authapi cannot import its package.
type MailServer = smtptest.Server

// StartMailServer starts an SMTP server on loopback that needs neither TLS nor a password. It stops when the test ends.
func StartMailServer(t testing.TB) *MailServer {
	t.Helper()
	return smtptest.Start(t, smtptest.Options{})
}

// StartMailServerFor is [StartMailServer] for a server at which clients must sign in. Its URL has the user.
func StartMailServerFor(t testing.TB, user, password string) *MailServer {
	t.Helper()
	return smtptest.Start(t, smtptest.Options{User: user, Password: password})
}
