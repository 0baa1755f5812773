package systemtest

import (
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"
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
func (d *level11Data) check(t *testing.T, c *cluster) {
	t.Helper()
	shown := map[string]string{
		"user show typo":            `<annie@example.com>`,
		"user show impostor":        `impostor <>.*disabled since`,
		"user show margaret":        `<margaret@example.com>`,
		"user show nameless":        `nameless <>`,
		"user show evelyn":          `<evelyn@example.com>.*with a password\n`,
		"balance show " + d.Balance: `spent 120, held 0, in doubt 0, expired 40,.*\n.* 940 of 1000 left`,
	}
	const invitationLife = 7 * 24 * time.Hour
	if younger(d.At, invitationLife.Milliseconds()) {
		shown["invitation list langley"] = `christine@example.com as viewer \(ended, key_rotated\)`
	}
	for command, want := range shown {
		if got := c.operate(t, 1, strings.Fields(command)...); !regexp.MustCompile(want).MatchString(got) {
			t.Errorf("sluice %s does not match %q:\n%s", command, want, got)
		}
	}

	katherine := account{username: "katherine", password: grace.password, address: newAddress()}
	token := must(t, c.urls[0], katherine.signInWith(katherine.password, ""), http.StatusOK).field(t, "token")
	members := must(t, c.urls[0], request{path: "/api/v1/organizations/" + d.Organization + "/members", token: token}, http.StatusOK).body
	if want := `"invited_email":"dorothy@example.com"`; !strings.Contains(string(members), want) {
		t.Errorf("the members are %s, want %s among them", members, want)
	}
	d.checkRoute(t, c.urls[0])
}

// checkRoute tries the settings of level 11.
func (d *level11Data) checkRoute(t *testing.T, url string) {
	t.Helper()
	const office = "198.51.100.7"
	ask := func(method, path, token, address string) request {
		return request{path: "/api/v1/auth/verify", token: token, address: address, header: map[string]string{
			"X-Forwarded-Method": method, "X-Forwarded-Uri": path,
		}}
	}
	got := must(t, url, ask("POST", "/deploys", d.Token, office), http.StatusOK).header
	for name, want := range map[string]string{"Authorization": "Bearer " + d.Token, "X-Auth-Client": "runner", "X-RateLimit-Limit": "33"} {
		if got.Get(name) != want {
			t.Errorf("%s is %q, want %q", name, got.Get(name), want)
		}
	}
	must(t, url, ask("POST", "/deploys", d.OtherToken, office), http.StatusForbidden)
	must(t, url, ask("POST", "/deploys", d.Token, "203.0.113.7"), http.StatusForbidden)
	must(t, url, ask("POST", "/drafts", d.Token, office), http.StatusUnauthorized)

	preflight := ask("OPTIONS", "/deploys", "", office)
	preflight.header["Origin"], preflight.header["Access-Control-Request-Method"] = "https://app.example.com", "POST"
	must(t, url, preflight, http.StatusForbidden)
}
