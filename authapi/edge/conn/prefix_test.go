package conn

import (
	"net/netip"
	"testing"

	"sluice/authapi/apiconfig"
)

func TestConnections_CountByTheIPv6Prefix(t *testing.T) {
	t.Parallel()
	for prefix, want := range map[int]int{56: 1, 64: 2, 128: 3} {
		ac := New(Config{HTTP: apiconfig.HTTP{MaxConnsPerIP: 1}})
		ac.SetIPv6Prefix(prefix)
		admitted := 0
		for _, from := range []string{"2001:db8:0:1::1", "2001:db8:0:1::2", "2001:db8:0:2::1"} {
			if ac.admission.count(new(conn), netip.MustParseAddr(from)) == nil {
				admitted++
			}
		}
		if admitted != want {
			t.Errorf("with a prefix of %d bits, %d connections were admitted, want %d", prefix, admitted, want)
		}
	}
}
