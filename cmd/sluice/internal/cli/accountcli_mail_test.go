package cli_test

import (
	"path/filepath"
	"testing"

	"sluice/authapi/apitest/authtest"
	"sluice/node/config"
	"sluice/node/nodetest"
)

func TestMemberAdd_ReportsItsMail(t *testing.T) {
	t.Parallel()
	server := authtest.StartMailServer(t)
	m := nodetest.Start(t, 1, nodetest.WithConfig(func(i int, cfg *config.Config) {
		nodetest.Generous(i, cfg)
		cfg.Mail = config.MailConfig{URL: server.URL, From: "accounts@example.com", Link: "https://app.example.com/", ClientLimit: 1}
	})).Members[0]
	nodetest.SignUp(t, m, "ada")
	ada := []string{"HOME=" + t.TempDir(), "SLUICE_ADMIN__LISTEN=unix:" + filepath.Join(t.TempDir(), "none")}
	operator := []string{"SLUICE_ADMIN=http://" + m.Node.AdminAddr().String()}
	runCommandSteps(t, []commandStep{
		{operator, "user set-email ada ada@example.com --verified", 0, "ada"},
		{ada, "login " + nodetest.PublicURL(m) + " --username ada", 0, "signed in"},
		{ada, "org create Team", 0, "Team"},
		{ada, "member add Team bob@example.com", 0, "the mail is on its way"},
		{ada, "member add Team eve@example.com", 0, "invited as member, but no mail was sent"},
		{ada, "member add Team eve@example.com --output json", 0, `"mail_sent": false`},
		{operator, "why 127.0.0.1 --output json", 0, `"policy": "sign_in_mail_invitations",[^}]*"limit": 1,`},
		{operator, "limits reset 127.0.0.1", 0, "sign_in_mail_invitations"},
		{ada, "member add Team eve@example.com", 0, "the mail is on its way"},
	})
}
