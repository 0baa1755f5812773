package node_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"sluice/authapi/apitest/authtest"
	"sluice/authapi/operator"
	"sluice/limiter/base/longtest"
	"sluice/node/adminapi"
	"sluice/node/config"
	"sluice/node/nodetest"
)

// withMail gives the first n nodes a mail server.
func withMail(server *authtest.MailServer, n int) nodetest.Option {
	return nodetest.WithConfig(func(i int, cfg *config.Config) {
		nodetest.Admin(i, cfg)
		nodetest.Generous(i, cfg)
		if i < n {
			cfg.Mail = config.MailConfig{URL: server.URL, From: "accounts@example.com", Link: "https://app.example.com/", ClientLimit: 33}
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

func forgot(t *testing.T, m *nodetest.Member, name string) {
	t.Helper()
	nodetest.Exchange(t, "POST", nodetest.PublicURL(m)+"/api/v1/auth/password/forgot", "", map[string]string{"username": name}, nil, http.StatusAccepted)
}

func TestMail_LimitsHoldInAClusterAndAreLifted(t *testing.T) {
	t.Parallel()
	server := authtest.StartMailServer(t)
	c := nodetest.Start(t, 3, withMail(server, 3))
	first := c.Members[0]
	users := []nodetest.User{}
	for i := range 8 {
		users = append(users, nodetest.SignUp(t, first, fmt.Sprint("user", i)))
	}
	get := func(m *nodetest.Member, u nodetest.User) {
		t.Helper()
		forgot(t, m, u.Name)
		server.Next(u.Name + "@example.com")
	}
	withheld := func(u nodetest.User, policy string) {
		t.Helper()
		before := len(server.Messages(""))
		forgot(t, c.Members[1], u.Name)
		nodetest.WaitFor(t, "the audit event", func() error {
			var page operator.AuditPage
			nodetest.Exchange(t, "GET", nodetest.AdminURL(first)+"/audit?event=mail.withheld&subject="+u.ID, "", nil, &page, http.StatusOK)
			if len(page.Data) != 1 || page.Data[0].Detail["reason"] != policy || page.Data[0].Detail["kind"] != "reset" {
				return fmt.Errorf("got %+v, want one for %s", page.Data, policy)
			}
			return nil
		})
		if got := len(server.Messages("")); got != before {
			t.Fatalf("%d more mails have arrived", got-before)
		}
	}
	lift := func(subject string) {
		t.Helper()
		nodetest.Exchange(t, "POST", nodetest.AdminURL(first)+"/limits/reset", "", adminapi.LimitsQuery{Subject: subject}, nil, http.StatusOK)
		for _, m := range c.Members[1:] {
			nodetest.WaitCaughtUp(t, m.Node, first.Node)
		}
	}

	for range 5 {
		get(first, users[0]) // most units are at other nodes
	}
	withheld(users[0], "sign_in_mail_recipient")
	lift("user0@example.com")
	get(first, users[0])

	lift("127.0.0.1")
	for i := range 33 {
		get(c.Members[i%3], users[1+i/5])
	}
	nodetest.Exchange(t, "POST", nodetest.PublicURL(first)+"/api/v1/auth/password/forgot", "", map[string]string{"username": "user7"}, nil, http.StatusTooManyRequests)
	lift("127.0.0.1")
	get(first, users[7])
}

func TestMail_AMailThatTheServerRefusesIsNotCounted(t *testing.T) {
	t.Parallel()
	server := authtest.StartMailServer(t)
	m := nodetest.Start(t, 1, withMail(server, 1)).Members[0]
	nodetest.SignUp(t, m, "ada")
	server.Refuse("MAIL", 550, [3]int{5, 7, 1}, "unknown sender")
	for i := range 6 {
		forgot(t, m, "ada")
		nodetest.WaitFor(t, "the loss", func() error {
			if got := nodetest.Metric(t, m.Node, `sluice_mail_messages_total{outcome="dropped"}`); got != float64(i+1) {
				return fmt.Errorf("%v mails are dropped, want %d", got, i+1)
			}
			return nil
		})
	}
	server.Repair()
	forgot(t, m, "ada")
	server.Next("ada@example.com")
	waitForWarning(t, m, "gave up a mail in the last hour")

	server.Refuse("RCPT", 550, [3]int{5, 1, 1}, "no such user")
	forgot(t, m, "ada")
	waitForWarning(t, m, "550 5.1.1 no such user")
	wantOutage(t, m, "", "")
}

func TestMail_StatusShowsADeferredMail_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	server := authtest.StartMailServer(t)
	m := nodetest.Start(t, 1, withMail(server, 1)).Members[0]
	nodetest.SignUp(t, m, "ada")
	server.Refuse("RCPT", 450, [3]int{4, 2, 0}, "greylisted")
	forgot(t, m, "ada")
	longtest.WaitUntil(t, time.Minute, "the warning", func() bool {
		s, err := nodetest.ClusterStatus(m)
		return err == nil && strings.Contains(strings.Join(s.Warnings, "\n"), "450 4.2.0 greylisted")
	})
	wantOutage(t, m, "", "")
}

func TestMail_AServerThatHangsDelaysNoRequest_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	server := authtest.StartMailServer(t)
	m := nodetest.Start(t, 1, withMail(server, 1)).Members[0]
	ada := nodetest.SignUp(t, m, "ada")
	server.Hang("EHLO")
	began := time.Now()
	for range 5 { // more than the sender has connections
		nodetest.Exchange(t, "POST", nodetest.PublicURL(m)+"/api/v1/auth/me/email", ada.Token, struct{}{}, nil, http.StatusAccepted)
		forgot(t, m, "ada")
	}
	if took := time.Since(began); took > time.Second+nodetest.Stall {
		t.Errorf("ten requests took %s", took)
	}
	longtest.WaitUntil(t, time.Minute-time.Since(began), "the outage", func() bool {
		s, err := nodetest.ClusterStatus(m)
		return err == nil && len(s.Outages) > 0
	})
	wantOutage(t, m, "mail_failing", "greeting: the server did not answer in time")
}
