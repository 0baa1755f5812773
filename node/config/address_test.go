package config

import (
	"testing"

	"sluice/node/config/netname"
)

func TestWithPort(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		address, want string
		good          bool
	}{
		{"", "", false},
		{"10.1.2.3", "10.1.2.3:7101", true},
		{"10.1.2.3:9", "10.1.2.3:9", true},
		{"fd00::5", "[fd00::5]:7101", true},
		{"[fd00::5]", "[fd00::5]:7101", true},
		{"[fd00::5]:9", "[fd00::5]:9", true},
		{"fd00::5:7101", "fd00::5:7101", false}, // an address itself, and most likely meant to have a port
		{"[fd00::5:7101]", "[fd00::5:7101]:7101", true},
		{"node1", "node1:7101", true},
		{"node1.example.com", "node1.example.com:7101", true},
		{"node1:", "node1:", false},
		{"[fd00::5", "[fd00::5", false},
		{"fd00::5]:9", "fd00::5]:9", false},
		{"a:b:c", "a:b:c", false},
		{"0.0.0.0", "0.0.0.0:7101", false},
		{"::", "[::]:7101", false},
	} {
		got := netname.WithPort(test.address, ":7101")
		if got != test.want || (netname.Problem(got, false) == "") != test.good {
			t.Errorf("%q: got %q, want %q; problem %q", test.address, got, test.want, netname.Problem(got, false))
		}
	}
}
