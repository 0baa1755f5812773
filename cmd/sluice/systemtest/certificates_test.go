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

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
	"sluice/node/nodetest"
	"sluice/node/nodetest/acmetest"
	"sluice/node/secret"
)

// TestCertificates_FirstAndRenewed follows the README on one node. The authority then asks for two early renewals.
func TestCertificates_FirstAndRenewed(t *testing.T) {
	t.Parallel()
	s := harness.NewHTTPSSite(t, 1, 30*time.Second, harness.SiteName)
	s.Authority.Urgent.Store(true)
	renewTwiceUnderLoad(s)
	waitSays(s, "cluster status", "certificate of api.example.com: valid until ")
}

func TestCertificates_RenewedUnderLoad_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	renewTwiceUnderLoad(harness.NewHTTPSSite(t, 3, time.Minute, harness.SiteName))
}

func renewTwiceUnderLoad(s *harness.HTTPSSite) {
	s.StartAll()
	served := s.WaitCertificate(nil)
	defer s.KeepCalling("/stream", "/stream", "/stream", "/orders", "/orders")()
	for range 2 {
		next := s.WaitCertificate(served)
		if bytes.Equal(next.RawSubjectPublicKeyInfo, served.RawSubjectPublicKeyInfo) {
			s.T.Error("the renewed certificate has the previous key, want a new one")
		}
		served = next
	}
}

func TestCertificates_LeaderKilledDuringOrder_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	s := harness.NewHTTPSSite(t, 3, harness.NinetyDays, harness.SiteName)
	checking, killed := make(chan struct{}), make(chan struct{})
	s.Authority.Checking.Store(new(func() {
		close(checking)
		select {
		case <-killed:
		case <-t.Context().Done():
		}
	}))
	s.StartAll()
	select {
	case <-checking:
	case <-time.After(harness.GiveUpAfter):
		t.Fatal("the authority was not asked for a check")
	}
	for i := range 3 {
		conn, err := tls.Dial("tcp", harness.LoopbackAt(s.Port+i), &tls.Config{ServerName: harness.SiteName, NextProtos: []string{"acme-tls/1"}, InsecureSkipVerify: true})
		if err != nil {
			t.Fatalf("node%d cannot answer the challenge before the check: %v", i+1, err)
		}
		conn.Close()
	}
	leader, _ := strconv.Atoi(waitSays(s, "cluster status", `node(\d) leads`)[1])
	s.CutPower(leader)
	close(killed)
	harness.Eventually(t, harness.GiveUpAfter, "a certificate from the other two", func() error {
		_, err := s.Handshake(s.Front)
		return err
	})
	s.StartNode(t, leader)
	served := s.WaitCertificate(nil)
	s.WantOrders(2)

	// A follower can ask for a renewal.
	s.WaitReady(leader)
	s.Operate(t, leader, "cert", "renew", "API.example.com.")
	served = s.WaitCertificate(served)
	s.WantOrders(3)

	// A node without a leader cannot rebuild its state after a power cut.
	waitSays(s, "cluster status", "3 of 3 voters answer")
	s.CutPower(1, 2, 3)
	s.WantFromStart(1, served)
}

