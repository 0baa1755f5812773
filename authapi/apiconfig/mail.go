package apiconfig

import (
	"crypto/x509"

	"sluice/authapi/base/smtp"
)

// Mail configures the mail that Sluice sends to users.
type Mail struct {
	URL      string         // of the SMTP server, such as smtp://user@host:587 or smtps://user@host:465; "": no mail is sent
	Password string         // of the user in URL
	RootCAs  *x509.CertPool // authorities of the server's certificate; nil: the system's
	From     string         // the sender, such as "Acme <accounts@example.com>"
	Link     string         // the page that links lead to, without a fragment
	// ClientLimit is how many mails one client address may cause in an hour. Invitations have a second counter of this size. 0: 30.
	ClientLimit int64
}

// User returns the user name in URL, which may be empty. The error says what is wrong with URL, and does not quote it.
func (m Mail) User() (string, error) {
	server, err := smtp.ParseURL(m.URL)
	return server.User, err
}

// MaskedURL returns URL with mask in place of its user, which is a secret at some providers. URL need not be valid.
func (m Mail) MaskedURL(mask string) string {
	scheme, user, rest := smtp.CutUser(m.URL)
	if user == "" {
		return m.URL
	}
	return scheme + mask + "@" + rest
}

// PasswordProblem returns what is probably wrong with Password, or "".
func (m Mail) PasswordProblem() string { return smtp.CredentialProblem(m.Password) }

// CheckFrom returns what is wrong with From, or nil.
func (m Mail) CheckFrom() error {
	_, err := smtp.ParseFrom(m.From)
	return err
}
