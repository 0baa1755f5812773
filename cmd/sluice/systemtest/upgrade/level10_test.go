package upgrade

import (
	"crypto/sha256"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"sluice/cmd/sluice/systemtest/internal/harness"
)

// level10Data names the records that are new in level 10.
type level10Data struct {
	At           time.Time // when the archive was made
	Organization string    // of the user hedy, who has invited two addresses to it
	Certificate  string    // the SHA-256 of that for api.example.com

	// WindowEnd is the end of the second window of the policy pages. The owner cus_10 has spent 600 of 1,000 units in each window.
	// The request of the first window has ended in the second.
	WindowEnd time.Time `json:"window_end"`
}

// check reads the addresses, the quota and the invitations, and tries the contested usernames and the origin of the route scans.
func (d *level10Data) check(t *testing.T, c *harness.Cluster) {
	t.Helper()
	shown := map[string]string{
		"user show hedy":     `<hedy@example.org>.*with a verified address`,
		"user show alan":     `<alan@example.com>.*with a password\n`,
		"user show squatter": `squatter <>`,
	}
	if time.Until(d.WindowEnd) > time.Hour {
		shown["owner show default cus_10"] = `pages +- +1000 +400 `
	}
	for command, want := range shown {
		if got := c.Operate(t, 1, strings.Fields(command)...); !regexp.MustCompile(want).MatchString(got) {
			t.Errorf("sluice %s does not match %q:\n%s", command, want, got)
		}
	}

	for _, owner := range []string{"linus", "hedy"} {
		file := filepath.Join(t.TempDir(), "key.ndjson")
		harness.WriteExample(t, file, fmt.Sprintf(`{"type":"api_key","name":"old","owner":%q,"key":"old_0123456789abcdefghijklmnopqrstuv"}`, owner))
		const want = "an import has refused or renamed a user with this name"
		if stdout, stderr, _ := c.Command(t, 1, "import", file, "--dry-run"); !strings.Contains(stdout+stderr, want) {
			t.Errorf("a key of %s: got %q, want %q", owner, stdout+stderr, want)
		}
	}

	const origin = "capacitor://localhost"
	preflight := harness.Request{Method: "OPTIONS", Path: "/scans", Header: map[string]string{"Origin": origin, "Access-Control-Request-Method": "POST"}}
	if got := harness.Must(t, c.URLs[0], preflight, http.StatusNoContent).Header.Get("Access-Control-Allow-Origin"); got != origin {
		t.Errorf("the allowed origin is %q, want %q", got, origin)
	}

	const invitationLife = 7 * 24 * time.Hour
	if !younger(d.At, invitationLife.Milliseconds()) {
		return
	}
	hedy := harness.Account{Username: "hedy", Password: grace.Password, Address: harness.NewAddress()}
	token := harness.Must(t, c.URLs[0], hedy.SignInWith(hedy.Password, ""), http.StatusOK).Field(t, "token")
	got := harness.Must(t, c.URLs[0], harness.Request{Path: "/api/v1/organizations/" + d.Organization + "/invitations", Token: token}, http.StatusOK).Body
	for _, want := range []string{`"email":"joan@example.com","role":"viewer"`, `"email":"mary@example.com","role":"member"`} {
		if !strings.Contains(string(got), want) {
			t.Errorf("the invitations are %s, want %s among them", got, want)
		}
	}
}

// checkServices starts another copy of the archive with the sections that its node1.toml lacks. The node must serve the stored
// certificate, because its authority issues none. It must also deliver the webhook's pending events, and lock the unverified account.
func (d *level10Data) checkServices(t *testing.T, release string) {
	t.Helper()
	var events harness.LockedBuffer
	receiver := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { io.Copy(&events, r.Body) }))
	t.Cleanup(receiver.Close)
	authority := httptest.NewTLSServer(http.NotFoundHandler())
	t.Cleanup(authority.Close)
	c := unpackRelease(t, release)
	harness.WriteExample(t, filepath.Join(c.Dir, "webhook.secret"), "whsec_bm90aGluZyBidXQgdGhpcyB0ZXN0IHVzZXMgaXQh")
	startElsewhere(t, c, `SLUICE_HTTP__ACME__DOMAINS=["api.example.com"]`, "SLUICE_HTTP__ACME__DIRECTORY="+authority.URL,
		"SLUICE_AUTH__REQUIRE_VERIFIED_EMAIL=true",
		fmt.Sprintf(`SLUICE_WEBHOOKS=[{ name = "all", url = %q, secret_file = %q, events = ["user.registered"], organizations = ["*"] }]`,
			receiver.URL, filepath.Join(c.Dir, "webhook.secret")))
	defer c.End(t, 1)

	harness.Eventually(t, harness.ReadyWithin, "the node serves the stored certificate", func() error {
		pinned := &tls.Config{ServerName: "api.example.com", InsecureSkipVerify: true} // the hash is compared instead
		conn, err := tls.DialWithDialer(&net.Dialer{Timeout: harness.ReadyWithin}, "tcp", strings.TrimPrefix(c.URLs[0], "http://"), pinned)
		if err != nil {
			return err
		}
		defer conn.Close()
		if got := fmt.Sprintf("%x", sha256.Sum256(conn.ConnectionState().PeerCertificates[0].Raw)); got != d.Certificate {
			return fmt.Errorf("got %s, want %s", got, d.Certificate)
		}
		return nil
	})
	harness.Eventually(t, harness.ReadyWithin, "the webhook gets its pending events", func() error {
		if got := events.String(); strings.Count(got, `"type":"user.registered"`) < 3 {
			return fmt.Errorf("got %q, want three registrations", got)
		}
		return nil
	})
	if got := c.Operate(t, 1, "user", "show", "alan"); !strings.Contains(got, "locked") {
		t.Errorf("got %s, want a locked account", got)
	}
}
