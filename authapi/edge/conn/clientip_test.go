package conn

import (
	"bytes"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"sluice/authapi/apiconfig"
)

var loopback = []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")}

// addressBehind returns the client that the header lines of a trusted peer name.
func addressBehind(ac *Acceptor, peer netip.Addr, lines ...[]byte) netip.Addr {
	cl := Client{peer: peer, Addr: peer, Trusted: true}
	ac.follow(&cl, lines)
	return cl.Addr
}

func FuzzForwardedFor(f *testing.F) {
	for _, s := range []string{"1.2.3.4", "[::1]:80", "::ffff:1.2.3.4", "1.2.3.4:", "[", "]:1", "fe80::1%eth0", ":", "::", "1:2:3:4:5:6:7:8"} {
		f.Add([]byte(s))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		if len(b) == 0 {
			return
		}
		if a, ok := parseForwarded(b); ok && (!a.IsValid() || a.Is4In6() || a.Zone() != "") {
			t.Fatalf("%q gives %v", b, a)
		}
	})
}

// FuzzForwardedList holds the walk along whole lists, several lines among them, against a plain one.
func FuzzForwardedList(f *testing.F) {
	for _, s := range []string{
		"1.2.3.4", "6.6.6.6, 1.2.3.4, 127.0.0.1", "1.2.3.4\n127.0.0.2", "x\n127.0.0.1, 127.0.0.2", ",, 1.2.3.4 ,\t127.0.0.1:80,",
		"::1\n[::ffff:127.0.0.1]:5,2001:db8::1", "\n\n", "1.2.3.4, unknown",
	} {
		f.Add([]byte(s))
	}
	ac := New(Config{Clock: time.Now, Logger: slog.New(slog.DiscardHandler), HTTP: apiconfig.HTTP{TrustedProxies: loopback}})
	peer := netip.MustParseAddr("127.0.0.9")
	trusted := netip.MustParsePrefix("127.0.0.0/8")
	f.Fuzz(func(t *testing.T, b []byte) {
		want := peer
		entries := strings.Split(strings.ReplaceAll(string(b), "\n", ","), ",")
		for _, entry := range slices.Backward(entries) {
			entry = strings.Trim(entry, " \t")
			if entry == "" {
				continue
			}
			a, ok := parseForwarded([]byte(entry))
			if !ok {
				want = peer
				break
			}
			if want = a; !trusted.Contains(a) {
				break
			}
		}
		if got := addressBehind(ac, peer, bytes.Split(b, []byte("\n"))...); got != want {
			t.Fatalf("%q comes from %v, want %v", b, got, want)
		}
	})
}

// FuzzForwarded holds that nothing before a proxy's own element can change what it says.
func FuzzForwarded(f *testing.F) {
	for _, s := range []string{
		`for=1.2.3.4`, `for="[::1]:80";proto=https`, `for="a\"b`, `"`, `\`, `for=1.2.3.4, for="`, `;;=,`, `host="x, for=6.6.6.6"`, `for=127.0.0.1, for=unknown`,
	} {
		f.Add([]byte(s))
	}
	ac := New(Config{Clock: time.Now, Logger: slog.New(slog.DiscardHandler), HTTP: apiconfig.HTTP{TrustedProxies: loopback, Forwarded: true}})
	peer := netip.MustParseAddr("127.0.0.9")
	f.Fuzz(func(t *testing.T, b []byte) {
		if a := addressBehind(ac, peer, b); !a.IsValid() || a.Is4In6() || a.Zone() != "" {
			t.Fatalf("%q comes from %v", b, a)
		}
		for own, want := range map[string]string{
			`for=203.0.113.7`: "203.0.113.7", `for="[2001:db8::7]:443";host="a\"b,c"`: "2001:db8::7", `for=203.0.113.7, for="[::ffff:127.0.0.2]"`: "203.0.113.7",
		} {
			line := append(append([]byte{}, b...), ", "+own...)
			if got := addressBehind(ac, peer, line); got != netip.MustParseAddr(want) {
				t.Fatalf("%q comes from %v, want %s", line, got, want)
			}
			if got := addressBehind(ac, peer, b, []byte(own)); got != netip.MustParseAddr(want) {
				t.Fatalf("%q before %q: comes from %v, want %s", b, own, got, want)
			}
		}
	})
}
