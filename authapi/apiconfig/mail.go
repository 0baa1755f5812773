package apiconfig

import (
	"crypto/x509"

	"sluice/authapi/internal/mail"
)

// Mail configures the mail that Sluice sends to users.
type Mail struct {
	URL      string         // of the SMTP server, such as smtp://user@host:587 or smtps://user@host:465; "": no mail is sent
	Password string         // of the user in URL
	RootCAs  *x509.CertPool // authorities of the server's certificate; nil: the system's
	From     string         // the sender, such as "Acme <accounts@example.com>"
	Link     string         // the page that links lead to, without a fragment
}

// User returns the user name in URL, which may be empty. The error says what is wrong with URL, and does not quote it.
func (m Mail) User() (string, error) {
	server, err := mail.ParseURL(m.URL)
	return server.User, err
}

// CheckFrom returns what is wrong with From, or nil.
func (m Mail) CheckFrom() error {
	_, err := mail.ParseFrom(m.From)
	return err
}
