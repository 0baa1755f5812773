package conn

import (
	"bytes"
	"net"
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/valyala/fasthttp"

	"sluice/authapi/internal/header"
	"sluice/authapi/web"
)

// strangers counts headers that describe a client and do not come from a trusted proxy. They are ignored. If the sender is a
// proxy that is missing in TrustedProxies, its checks can match no route, and all its clients count as one: operators
// have to see that. Clients can send such headers too, in any number, so the log has at most one line in strangerLogEvery.
type strangers struct {
	counts [len(strangerSources)]atomic.Uint64
	Warning
}

// Warning is a sign of a wrong setting that can come with every request.
type Warning struct {
	seen, reported atomic.Int64 // Unix nanoseconds of the last one, and of the last that was logged; 0: none
}

// Note records the sign, and reports whether it is time to log it.
func (w *Warning) Note(now time.Time) bool {
	at := now.UnixNano()
	w.seen.Store(at)
	last := w.reported.Load()
	return (last == 0 || time.Duration(at-last).Abs() >= strangerLogEvery) && w.reported.CompareAndSwap(last, at)
}

// Recent reports whether the sign was seen within strangerShown.
func (w *Warning) Recent(now time.Time) bool {
	seen := w.seen.Load()
	return seen != 0 && time.Duration(now.UnixNano()-seen).Abs() <= strangerShown
}

// strangerSources are the kinds of descriptions, by number.
var strangerSources = [...]string{"x-forwarded", "x-original", "forwarded", "proxy_protocol"}

const (
	sourceForwardedFor  = 0 // any header X-Forwarded-…
	sourceOriginal      = 1 // any header X-Original-…
	sourceForwarded     = 2
	sourceProxyProtocol = 3
)

const (
	// strangerLogEvery is the time between two lines of the log at least.
	strangerLogEvery = time.Minute
	// strangerShown is how long /readyz?verbose tells of the last one.
	strangerShown = 10 * time.Minute
)

// UntrustedCount counts the forwarding headers that were ignored because their sender is not a trusted proxy.
type UntrustedCount struct {
	Source string // "x-forwarded", "x-original", "forwarded" or "proxy_protocol"
	Count  uint64
}

// UntrustedDescriptions returns one count for each source. Safe for concurrent use.
func (ac *Acceptor) UntrustedDescriptions() []UntrustedCount {
	out := make([]UntrustedCount, len(strangerSources))
	for i, name := range strangerSources {
		out[i] = UntrustedCount{name, ac.strangers.counts[i].Load()}
	}
	return out
}

// NoteUntrusted counts the first forwarding header, if any, in a request from an untrusted peer.
func (ac *Acceptor) NoteUntrusted(ctx *fasthttp.RequestCtx, h *header.Request, now time.Time) {
	for _, line := range h.Lines() {
		if source, ok := sourceOf(&line); ok {
			ac.stranger(source, peerAddr(ctx.RemoteAddr()), line.Name, "trusted_proxies", now)
			return
		}
	}
}

// sourceOf reports what kind of description a header line is.
func sourceOf(line *header.Line) (source int, ok bool) {
	switch {
	case web.HasNamePrefix(line.Name, "x-forwarded-"):
		return sourceForwardedFor, true
	case web.HasNamePrefix(line.Name, "x-original-"):
		return sourceOriginal, true
	}
	return sourceForwarded, line.Kind == header.Forwarded
}

// The beginnings of PROXY headers.
var (
	proxyVersion1 = []byte("PROXY ")
	proxyVersion2 = []byte("\r\n\r\n\x00\r\nQUIT\n")
)

// isProxyHeader reports whether a connection that sends these bytes first begins with a PROXY header.
func isProxyHeader(first []byte) bool {
	return bytes.HasPrefix(first, proxyVersion1) || bytes.HasPrefix(first, proxyVersion2)
}

// noteProxyHeader counts an unexpected PROXY header.
func (ac *Acceptor) noteProxyHeader(from net.Addr) {
	peer, setting := peerAddr(from), "trusted_proxies"
	if ac.isTrusted(peer) {
		setting = "http.proxy_protocol"
	}
	ac.stranger(sourceProxyProtocol, peer, []byte("PROXY protocol"), setting, ac.clock())
}

// stranger counts a description that is ignored, and logs it if none was logged for a while.
func (ac *Acceptor) stranger(source int, from netip.Addr, name []byte, setting string, now time.Time) {
	ac.strangers.counts[source].Add(1)
	if !ac.strangers.Note(now) {
		return
	}
	if source == sourceProxyProtocol {
		ac.log.Warn("a balancer sends the PROXY protocol, which this node does not expect from it, so its connections fail",
			"address", from.String(), "header", string(name), "setting", setting,
			"cure", "if the balancer is yours, list it in trusted_proxies, set http.proxy_protocol = true, and restart the node")
		return
	}
	ac.log.Warn("headers that describe a client are ignored, because their sender is not a trusted proxy",
		"address", from.String(), "header", string(name), "setting", setting)
}

// SawUntrusted reports whether an address that is not a trusted proxy has described a client in the last ten minutes.
func (ac *Acceptor) SawUntrusted() bool { return ac.strangers.Recent(ac.clock()) }

// noteLoopback is called if a trusted proxy names an untrusted loopback address as the client. That is probably a hop inside the
// proxy's machine, which then stands for all clients. A proxy on this machine may have local clients, so it counts only if the
// address is the machine's usual one and the list goes on to its left.
func (ac *Acceptor) noteLoopback(cl *Client, listGoesOn bool) {
	usual := cl.Addr == netip.IPv6Loopback() || cl.Addr == netip.AddrFrom4([4]byte{127, 0, 0, 1})
	if (!cl.peer.IsLoopback() || usual && listGoesOn) && ac.loopback.Note(ac.clock()) {
		ac.log.Warn("a trusted proxy names a loopback address as the client; if that is a hop inside the proxy, all its clients share this address",
			"address", cl.peer.String(), "client", cl.Addr.String(), "setting", "trusted_proxies")
	}
}

// SawLoopback reports whether a trusted proxy has named a loopback address as a client in the last ten minutes.
func (ac *Acceptor) SawLoopback() bool { return ac.loopback.Recent(ac.clock()) }

// noteWrongHeader is called if a trusted proxy names no client in the configured header. It warns if the request has one of
// the ignored headers instead. A request with none of them is the proxy's own, such as a health check.
func (ac *Acceptor) noteWrongHeader(h *header.Request, proxy netip.Addr, ignored ...header.Kind) {
	for _, kind := range ignored {
		if h.Has(kind) && ac.wrongHeader.Note(ac.clock()) {
			ac.log.Warn("a trusted proxy names its clients only in a header that is ignored, so they all share its address",
				"address", proxy.String(), "header", kind.String(), "setting", "forwarded_header")
		}
	}
}

// SawWrongHeader reports whether a trusted proxy has named a client only in an ignored header in the last ten minutes.
func (ac *Acceptor) SawWrongHeader() bool { return ac.wrongHeader.Recent(ac.clock()) }