func TestCertificates_NoNeedlessOrder_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	s := harness.NewHTTPSSite(t, 1, harness.NinetyDays, harness.SiteName)
	s.StartAll()
	first := s.WaitCertificate(nil)
	older, newer := filepath.Join(s.Dir, "older.backup"), filepath.Join(s.Dir, "newer.backup")
	s.Operate(t, 1, "backup", "--out", older)
	planned := waitSays(s, "cluster status", `next order at \S+`)[0]
	for i := range 10 {
		if i%2 == 0 {
			s.End(syscall.SIGTERM, 1)
		} else {
			s.CutPower(1)
		}
		s.WantFromStart(1, first)
		s.WaitReady(1)
	}
	waitSays(s, "cluster status", planned)
	s.WantOrders(1)

	// The backup's certificate expires sooner. The restore needs no --force.
	s.Operate(t, 1, "cert", "renew", harness.SiteName)
	second := s.WaitCertificate(first)
	s.Operate(t, 1, "restore", "--from", older)

	keyFile, previous := filepath.Join(s.Folders[0], "key.secret"), filepath.Join(s.Folders[0], "previous.secret")
	s.End(syscall.SIGTERM, 1)
	nodetest.WriteFiles(t, map[string][]byte{previous: harness.ReadFile(t, keyFile), keyFile: []byte(secret.New())})
	editSite(s, 1, "[secrets]\n", "[secrets]\nprevious_key_file = \"previous.secret\"\n")
	s.WantFromStart(1, second)
	s.WaitReady(1)
	s.Operate(t, 1, "secret", "rotate")
	waitSays(s, "secret status", "not needed any more")
	s.End(syscall.SIGTERM, 1)
	nodetest.WriteFiles(t, map[string][]byte{previous: nil})
	s.WantFromStart(1, second)
	s.WaitReady(1)
	s.WantOrders(2)

	// The account has survived too. Each renewal by hand replaces its key.
	s.Operate(t, 1, "cert", "renew", harness.SiteName)
	third := s.WaitCertificate(second)
	if accounts, keys := s.Authority.Accounts.Load(), s.Authority.KeyChanges.Load(); accounts != 1 || keys != 2 {
		t.Errorf("the authority has %d accounts and %d changes of their keys, want 1 and 2", accounts, keys)
	}

	// A new machine gets the certificate from a backup while the authority is down.
	s.Operate(t, 1, "backup", "--out", newer)
	s.End(syscall.SIGTERM, 1)
	s.Authority.Stop()
	if err := os.RemoveAll(filepath.Join(s.Folders[0], "data")); err != nil {
		t.Fatal(err)
	}
	s.StartNode(t, 1)
	waitSays(s, "cluster status", "the authority does not respond")
	s.Operate(t, 1, "restore", "--from", newer)
	if got := s.WaitCertificate(nil); !got.Equal(third) {
		t.Errorf("the new node serves %v, want %v from the backup", got.SerialNumber, third.SerialNumber)
	}

	// Another directory orders again. Until then, clients get the previous certificate.
	s.End(syscall.SIGTERM, 1)
	s.Authority = acmetest.NewAuthority(t, s.Port, harness.NinetyDays)
	s.Authority.DNS.SetIPs(harness.SiteName, "127.0.0.1")
	s.Roots.AddCert(s.Authority.Root)
	s.Cmd.Env = append(s.Cmd.Env, "SLUICE_HTTP__ACME__DIRECTORY="+s.Authority.Directory, "SLUICE_HTTP__ACME__CA_FILE="+s.Authority.CAFile)
	s.WantFromStart(1, third)
	fourth := s.WaitCertificate(third)
	s.WantOrders(1)

	// The authority changes its suggestion, as before a revocation. A new leader asks for it at once.
	s.End(syscall.SIGTERM, 1)
	s.Authority.Urgent.Store(true)
	s.StartNode(t, 1)
	s.WaitCertificate(fourth)
	s.WantOrders(2)
}

// TestCertificates_RenewAtFirstTry_Long changes the account's key at an authority that caches the previous one.
func TestCertificates_RenewAtFirstTry_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	s := harness.NewHTTPSSite(t, 3, harness.NinetyDays, harness.SiteName)
	s.StartAll()
	first := s.WaitCertificate(nil)
	orders, began := s.Authority.Orders.Load(), time.Now()
	s.Operate(t, 2, "cert", "renew", harness.SiteName)
	t.Logf("the command took %v", time.Since(began))
	s.WaitCertificate(first)
	s.WantOrders(orders + 1)
	if got := s.Authority.KeyChanges.Load(); got != 1 {
		t.Errorf("the account's key has changed %d times, want 1", got)
	}
}

// TestCertificates_Expired_Long lets a certificate expire while the authority is down.
func TestCertificates_Expired_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	s := harness.NewHTTPSSite(t, 1, 30*time.Second, harness.SiteName)
	s.StartAll()
	s.WaitCertificate(nil)
	s.Authority.Stop()
	p := startPrometheus(t, harness.NeedProgram(t, "prometheus"), []string{harness.MetricsAddress(t, s.Cluster, 1)})
	harness.Eventually(t, 3*time.Minute, "the page", func() error {
		const page = `ALERTS{alertname="SluiceCertificateAboutToExpire",alertstate="firing",severity="page",certificate="api.example.com"}`
		if n, err := p.query(page); n != 1 {
			return fmt.Errorf("%d fire (%v)", n, err)
		}
		return nil
	})
	waitSays(s, "cluster status", `certificate of api.example.com: expired at `)
	waitSays(s, "cluster status", `! the certificate of api.example.com is not renewed, and expired at `)
}

