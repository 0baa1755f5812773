package upgrade

import (
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"sluice/authapi/password"
	"sluice/cmd/sluice/systemtest/internal/harness"
)

// level11Data names the records that are new in level 11.
type level11Data struct {
	At           time.Time // when the archive was made
	Organization string    // of the user katherine. The user dorothy has joined it by an invitation, and has changed her address since.

	// Balance is that of the owner cus_11. A grant of 100 has expired between the start and the end of a request for 60 units.
	// Another such request has begun after that.
	Balance string

	// Tokens of the issuer build-jobs, which are valid for 30 years. The route deploys requires the subject of the first.
	Token      string
	OtherToken string `json:"other_token"`
}

// check reads the addresses, the balance, the member and the invitation, and tries the route deploys.
func (d *level11Data) check(t *testing.T, c *harness.Cluster) {
	t.Helper()
	shown := map[string]string{
		"user show typo":            `<annie@example.com>`,
		"user show impostor":        `impostor <>.*disabled since`,
		"user show margaret":        `<margaret@example.com>`,
		"user show nameless":        `nameless <>`,
		"user show evelyn":          `<evelyn@example.com>.* a password\n`, // and so without a verified address
		"balance show " + d.Balance: `spent 120, held 0, in doubt 0, expired 40,.*\n.* 940 of 1000 left`,
	}
	if younger(d.At, password.OneTimeLife.Milliseconds()) { // she has only a one-time password
		shown["user show evelyn"] = `<evelyn@example.com>.*with a password\n`
	}
	const invitationLife = 7 * 24 * time.Hour
	if younger(d.At, invitationLife.Milliseconds()) {
		shown["invitation list langley"] = `christine@example.com as viewer \(ended, key_rotated\)`
	}
	for command, want := range shown {
		if got := c.Operate(t, 1, strings.Fields(command)...); !regexp.MustCompile(want).MatchString(got) {
			t.Errorf("sluice %s does not match %q:\n%s", command, want, got)
		}
	}

	katherine := harness.Account{Username: "katherine", Password: grace.Password, Address: harness.NewAddress()}
	token := harness.Must(t, c.URLs[0], katherine.SignInWith(katherine.Password, ""), http.StatusOK).Field(t, "token")
	members := harness.Must(t, c.URLs[0], harness.Request{Path: "/api/v1/organizations/" + d.Organization + "/members", Token: token}, http.StatusOK).Body
	if want := `"invited_email":"dorothy@example.com"`; !strings.Contains(string(members), want) {
		t.Errorf("the members are %s, want %s among them", members, want)
	}
	d.checkRoute(t, c.URLs[0])
}

// checkRoute tries the settings of level 11.
func (d *level11Data) checkRoute(t *testing.T, url string) {
	t.Helper()
	const office = "198.51.100.7"
	ask := func(method, path, token, address string) harness.Request {
		return harness.Request{Path: "/api/v1/auth/verify", Token: token, Address: address, Header: map[string]string{
			"X-Forwarded-Method": method, "X-Forwarded-Uri": path,
		}}
	}
	got := harness.Must(t, url, ask("POST", "/deploys", d.Token, office), http.StatusOK).Header
	for name, want := range map[string]string{"Authorization": "Bearer " + d.Token, "X-Auth-Client": "runner", "X-RateLimit-Limit": "33"} {
		if got.Get(name) != want {
			t.Errorf("%s is %q, want %q", name, got.Get(name), want)
		}
	}
	harness.Must(t, url, ask("POST", "/deploys", d.OtherToken, office), http.StatusForbidden)
	harness.Must(t, url, ask("POST", "/deploys", d.Token, "203.0.113.7"), http.StatusForbidden)
	harness.Must(t, url, ask("POST", "/drafts", d.Token, office), http.StatusUnauthorized)

	preflight := ask("OPTIONS", "/deploys", "", office)
	preflight.Header["Origin"], preflight.Header["Access-Control-Request-Method"] = "https://app.example.com", "POST"
	harness.Must(t, url, preflight, http.StatusForbidden)
}
