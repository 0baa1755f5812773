package admin

import (
	"net/http"

	"sluice/authapi/web"
	"sluice/node/adminapi"
)

func (a *Server) testMail(r *http.Request, in adminapi.MailTest) (out adminapi.MailTested, err error) {
	to, ok := web.NormalEmail(in.Address)
	if !ok {
		return out, web.NewAdminProblem(http.StatusUnprocessableEntity, "invalid_input", "address: want an e-mail address, such as you@example.com")
	}
	sender := a.cfg.API.Mail
	if sender == nil {
		return out, web.NewAdminProblem(http.StatusNotFound, "mail_not_configured",
			"this node sends no mail: add [mail] to its configuration, and restart it (docs/operate/mail.md)")
	}
	out.Server = sender.Status().Server
	if out.Reply, err = sender.Test(r.Context(), to); err != nil {
		out.Error = err.Error()
	}
	return out, nil
}
