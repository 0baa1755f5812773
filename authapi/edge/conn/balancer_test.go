package conn

import (
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/netip"
	"testing"
	"time"

	"github.com/valyala/fasthttp"

	"sluice/authapi/traffic/warning"
	"sluice/authapi/web/header"
)

// sender is a peer that names a new client with the given probability.
type sender struct {
	peer     string
	forwards float64
}

func TestWatchPeer_NoStrangerKeepsTheWarningOn(t *testing.T) {
	balancer := sender{"10.0.0.5", 1}
	for name, tt := range map[string]struct {
		senders []sender
		want    string
	}{
		"a balancer":                      {[]sender{balancer}, "[10.0.0.5]"},
		"a balancer and a direct monitor": {[]sender{balancer, {"10.0.0.9", 0}}, "[10.0.0.5]"},
		"a balancer and a stranger":       {[]sender{balancer, {"203.0.113.9", 0.5}}, "[10.0.0.5]"},
		"a balancer and a stranger with many addresses": {
			[]sender{balancer, {"2001:db8:1::1", 0}, {"2001:db8:1::2", 0}, {"2001:db8:1:7::1", 0}}, "[10.0.0.5]",
		},
		"a stranger among visitors with IPv6": {[]sender{balancer, {"fd00::1", 0}, {"fd00::2", 0}, {"2001:db8:1::1", 0}}, "[]"},
		"a stranger alone":                    {[]sender{{"203.0.113.9", 1}}, "[]"},
		"a flood through a balancer on TCP":   {[]sender{{"10.0.0.5", 0.9}}, "[]"},
		"a stranger among direct visitors":    {[]sender{balancer, {"10.0.0.7", 0}, {"10.0.0.8", 0}, {"203.0.113.9", 0}}, "[]"},
	} {
		t.Run(name, func(t *testing.T) {
			for seed := range uint64(20) {
				random, now := rand.New(rand.NewPCG(seed, 0)), time.Unix(1_800_000_000, 0)
				warnings := warning.New(func() time.Time { return now }, slog.New(slog.DiscardHandler))
				ac := New(Config{Warnings: warnings})
				var h header.Request
				var cl Client
				for step := range 600 {
					s := tt.senders[random.IntN(len(tt.senders))]
					var req fasthttp.Request
					if random.Float64() < s.forwards {
						req.Header.Set([]string{"X-Forwarded-For", "X-Real-IP"}[seed%2], fmt.Sprint("192.0.2.", random.IntN(200)))
					}
					h.Read(&req.Header)
					cl, now = Client{peer: netip.MustParseAddr(s.peer)}, now.Add(100*time.Millisecond)
					ac.WatchPeer(&h, &cl, now)
					if got := fmt.Sprint(warnings.Subjects(warning.UntrustedBalancer)); step >= 200 && got != tt.want {
						t.Fatalf("seed %d, request %d: the balancers are %s, want %s", seed, step, got, tt.want)
					}
				}
				if got := testing.AllocsPerRun(10, func() { ac.WatchPeer(&h, &cl, now) }); got != 0 {
					t.Errorf("seed %d: %v allocations, want none", seed, got)
				}
			}
		})
	}
}
