package node_test

import (
	"fmt"
	"strings"
	"testing"

	"sluice/authapi/apitest/authtest"
	"sluice/node"
	"sluice/node/adminapi"
	"sluice/node/config"
	"sluice/node/nodetest"
	"sluice/raftfsm/state"
)

// withMail gives the first n nodes a mail server.
func withMail(server *authtest.MailServer, n int) nodetest.Option {
	return nodetest.WithConfig(func(i int, cfg *node.Config) {
		nodetest.Admin(i, cfg)
		nodetest.Generous(i, cfg)
		if i < n {
			cfg.Mail = config.MailConfig{URL: server.URL, From: "accounts@example.com", Link: "https://app.example.com/"}
		}
	})
}

func waitForWarning(t *testing.T, m *nodetest.Member, text string) {
	t.Helper()
	nodetest.WaitFor(t, "the warning", func() error {
		s, err := nodetest.ClusterStatus(m)
		if err == nil && !strings.Contains(strings.Join(s.Warnings, "\n"), text) {
			err = fmt.Errorf("the warnings are %q, want %q", s.Warnings, text)
		}
		return err
	})
}

func TestMail_TestShowsTheReply(t *testing.T) {
	t.Parallel()
	server := authtest.StartMailServer(t)
	c := nodetest.Start(t, 2, withMail(server, 1))
	m := c.Members[0]
	test := func(m *nodetest.Member, address string) (out adminapi.MailTested, code string) {
		code = nodetest.AdminCall(t, m, "/v1/mail/test", adminapi.MailTest{Address: address}, &out).Code
		return out, code
	}
	server.Refuse("MAIL", 550, [3]int{5, 7, 1}, "unknown sender")
	if out, _ := test(m, "ada@example.com"); out.Error != "name the sender: the server replied 550 5.7.1 unknown sender" {
		t.Errorf("got %+v", out)
	}
	wantOutage(t, m, "mail_failing", "550 5.7.1 unknown sender")
	server.Repair()
	if out, _ := test(m, "Ada@example.com"); !strings.HasPrefix(out.Reply, "250 ") || len(server.Messages("ada@example.com")) != 1 {
		t.Errorf("got %+v", out)
	}
	wantOutage(t, m, "", "")
	if sent := nodetest.Metric(t, m.Node, `sluice_mail_messages_total{outcome="sent"}`); sent != 1 {
		t.Errorf("the metric counts %v mails, want 1", sent)
	}
	if _, code := test(m, "ada"); code != "invalid_input" {
		t.Errorf("a wrong address: got %q", code)
	}
	if _, code := test(c.Members[1], "ada@example.com"); code != "mail_not_configured" {
		t.Errorf("a node without [mail]: got %q", code)
	}
	waitForWarning(t, m, "[mail] is missing on ")
}

func TestMail_StatusBelowLevel10(t *testing.T) {
	t.Parallel()
	older := nodetest.WithOptions(func(int) []node.Option { return []node.Option{node.WithLevel(state.Level10 - 1)} })
	m := nodetest.Start(t, 1, withMail(authtest.StartMailServer(t), 1), older).Members[0]
	waitForWarning(t, m, "[mail] is not in force yet")
}
