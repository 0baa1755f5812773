package conn

import (
	"bytes"
	"fmt"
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

func TestClient_WarnsOfAnOuterProxy(t *testing.T) {
	for _, tt := range []struct {
		header, lines string // # is the number of the request, and | begins another line
		requests      int
		want          string
	}{
		{"X-Forwarded-For", "192.0.2.#, 203.0.113.80", 60, "[203.0.113.80]"},
		{"X-Forwarded-For", "192.0.2.#|203.0.113.80, 10.0.0.5", 10, "[203.0.113.80]"},
		{"Forwarded", "for=192.0.2.#, for=203.0.113.80", 10, "[203.0.113.80]"},
		{"X-Forwarded-For", "10.1.0.#, 10.0.0.6", 10, "[10.0.0.6]"},
		{"X-Forwarded-For", "192.0.2.#, 203.0.113.80", 9, "[]"},
		{"X-Forwarded-For", "192.0.2.1:#, 203.0.113.80", 60, "[]"}, // one client
		{"X-Forwarded-For", "192.0.2.1, 203.0.113.#", 60, "[]"},
		{"X-Forwarded-For", "10.1.0.#, 203.0.113.80", 60, "[]"}, // an office
		{"X-Forwarded-For", "192.0.2.#, 10.0.0.5", 60, "[]"},    // the proxy is trusted
		{"X-Forwarded-For", "unknown#, 203.0.113.80", 60, "[]"},
		{"X-Forwarded-For", ", 203.0.113.80", 60, "[]"},
	} {
		var log bytes.Buffer
		now := time.Unix(1_800_000_000, 0)
		clock := func() time.Time { return now }
		warnings := warning.New(clock, slog.New(slog.NewTextHandler(&log, nil)))
		ac := New(Config{
			Clock: clock, Warnings: warnings,
			HTTP: apiconfig.HTTP{TrustedProxies: []netip.Prefix{netip.MustParsePrefix("10.0.0.5/32")}, Forwarded: tt.header == "Forwarded"},
		})
		var ctx fasthttp.RequestCtx
		var h header.Request
		for i := range tt.requests {
			var req fasthttp.Request
			for line := range strings.SplitSeq(strings.ReplaceAll(tt.lines, "#", fmt.Sprint(i+1)), "|") {
				req.Header.Add(tt.header, line)
			}
			ctx.Init(&req, &net.TCPAddr{IP: net.ParseIP("10.0.0.5")}, nil)
			h.Read(&req.Header)
			ac.Client(&ctx, &h)
		}
		if got := fmt.Sprint(warnings.Subjects(warning.OuterProxy)); got != tt.want {
			t.Errorf("%d times %q: the outer proxies are %s, want %s", tt.requests, tt.lines, got, tt.want)
		}
		if got, want := strings.Count(log.String(), "setting=trusted_proxies"), len(warnings.Subjects(warning.OuterProxy)); got != want {
			t.Errorf("%d times %q: the log has %d warnings, want %d", tt.requests, tt.lines, got, want)
		}
		if got := testing.AllocsPerRun(10, func() { ac.Client(&ctx, &h) }); got != 0 {
			t.Errorf("%q: %v allocations, want none", tt.lines, got)
		}
		if now = now.Add(11 * time.Minute); warnings.Subjects(warning.OuterProxy) != nil {
			t.Errorf("%q: after 11 minutes the outer proxies are %s, want none", tt.lines, warnings.Subjects(warning.OuterProxy))
		}
	}
}
