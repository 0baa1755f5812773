package systemtest

import (
	"bytes"
	"crypto/tls"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"sluice/limiter/longtest"
	"sluice/node/nodetest"
	"sluice/node/nodetest/acmetest"
	"sluice/node/secret"
)

// TestCertificates_FirstAndRenewed follows the README on one node. The authority then asks for two early renewals.
func TestCertificates_FirstAndRenewed(t *testing.T) {
	t.Parallel()
	s := newHTTPSSite(t, 1, 30*time.Second, siteName)
	s.authority.Urgent.Store(true)
	s.renewTwiceUnderLoad()
	s.waitSays("cluster status", "certificate of api.example.com: valid until ")
}

func TestCertificates_RenewedUnderLoad_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	newHTTPSSite(t, 3, time.Minute, siteName).renewTwiceUnderLoad()
}

func (s *httpsSite) renewTwiceUnderLoad() {
	s.startAll()
	served := s.waitCertificate(nil)
	defer s.keepCalling("/stream", "/stream", "/stream", "/orders", "/orders")()
	for range 2 {
		next := s.waitCertificate(served)
		if bytes.Equal(next.RawSubjectPublicKeyInfo, served.RawSubjectPublicKeyInfo) {
			s.t.Error("the renewed certificate has the previous key, want a new one")
		}
		served = next
	}
}

func TestCertificates_LeaderKilledDuringOrder_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	s := newHTTPSSite(t, 3, ninetyDays, siteName)
	checking, killed := make(chan struct{}), make(chan struct{})
	s.authority.Checking.Store(new(func() {
		close(checking)
		select {
		case <-killed:
		case <-t.Context().Done():
		}
	}))
	s.startAll()
	select {
	case <-checking:
	case <-time.After(nodetest.Timeout):
		t.Fatal("the authority was not asked for a check")
	}
	for i := range 3 {
		conn, err := tls.Dial("tcp", loopbackAt(s.port+i), &tls.Config{ServerName: siteName, NextProtos: []string{"acme-tls/1"}, InsecureSkipVerify: true})
		if err != nil {
			t.Fatalf("node%d cannot answer the challenge before the check: %v", i+1, err)
		}
		conn.Close()
	}
	leader, _ := strconv.Atoi(s.waitSays("cluster status", `node(\d) leads`)[1])
	s.cutPower(leader)
	close(killed)
	nodetest.WaitFor(t, "a certificate from the other two", func() error {
		_, err := s.handshake(s.front)
		return err
	})
	s.startNode(t, leader)
	served := s.waitCertificate(nil)
	s.wantOrders(2)

	// A follower can ask for a renewal.
	s.waitReady(leader)
	s.operate(t, leader, "cert", "renew", "API.example.com.")
	served = s.waitCertificate(served)
	s.wantOrders(3)

	// A node without a leader cannot rebuild its state after a power cut.
	s.waitSays("cluster status", "3 of 3 voters answer")
	s.cutPower(1, 2, 3)
	s.wantFromStart(1, served)
}