func TestCertificates_SwitchFromFiles_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	const with, without = `domains = ["api.example.com"]`, "domains = []"
	s := harness.NewHTTPSSite(t, 3, harness.NinetyDays, harness.SiteName)
	s.Roots = harness.SelfSigned(t, s.Dir)
	s.Roots.AddCert(s.Authority.Root)
	s.Cmd.Env = append(s.Cmd.Env, "SLUICE_HTTP__TLS_CERT="+filepath.Join(s.Dir, "tls.crt"), "SLUICE_HTTP__TLS_KEY="+filepath.Join(s.Dir, "tls.key"),
		"SLUICE_HTTP__DRAIN_DELAY=2s")
	for node := 1; node <= 3; node++ {
		editSite(s, node, with, without)
	}
	s.StartAll()
	own := s.WaitCertificate(nil)
	for node := 1; node <= 3; node++ {
		s.WaitReady(node)
	}
	harness.Eventually(t, harness.GiveUpAfter, "the balancer", func() error {
		_, err := s.Handshake(s.Front)
		return err
	})
	defer s.KeepCalling("/orders", "/orders")()
	for i, missing := range []string{"", "node2, node3", "node3"} {
		if missing != "" {
			waitSays(s, "cluster status", `\[http.acme\]\. It is missing on `+missing+"\n")
			if _, stderr := refusedCommand(t, s.Control.Cluster, 1, "cert", "renew", harness.SiteName); !strings.Contains(stderr, missing) {
				t.Errorf("cert renew says %q, want it to name %s", stderr, missing)
			}
			s.WantOrders(0)
		}
		s.End(syscall.SIGTERM, i+1)
		editSite(s, i+1, without, with)
		s.StartNode(t, i+1)
		s.WaitReady(i + 1)
	}
	s.WaitCertificate(own)
}

func TestOutages_Certificates_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	s := harness.NewHTTPSSite(t, 1, 15*time.Minute, "typo.example.com,"+harness.SiteName)
	s.Authority.Urgent.Store(true) // the renewal is due after 90 seconds
	s.StartAll()
	served := s.WaitCertificate(nil)
	watch := outageTrial{t: t, p: startPrometheus(t, harness.NeedProgram(t, "prometheus"), []string{harness.MetricsAddress(t, s.Cluster, 1)})}
	defer s.KeepCalling("/orders")()
	waitSays(s, "cluster status", `warning: the order for typo.example.com failed: .*Could not resolve.* DNS`)
	if _, stderr := refusedCommand(t, s.Control.Cluster, 1, "cert", "renew", "typo.example.com"); !strings.Contains(stderr, "Could not resolve") {
		t.Errorf("cert renew says %q, want the authority's error", stderr)
	}

	s.Authority.Stop()
	harness.Eventually(t, 5*time.Minute, "the alert, with both names overdue", func() error {
		const both = `min_over_time(sluice_acme_certificates_overdue[1m]) == 2`
		if n, err := watch.p.query(`ALERTS{alertname="SluiceCertificateOverdue",alertstate="firing"} and on (job) ` + both); n != 1 {
			return fmt.Errorf("%d fire (%v)", n, err)
		}
		return nil
	})
	t.Logf("the alert covers both names %v before the certificate expires", time.Until(served.NotAfter).Round(time.Second))
	waitSays(s, "cluster status", `! the certificate of api.example.com is not renewed, .*: the authority does not respond`)
	waitSays(s, "cluster status", `! typo.example.com has no certificate`)
	if n, err := watch.p.query(`ALERTS{alertname=~".*CertificateExpiring"}`); n != 0 || err != nil {
		t.Errorf("%d alerts about the last two weeks are pending (%v), want none", n, err)
	}
}
