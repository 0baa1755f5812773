package upgrade

import (
	"fmt"
	"net/http"
	"syscall"
	"testing"

	"sluice/authapi/apitest/authtest"
	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
	"sluice/raftfsm/state"
)

// TestUpgrade_MailAndCertificates_Long upgrades three nodes of the previous release one by one, while clients call them over HTTPS
// through the TCP balancer. No request fails, the certificate stays, and each version accepts the codes that the other has mailed.
func TestUpgrade_MailAndCertificates_Long(t *testing.T) {
	longtest.Skip(t)
	before := previousBinary(t)
	t.Parallel()
	s := newMailingSite(t, before)
	s.Program = before
	s.StartAll()
	s.Program = ""
	served := s.WaitCertificate(nil)
	s.WaitCleanStatus()
	orders := s.Authority.Orders.Load()
	stopCalling := s.KeepCalling("/orders", "/orders", "/orders")
	defer stopCalling()

	unverified, verifyCode := s.register(1)
	forgetful := s.newVerifiedUser(2, 3)
	resetCode := s.forgetPassword(3, forgetful)
	s.mailFromEachNode()
	for node := 1; node <= 3; node++ {
		t.Logf("upgrading node%d", node)
		s.End(syscall.SIGTERM, node)
		s.WantFromStart(node, served)
		s.WaitReady(node)
		s.WaitCleanStatus()
		s.mailFromEachNode()
		wantSameContents(s.HTTPSSite.Control, fmt.Sprintf("node%d is new", node))
	}
	wantLevelKept(t, s.HTTPSSite.Control.Cluster, "upgrade: the level rises")

	s.End(syscall.SIGTERM, 3)
	embedded := openNode(t, s.HTTPSSite.Control.Cluster, 3)
	s.WaitReady(3)
	s.WaitCleanStatus()
	if err := raiseLevel(t, embedded); err != nil {
		t.Fatalf("raise the level: %v", err)
	}
	wantSameContents(s.HTTPSSite.Control, "the level has risen")
	s.WaitCleanStatus()
	if got := s.Status(t, 3).Level; got != state.Level {
		t.Fatalf("the cluster has level %d, want %d", got, state.Level)
	}
	s.verifyAddress(1, unverified, verifyCode)
	s.resetPassword(2, forgetful, resetCode)
	s.mailFromEachNode()
	if got := s.WaitCertificate(nil); !got.Equal(served) {
		t.Errorf("the nodes serve %v, want %v from before the upgrade", got.SerialNumber, served.SerialNumber)
	}
	s.WantOrders(orders)

	// The new version renews with the account that the previous one has stored.
	accounts := s.Authority.Accounts.Load()
	s.Operate(t, 1, "cert", "renew", harness.SiteName)
	s.WaitCertificate(served)
	if got := s.Authority.Accounts.Load(); got != accounts {
		t.Errorf("the authority has %d accounts after the renewal, want %d", got, accounts)
	}
	stopCalling()
	wantSameContents(s.HTTPSSite.Control, "the load has ended")
}

// mailingSite is an httpsSite of three nodes with a mail server and open registration.
type mailingSite struct {
	*harness.HTTPSSite
	inbox  *authtest.MailServer
	client *http.Client
}

// newMailingSite runs the program's `sluice init`, and starts no node yet.
func newMailingSite(t *testing.T, program string) *mailingSite {
	t.Helper()
	s := &mailingSite{HTTPSSite: harness.NewHTTPSSiteWith(t, program, 3, harness.NinetyDays, harness.SiteName), inbox: authtest.StartMailServer(t)}
	s.client = s.NewClient()
	s.client.Timeout = harness.GiveUpAfter
	s.Cmd.Env = append(s.Cmd.Env, "SLUICE_MAIL__URL="+s.inbox.URL, "SLUICE_MAIL__FROM=accounts@example.com",
		"SLUICE_MAIL__LINK=https://app.example.com/", "SLUICE_AUTH__REGISTRATION=open", "SLUICE_LIMITS__ANONYMOUS__LIMIT=10000",
		"SLUICE_HTTP__DRAIN_DELAY=2s") // the default, in which the balancer notices a stop
	return s
}

// mailFromEachNode lets each node mail both kinds of code, and uses them at the next node.
func (s *mailingSite) mailFromEachNode() {
	s.T.Helper()
	for node := 1; node <= 3; node++ {
		next := 1 + node%3
		a := s.newVerifiedUser(node, next)
		s.resetPassword(next, a, s.forgetPassword(node, a))
	}
}

func (s *mailingSite) newVerifiedUser(mailingNode, verifyingNode int) harness.Account {
	s.T.Helper()
	a, code := s.register(mailingNode)
	s.verifyAddress(verifyingNode, a, code)
	return a
}

// register returns a new user, and the mailed code that verifies the user's address.
func (s *mailingSite) register(node int) (a harness.Account, code string) {
	s.T.Helper()
	a = harness.Account{Username: harness.Unique("user"), Password: harness.Unique("a fine long password ")}
	body := harness.Object{"username": a.Username, "email": a.Email(), "password": a.Password}
	a.Token = s.must(node, harness.Request{Method: "POST", Path: "/api/v1/auth/register", Body: body}, http.StatusCreated).Field(s.T, "token")
	return a, s.inbox.Next(a.Email()).Code()
}

func (s *mailingSite) verifyAddress(node int, a harness.Account, code string) {
	s.T.Helper()
	s.must(node, harness.Request{Method: "PUT", Path: "/api/v1/auth/me/email", Token: a.Token, Body: harness.Object{"code": code}}, http.StatusOK)
}

// forgetPassword returns the mailed reset code.
func (s *mailingSite) forgetPassword(node int, a harness.Account) string {
	s.T.Helper()
	s.must(node, harness.Request{Method: "POST", Path: "/api/v1/auth/password/forgot", Body: harness.Object{"email": a.Email()}}, http.StatusAccepted)
	return s.inbox.Next(a.Email()).Code()
}

func (s *mailingSite) resetPassword(node int, a harness.Account, code string) {
	s.T.Helper()
	body := harness.Object{"email": a.Email(), "password": code, "new_password": "nine boats in the harbour"}
	s.must(node, harness.Request{Method: "POST", Path: "/api/v1/auth/login", Body: body}, http.StatusOK)
}

// must calls one node without the balancer, so that the test chooses the version that responds.
func (s *mailingSite) must(node int, r harness.Request, status int) harness.Response {
	s.T.Helper()
	r.Client = s.client
	return harness.Must(s.T, "https://"+harness.LoopbackAt(s.Port+node-1), r, status)
}