func TestCertificates_NoNeedlessOrder_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	s := newHTTPSSite(t, 1, ninetyDays, siteName)
	s.startAll()
	first := s.waitCertificate(nil)
	older, newer := filepath.Join(s.dir, "older.backup"), filepath.Join(s.dir, "newer.backup")
	s.operate(t, 1, "backup", "--out", older)
	planned := s.waitSays("cluster status", `next order at \S+`)[0]
	for i := range 10 {
		if i%2 == 0 {
			s.end(syscall.SIGTERM, 1)
		} else {
			s.cutPower(1)
		}
		s.wantFromStart(1, first)
		s.waitReady(1)
	}
	s.waitSays("cluster status", planned)
	s.wantOrders(1)

	// The backup's certificate expires sooner. The restore needs no --force.
	s.operate(t, 1, "cert", "renew", siteName)
	second := s.waitCertificate(first)
	s.operate(t, 1, "restore", "--from", older)

	keyFile, previous := filepath.Join(s.folders[0], "key.secret"), filepath.Join(s.folders[0], "previous.secret")
	s.end(syscall.SIGTERM, 1)
	nodetest.WriteFiles(t, map[string][]byte{previous: read(t, keyFile), keyFile: []byte(secret.New())})
	s.edit(1, "[secrets]\n", "[secrets]\nprevious_key_file = \"previous.secret\"\n")
	s.wantFromStart(1, second)
	s.waitReady(1)
	s.operate(t, 1, "secret", "rotate")
	s.waitSays("secret status", "not needed any more")
	s.end(syscall.SIGTERM, 1)
	nodetest.WriteFiles(t, map[string][]byte{previous: nil})
	s.wantFromStart(1, second)
	s.waitReady(1)
	s.wantOrders(2)

	// The account has survived too. Each renewal by hand replaces its key.
	s.operate(t, 1, "cert", "renew", siteName)
	third := s.waitCertificate(second)
	if accounts, keys := s.authority.Accounts.Load(), s.authority.KeyChanges.Load(); accounts != 1 || keys != 2 {
		t.Errorf("the authority has %d accounts and %d changes of their keys, want 1 and 2", accounts, keys)
	}

	// A new machine gets the certificate from a backup while the authority is down.
	s.operate(t, 1, "backup", "--out", newer)
	s.end(syscall.SIGTERM, 1)
	s.authority.Stop()
	if err := os.RemoveAll(filepath.Join(s.folders[0], "data")); err != nil {
		t.Fatal(err)
	}
	s.startNode(t, 1)
	s.waitSays("cluster status", "the authority does not respond")
	s.operate(t, 1, "restore", "--from", newer)
	if got := s.waitCertificate(nil); !got.Equal(third) {
		t.Errorf("the new node serves %v, want %v from the backup", got.SerialNumber, third.SerialNumber)
	}

	// Another directory orders again. Until then, clients get the previous certificate.
	s.end(syscall.SIGTERM, 1)
	s.authority = acmetest.NewAuthority(t, s.port, ninetyDays)
	s.authority.DNS.SetIPs(siteName, "127.0.0.1")
	s.roots.AddCert(s.authority.Root)
	s.cmd.Env = append(s.cmd.Env, "SLUICE_HTTP__ACME__DIRECTORY="+s.authority.Directory, "SLUICE_HTTP__ACME__CA_FILE="+s.authority.CAFile)
	s.wantFromStart(1, third)
	fourth := s.waitCertificate(third)
	s.wantOrders(1)

	// The authority changes its suggestion, as before a revocation. A new leader asks for it at once.
	s.end(syscall.SIGTERM, 1)
	s.authority.Urgent.Store(true)
	s.startNode(t, 1)
	s.waitCertificate(fourth)
	s.wantOrders(2)
}

// TestCertificates_RenewAtFirstTry_Long changes the account's key at an authority that caches the previous one.
func TestCertificates_RenewAtFirstTry_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	s := newHTTPSSite(t, 3, ninetyDays, siteName)
	s.startAll()
	first := s.waitCertificate(nil)
	orders, began := s.authority.Orders.Load(), time.Now()
	s.operate(t, 2, "cert", "renew", siteName)
	t.Logf("the command took %v", time.Since(began))
	s.waitCertificate(first)
	s.wantOrders(orders + 1)
	if got := s.authority.KeyChanges.Load(); got != 1 {
		t.Errorf("the account's key has changed %d times, want 1", got)
	}
}

