package conn

import (
	"log/slog"
	"math/rand/v2"
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/valyala/fasthttp"

	"sluice/authapi/apiconfig"
	"sluice/authapi/web/header"
)

// arrive returns a request from a peer. In lines, | begins another line of the list's header.
func arrive(trusted string, forwarded bool, peer, lines string) (*Acceptor, *header.Request, Client) {
	cfg := apiconfig.HTTP{Forwarded: forwarded}
	for network := range strings.FieldsSeq(trusted) {
		cfg.TrustedProxies = append(cfg.TrustedProxies, netip.MustParsePrefix(network))
	}
	ac := New(Config{Clock: time.Now, Logger: slog.New(slog.DiscardHandler), HTTP: cfg})
	var req fasthttp.Request
	for line := range strings.FieldsFuncSeq(lines, func(r rune) bool { return r == '|' }) {
		req.Header.Add(ac.ListHeader().String(), line)
	}
	h, ctx := new(header.Request), new(fasthttp.RequestCtx)
	ctx.Init(&req, &net.TCPAddr{IP: net.ParseIP(peer)}, nil)
	h.Read(&ctx.Request.Header)
	return ac, h, ac.Client(ctx, h)
}

func TestHidingProxy(t *testing.T) {
	const one, two, wide = "10.0.0.5/32", "10.0.0.5/32 10.0.0.6/32", "10.0.0.0/8"
	for name, tt := range map[string]struct {
		trusted, peer, lines string
		forwarded, relayed   bool
		want                 Proxy
	}{
		"a client":                               {trusted: one, peer: "10.1.2.3"},
		"a client of the proxy":                  {trusted: one, peer: "10.0.0.5", lines: "10.1.2.3"},
		"staff in a wide network":                {trusted: wide, peer: "10.0.0.5", lines: "10.1.2.3"},
		"staff in a wide network, at Envoy":      {trusted: wide, peer: "10.1.2.3", lines: "10.1.2.3", relayed: true},
		"a client that is named twice":           {trusted: one, peer: "10.0.0.5", lines: "10.1.2.3, 10.1.2.3"},
		"an office behind the proxy":             {trusted: two, peer: "10.0.0.5", lines: "192.168.1.20, 198.51.100.7|10.0.0.6"},
		"an office that hides its clients":       {trusted: one, peer: "10.0.0.5", lines: "unknown, 198.51.100.7"},
		"an office behind a public proxy":        {trusted: one + " 192.0.2.1/32", peer: "10.0.0.5", lines: "192.168.1.20, 198.51.100.7, 192.0.2.1"},
		"no client":                              {trusted: wide, peer: "10.0.0.5", want: SilentProxy},
		"only the balancer":                      {trusted: two, peer: "10.0.0.5", lines: "10.0.0.6", want: SilentProxy},
		"only the balancer, in a wide network":   {trusted: wide + " 10.0.0.6/32", peer: "10.0.0.5", lines: "10.0.0.6", want: SilentProxy},
		"only the balancer, in IPv6":             {trusted: one + " fd00::6/128", peer: "10.0.0.5", lines: "[fd00::6]:80", want: SilentProxy},
		"only the balancer, at Envoy":            {trusted: one, peer: "10.0.0.5", lines: "10.0.0.5", relayed: true, want: SilentProxy},
		"an untrusted peer":                      {peer: "10.0.0.5", lines: "203.0.113.9", want: UntrustedProxy},
		"an untrusted peer of Envoy":             {peer: "10.0.0.5", lines: "203.0.113.9, 10.0.0.5", relayed: true, want: UntrustedProxy},
		"an untrusted balancer":                  {trusted: one, peer: "10.0.0.5", lines: "10.1.2.3|10.0.0.6", want: UntrustedProxy},
		"an untrusted balancer in a cloud":       {trusted: one, peer: "10.0.0.5", lines: "203.0.113.9, 100.64.0.6", want: UntrustedProxy},
		"an untrusted tunnel on the machine":     {trusted: one, peer: "10.0.0.5", lines: "10.1.2.3, 127.0.0.1", want: UntrustedProxy},
		"an office with public clients":          {trusted: one, peer: "10.0.0.5", lines: "2001:db8::20, 198.51.100.7"},
		"an untrusted balancer, in Forwarded":    {trusted: one, peer: "10.0.0.5", lines: `for=203.0.113.9, for="[fd00::6]"`, forwarded: true, want: UntrustedProxy},
		"an office's proxy":                      {trusted: one, peer: "198.51.100.7", lines: "192.168.1.20", want: OfficeProxy},
		"a public peer that has a public client": {trusted: one, peer: "198.51.100.7", lines: "203.0.113.9", want: UntrustedProxy},
	} {
		t.Run(name, func(t *testing.T) {
			ac, h, cl := arrive(tt.trusted, tt.forwarded, tt.peer, tt.lines)
			if got := ac.HidingProxy(h, &cl, tt.relayed); got != tt.want {
				t.Errorf("got kind %d, want %d", got, tt.want)
			}
			if got := testing.AllocsPerRun(10, func() { ac.HidingProxy(h, &cl, tt.relayed) }); got != 0 {
				t.Errorf("got %v allocations, want 0", got)
			}
		})
	}
}

// A stranger forges a list, and passes a random chain of proxies. A proxy drops the list only if a trusted one comes before it,
// because nobody could tell otherwise. No proxy's address may then count as a client's.
func TestHidingProxy_RandomChains(t *testing.T) {
	const stranger = "203.0.113.9"
	addresses := []string{"10.0.0.6", "172.16.0.6", "100.64.0.6", "127.0.0.6", "169.254.0.6", "198.51.100.6", "fd00::6", "2001:db8::6"}
	random := rand.New(rand.NewPCG(1, 2))
	for range 5000 {
		var list []string
		for range random.IntN(3) {
			list = append(list, addresses[random.IntN(len(addresses))])
		}
		from, trusted, fromTrusted, dropped := stranger, "", false, false
		for _, i := range random.Perm(len(addresses))[:1+random.IntN(3)] {
			if fromTrusted && random.IntN(3) == 0 {
				list, dropped = nil, true // as Caddy and Traefik do
			}
			// An untrusted proxy with a public address would look exactly like an office.
			addr := netip.MustParseAddr(addresses[i])
			list, from, fromTrusted = append(list, from), addresses[i], dropped || !isInternal(addr) || random.IntN(3) > 0
			if fromTrusted {
				trusted += " " + netip.PrefixFrom(addr, addr.BitLen()).String()
			}
		}
		lines := strings.Join(list, []string{", ", "|"}[random.IntN(2)])
		ac, h, cl := arrive(trusted, false, from, lines)
		if ac.HidingProxy(h, &cl, false) == NoProxy && cl.Addr.String() != stranger {
			t.Fatalf("trusting%s, %q from %s counts as the client %s", trusted, lines, from, cl.Addr)
		}
	}
}
