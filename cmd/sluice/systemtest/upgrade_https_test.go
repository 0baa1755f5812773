package systemtest

import (
	"fmt"
	"net/http"
	"syscall"
	"testing"

	"sluice/authapi/apitest/authtest"
	"sluice/limiter/longtest"
	"sluice/node/nodetest"
	"sluice/raftfsm/state"
)

// TestUpgrade_MailAndCertificates_Long upgrades three nodes of the previous release one by one, while clients call them over HTTPS
// through the TCP balancer. No request fails, the certificate stays, and each version accepts the codes that the other has mailed.
func TestUpgrade_MailAndCertificates_Long(t *testing.T) {
	longtest.Skip(t)
	before := previousBinary(t)
	t.Parallel()
	s := newMailingSite(t, before)
	s.program = before
	s.startAll()
	s.program = ""
	served := s.waitCertificate(nil)
	s.waitCleanStatus()
	orders := s.authority.Orders.Load()
	stopCalling := s.keepCalling("/orders", "/orders", "/orders")
	defer stopCalling()

	unverified, verifyCode := s.register(1)
	forgetful := s.newVerifiedUser(2, 3)
	resetCode := s.forgetPassword(3, forgetful)
	s.mailFromEachNode()
	for node := 1; node <= 3; node++ {
		t.Logf("upgrading node%d", node)
		s.end(syscall.SIGTERM, node)
		s.wantFromStart(node, served)
		s.waitReady(node)
		s.waitCleanStatus()
		s.mailFromEachNode()
		s.wantSameContents(fmt.Sprintf("node%d is new", node))
	}
	s.wantLevelKept(t, "upgrade: the level rises")

	s.end(syscall.SIGTERM, 3)
	embedded := s.openNode(t, 3)
	s.waitReady(3)
	s.waitCleanStatus()
	if err := raiseLevel(t, embedded); err != nil {
		t.Fatalf("raise the level: %v", err)
	}
	s.wantSameContents("the level has risen")
	s.waitCleanStatus()
	if got := s.status(t, 3).Level; got != state.Level {
		t.Fatalf("the cluster has level %d, want %d", got, state.Level)
	}
	s.verifyAddress(1, unverified, verifyCode)
	s.resetPassword(2, forgetful, resetCode)
	s.mailFromEachNode()
	if got := s.waitCertificate(nil); !got.Equal(served) {
		t.Errorf("the nodes serve %v, want %v from before the upgrade", got.SerialNumber, served.SerialNumber)
	}
	s.wantOrders(orders)

	// The new version renews with the account that the previous one has stored.
	accounts := s.authority.Accounts.Load()
	s.operate(t, 1, "cert", "renew", siteName)
	s.waitCertificate(served)
	if got := s.authority.Accounts.Load(); got != accounts {
		t.Errorf("the authority has %d accounts after the renewal, want %d", got, accounts)
	}
	stopCalling()
	s.wantSameContents("the load has ended")
}

// mailingSite is an httpsSite of three nodes with a mail server and open registration.
type mailingSite struct {
	*httpsSite
	inbox  *authtest.MailServer
	client *http.Client
}

// newMailingSite runs the program's `sluice init`, and starts no node yet.
func newMailingSite(t *testing.T, program string) *mailingSite {
	t.Helper()
	s := &mailingSite{httpsSite: newHTTPSSiteWith(t, program, 3, ninetyDays, siteName), inbox: authtest.StartMailServer(t)}
	s.client = s.newClient()
	s.client.Timeout = nodetest.Timeout
	s.cmd.Env = append(s.cmd.Env, "SLUICE_MAIL__URL="+s.inbox.URL, "SLUICE_MAIL__FROM=accounts@example.com",
		"SLUICE_MAIL__LINK=https://app.example.com/", "SLUICE_AUTH__REGISTRATION=open", "SLUICE_LIMITS__ANONYMOUS__LIMIT=10000",
		"SLUICE_HTTP__DRAIN_DELAY=2s") // the default, in which the balancer notices a stop
	return s
}

// mailFromEachNode lets each node mail both kinds of code, and uses them at the next node.
func (s *mailingSite) mailFromEachNode() {
	s.t.Helper()
	for node := 1; node <= 3; node++ {
		next := 1 + node%3
		a := s.newVerifiedUser(node, next)
		s.resetPassword(next, a, s.forgetPassword(node, a))
	}
}

func (s *mailingSite) newVerifiedUser(mailingNode, verifyingNode int) account {
	s.t.Helper()
	a, code := s.register(mailingNode)
	s.verifyAddress(verifyingNode, a, code)
	return a
}

// register returns a new user, and the mailed code that verifies the user's address.
func (s *mailingSite) register(node int) (a account, code string) {
	s.t.Helper()
	a = account{username: unique("user"), password: unique("a fine long password ")}
	body := object{"username": a.username, "email": a.email(), "password": a.password}
	a.token = s.must(node, request{method: "POST", path: "/api/v1/auth/register", body: body}, http.StatusCreated).field(s.t, "token")
	return a, s.inbox.Next(a.email()).Code()
}

func (s *mailingSite) verifyAddress(node int, a account, code string) {
	s.t.Helper()
	s.must(node, request{method: "PUT", path: "/api/v1/auth/me/email", token: a.token, body: object{"code": code}}, http.StatusOK)
}

// forgetPassword returns the mailed reset code.
func (s *mailingSite) forgetPassword(node int, a account) string {
	s.t.Helper()
	s.must(node, request{method: "POST", path: "/api/v1/auth/password/forgot", body: object{"email": a.email()}}, http.StatusAccepted)
	return s.inbox.Next(a.email()).Code()
}

func (s *mailingSite) resetPassword(node int, a account, code string) {
	s.t.Helper()
	body := object{"email": a.email(), "password": code, "new_password": "nine boats in the harbour"}
	s.must(node, request{method: "POST", path: "/api/v1/auth/login", body: body}, http.StatusOK)
}

// must calls one node without the balancer, so that the test chooses the version that responds.
func (s *mailingSite) must(node int, r request, status int) response {
	s.t.Helper()
	r.client = s.client
	return must(s.t, "https://"+loopbackAt(s.port+node-1), r, status)
}