// TestCertificates_Expired_Long lets a certificate expire while the authority is down.
func TestCertificates_Expired_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	s := newHTTPSSite(t, 1, 30*time.Second, siteName)
	s.startAll()
	s.waitCertificate(nil)
	s.authority.Stop()
	p := startPrometheus(t, needProgram(t, "prometheus"), []string{metricsAddress(t, s.cluster, 1)})
	eventually(t, 3*time.Minute, "the page", func() error {
		const page = `ALERTS{alertname="SluiceCertificateAboutToExpire",alertstate="firing",severity="page",certificate="api.example.com"}`
		if n, err := p.query(page); n != 1 {
			return fmt.Errorf("%d fire (%v)", n, err)
		}
		return nil
	})
	s.waitSays("cluster status", `certificate of api.example.com: expired at `)
	s.waitSays("cluster status", `! the certificate of api.example.com is not renewed, and expired at `)
}

func TestCertificates_SwitchFromFiles_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	const with, without = `domains = ["api.example.com"]`, "domains = []"
	s := newHTTPSSite(t, 3, ninetyDays, siteName)
	s.roots = selfSigned(t, s.dir)
	s.roots.AddCert(s.authority.Root)
	s.cmd.Env = append(s.cmd.Env, "SLUICE_HTTP__TLS_CERT="+filepath.Join(s.dir, "tls.crt"), "SLUICE_HTTP__TLS_KEY="+filepath.Join(s.dir, "tls.key"),
		"SLUICE_HTTP__DRAIN_DELAY=2s")
	for node := 1; node <= 3; node++ {
		s.edit(node, with, without)
	}
	s.startAll()
	own := s.waitCertificate(nil)
	for node := 1; node <= 3; node++ {
		s.waitReady(node)
	}
	nodetest.WaitFor(t, "the balancer", func() error {
		_, err := s.handshake(s.front)
		return err
	})
	defer s.keepCalling("/orders", "/orders")()
	for i, missing := range []string{"", "node2, node3", "node3"} {
		if missing != "" {
			s.waitSays("cluster status", `\[http.acme\]\. It is missing on `+missing+"\n")
			if _, stderr := s.refused(t, 1, "cert", "renew", siteName); !strings.Contains(stderr, missing) {
				t.Errorf("cert renew says %q, want it to name %s", stderr, missing)
			}
			s.wantOrders(0)
		}
		s.end(syscall.SIGTERM, i+1)
		s.edit(i+1, without, with)
		s.startNode(t, i+1)
		s.waitReady(i + 1)
	}
	s.waitCertificate(own)
}

func TestOutages_Certificates_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	s := newHTTPSSite(t, 1, 15*time.Minute, "typo.example.com,"+siteName)
	s.authority.Urgent.Store(true) // the renewal is due after 90 seconds
	s.startAll()
	served := s.waitCertificate(nil)
	watch := outageTrial{t: t, p: startPrometheus(t, needProgram(t, "prometheus"), []string{metricsAddress(t, s.cluster, 1)})}
	defer s.keepCalling("/orders")()
	s.waitSays("cluster status", `warning: the order for typo.example.com failed: .*Could not resolve.* DNS`)
	if _, stderr := s.refused(t, 1, "cert", "renew", "typo.example.com"); !strings.Contains(stderr, "Could not resolve") {
		t.Errorf("cert renew says %q, want the authority's error", stderr)
	}

	s.authority.Stop()
	eventually(t, 5*time.Minute, "the alert, with both names overdue", func() error {
		const both = `min_over_time(sluice_acme_certificates_overdue[1m]) == 2`
		if n, err := watch.p.query(`ALERTS{alertname="SluiceCertificateOverdue",alertstate="firing"} and on (job) ` + both); n != 1 {
			return fmt.Errorf("%d fire (%v)", n, err)
		}
		return nil
	})
	t.Logf("the alert covers both names %v before the certificate expires", time.Until(served.NotAfter).Round(time.Second))
	s.waitSays("cluster status", `! the certificate of api.example.com is not renewed, .*: the authority does not respond`)
	s.waitSays("cluster status", `! typo.example.com has no certificate`)
	if n, err := watch.p.query(`ALERTS{alertname=~".*CertificateExpiring"}`); n != 0 || err != nil {
		t.Errorf("%d alerts about the last two weeks are pending (%v), want none", n, err)
	}
}
