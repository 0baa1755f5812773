package edge_test

import (
	"net/netip"
	"strings"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/traffic/warning"
)

func TestSilentProxy_WarnsAfterARefusalByAddress(t *testing.T) {
	t.Parallel()
	const forwarded = "X-Forwarded-For"
	for _, tt := range []struct {
		name, trusted string
		headers       []string
		withKey       bool
		want          string // the proxy in the warning
	}{
		{name: "no header", trusted: "127.0.0.1/32", want: "127.0.0.1"},
		{name: "an unreadable entry", trusted: "127.0.0.0/8", headers: []string{forwarded, "2001:db8:1:2:3:4:5:6:51234"}, want: "127.0.0.1"},
		{name: "a silent balancer before the proxy", trusted: "127.0.0.1/32 10.0.0.5/32", headers: []string{forwarded, "10.0.0.5"}, want: "10.0.0.5"},
		{name: "a named client", trusted: "127.0.0.1/32", headers: []string{forwarded, "192.0.2.1"}},
		{name: "staff in a trusted network", trusted: "127.0.0.1/32 10.0.0.0/8", headers: []string{forwarded, "10.1.2.3"}},
		{name: "the operator's curl through the proxy", trusted: "127.0.0.1/32", headers: []string{forwarded, "127.0.0.1"}},
		{name: "a developer's curl", trusted: "127.0.0.0/8 ::1/128"},
		{name: "an untrusted peer", trusted: "10.0.0.5/32"},
		{name: "the limit of a key", trusted: "127.0.0.1/32", withKey: true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			e := apitest.Start(t, func(c *authapi.Config) {
				c.Limit.Anonymous, c.Limit.APIKey, c.TrustedProxies = apitest.Window(2, 3600), apitest.Window(2, 3600), nil
				for network := range strings.FieldsSeq(tt.trusted) {
					c.TrustedProxies = append(c.TrustedProxies, netip.MustParsePrefix(network))
				}
			})
			headers := tt.headers
			if tt.withKey {
				headers = []string{"X-API-Key", e.PutKey(nil)}
			}
			for i, status := range []int{200, 200, 429} {
				e.Want(e.Visit(headers...), status, "")
				want := ""
				if status == 429 {
					want = tt.want
				}
				if got := strings.Join(e.Server.Warnings.Subjects(warning.WrongHeader), " "); got != want {
					t.Errorf("after request %d, the warning names %q, want %q", i+1, got, want)
				}
			}
		})
	}
}
