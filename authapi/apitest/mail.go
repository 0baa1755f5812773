package apitest

import (
	"testing"

	"sluice/authapi"
	"sluice/authapi/apiconfig"
	"sluice/authapi/apitest/authtest"
)

// MailLink is the page that the links of [StartWithMail] lead to.
const MailLink = "https://app.example.com/account"

// StartWithMail is [Start] for a server that sends its mail to an SMTP server inside the test.
func StartWithMail(t *testing.T, change func(*authapi.Config)) (*API, *authtest.MailServer) {
	t.Helper()
	inbox := authtest.StartMailServer(t)
	return Start(t, func(cfg *authapi.Config) {
		cfg.Mail = apiconfig.Mail{URL: inbox.URL, From: "Acme <accounts@example.com>", Link: MailLink}
		if change != nil {
			change(cfg)
		}
	}), inbox
}

// AwaitMail waits until no mail is queued. After that, a test can tell that a mail was not sent.
func (e *API) AwaitMail() {
	e.T.Helper()
	e.Server.Accounts.Wait()
	Eventually(e.T, "no mail is queued", func() bool { return e.Server.Mail.Status().Queued == 0 })
}
