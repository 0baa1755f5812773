package config

import (
	"strings"
	"testing"

	"sluice/node/base/netname"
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

func TestOrigins_HaveAnyScheme(t *testing.T) {
	for _, scheme := range []string{"https", "capacitor", "tauri", "chrome-extension", "moz-extension", "ms-appx-web"} {
		for rest, good := range map[string]bool{
			"://localhost": true, "://0d5e7a1c-77b2-4c1e:8100": true, "://": false, ":localhost": false, "://localhost/": false, "://ada@localhost": false,
		} {
			if problem := netname.OriginProblem(scheme+rest) + literalOrigin(scheme+rest); (problem == "") != good {
				t.Errorf("%s%s: got the problem %q", scheme, rest, problem)
			}
		}
	}
}

func TestAPIHosts_HaveTheOwnAddressIfTheyHaveAPeers(t *testing.T) {
	for _, test := range []struct{ listed, peer, own, want string }{
		{"localhost 10.0.0.1", "10.0.0.1:7100", "10.0.0.4:7100", "localhost 10.0.0.1 10.0.0.4"},
		{"fd00::1", "[fd00::1]:7100", "[fd00::4]:7100", "[fd00::1] [fd00::4]"},
		{"a.example", "A.example:7100", "D.example:7100", "a.example d.example"},
		{"10.0.0.1", "10.0.0.1:7100", "10.0.0.1:7100", "10.0.0.1"},
		{"auth.example", "10.0.0.1:7100", "10.0.0.4:7100", "auth.example"},
		{"", "10.0.0.1:7100", "10.0.0.4:7100", ""},
	} {
		first, joining := Default(), Default()
		first.InitialMembers, joining.Join = []string{test.peer}, []string{test.peer}
		for _, c := range []*Config{&first, &joining} {
			c.APIHosts, c.Peer.Advertise = strings.Fields(test.listed), test.own
			if api, err := c.API(c); err != nil || strings.Join(api.APIHosts, " ") != test.want {
				t.Errorf("%+v: got %q, %v", test, api.APIHosts, err)
			}
		}
	}
}
