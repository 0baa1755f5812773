package edge_test

import (
	"net/netip"
	"strconv"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
)

// Behind a translator clients are told apart by the IPv4 addresses that they have.
func TestClientAddress_BehindNAT64(t *testing.T) {
	t.Parallel()
	e := apitest.Start(t, func(c *authapi.Config) {
		apitest.TrustLoopback(c)
		for _, p := range []string{
			"2001:db8::/32", "2001:db8:100::/40", "2001:db8:122::/48", "2001:db8:122:300::/56", "2001:db8:122:344::/64", "2001:db8:122:344::/96",
		} {
			c.NAT64 = append(c.NAT64, prefix(p))
		}
	})
	for sent, want := range map[string]string{
		"64:ff9b::102:304":             "1.2.3.4",
		"64:ff9b::203:304":             "2.3.3.4",
		"[64:ff9b::1.2.3.4]:99":        "1.2.3.4",
		"64:ff9b:1::102:304":           "64:ff9b:1::102:304", // for local use: its prefix has to be named
		"2001:db8:c000:221::":          "192.0.2.33",         // the examples of RFC 6052, section 2.4
		"2001:db8:1c0:2:21::":          "192.0.2.33",
		"2001:db8:122:c000:2:2100::":   "192.0.2.33",
		"2001:db8:122:3c0:0:221::":     "192.0.2.33",
		"2001:db8:122:344:c0:2:2100::": "192.0.2.33",
		"2001:db8:122:344::192.0.2.33": "192.0.2.33",
		"2001:db9::1":                  "2001:db9::1",
		"::ffff:192.0.2.33":            "192.0.2.33",
	} {
		if got := clientAddress(e.Server, "X-Forwarded-For", netip.MustParseAddr("127.0.0.1"), []byte(sent)); got.String() != want {
			t.Errorf("%s is %s, want %s", sent, got, want)
		}
	}
	for i := range 11 {
		a := e.Do("GET", "/api/v1/health", "", "X-Forwarded-For", "64:ff9b::"+strconv.Itoa(i+1)+":304")
		if a.Status != 200 {
			t.Errorf("client %d: status %d, want 200", i, a.Status)
		}
	}
}
