package conn

import (
	"bytes"
	"log/slog"
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/valyala/fasthttp"

	"sluice/authapi/apiconfig"
	"sluice/authapi/traffic/warning"
	"sluice/authapi/web/header"
)

// A hop inside a proxy that stands for all its clients is logged once, and shown for ten minutes.
func TestClient_WarnsOfLoopback(t *testing.T) {
	for _, tt := range []struct {
		peer, list string
		warns      bool
	}{
		{"10.0.0.5", "192.0.2.1, 127.0.0.1", true},
		{"10.0.0.5", "127.0.0.2", true},
		{"::1", "127.0.0.5, 127.0.0.1", true},
		{"::1", "127.0.0.1", false},            // a local client of a local proxy
		{"::1", "192.0.2.1, 127.0.0.5", false}, // such a client with a forged header
		{"10.0.0.5", "127.0.0.1, 192.0.2.1", false},
		{"10.0.0.5", "192.0.2.1, ::1", false}, // the hop is trusted
		{"192.0.2.1", "192.0.2.2, 127.0.0.1", false},
	} {
		var log bytes.Buffer
		now := time.Unix(1_800_000_000, 0)
		clock := func() time.Time { return now }
		warnings := warning.New(clock, slog.New(slog.NewTextHandler(&log, nil)))
		shown := func() bool { return warnings.IsOn(warning.LoopbackClient) }
		g := New(Config{
			Clock: clock, Warnings: warnings,
			HTTP: apiconfig.HTTP{TrustedProxies: []netip.Prefix{netip.MustParsePrefix("10.0.0.5/32"), netip.MustParsePrefix("::1/128")}},
		})
		var req fasthttp.Request
		req.Header.Set("X-Forwarded-For", tt.list)
		var ctx fasthttp.RequestCtx
		ctx.Init(&req, &net.TCPAddr{IP: net.ParseIP(tt.peer)}, nil)
		var h header.Request
		h.Read(&req.Header)
		g.Client(&ctx, &h)
		g.Client(&ctx, &h)
		if lines := strings.Count(log.String(), "address="+tt.peer); shown() != tt.warns || lines != map[bool]int{true: 1}[tt.warns] {
			t.Errorf("%q from %s: shown %v, log %q; want one warning: %v", tt.list, tt.peer, shown(), log.String(), tt.warns)
		}
		if now = now.Add(time.Hour); shown() {
			t.Errorf("%q from %s: still shown after an hour", tt.list, tt.peer)
		}
	}
}
