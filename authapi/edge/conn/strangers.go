package conn

import (
	"bytes"
	"net"
	"net/netip"

	"github.com/valyala/fasthttp"

	"sluice/authapi/traffic/warning"
	"sluice/authapi/web"
	"sluice/authapi/web/header"
)

// This file counts headers that describe a client and do not come from a trusted proxy. They are ignored. If the sender is a
// proxy that is missing in TrustedProxies, its checks can match no route, and all its clients count as one.

// strangerSources are the kinds of descriptions, by number.
var strangerSources = [...]string{"x-forwarded", "x-original", "forwarded", "proxy_protocol"}

const (
	sourceForwardedFor  = 0 // any header X-Forwarded-…
	sourceOriginal      = 1 // any header X-Original-…
	sourceForwarded     = 2
	sourceProxyProtocol = 3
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
		out[i] = UntrustedCount{name, ac.strangers[i].Load()}
	}
	return out
}

// NoteUntrusted counts the first forwarding header, if any, in a request from an untrusted peer.
func (ac *Acceptor) NoteUntrusted(ctx *fasthttp.RequestCtx, h *header.Request) {
	for _, line := range h.Lines() {
		if source, ok := sourceOf(&line); ok {
			ac.strangers[source].Add(1)
			ac.cfg.Warnings.Report(warning.UntrustedHeaders, "", func() []any {
				return []any{"address", remoteOf(ctx).String(), "header", string(line.Name), "setting", ac.settingFor(remoteOf(ctx))}
			})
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

// settingFor returns the setting that keeps a peer from naming its client.
func (ac *Acceptor) settingFor(peer netip.Addr) string {
	if ac.isTrusted(peer) {
		return "http.proxy_protocol"
	}
	return "trusted_proxies"
}

// noteProxyHeader counts an unexpected PROXY header.
func (ac *Acceptor) noteProxyHeader(from net.Addr) {
	peer := peerAddr(from)
	ac.strangers[sourceProxyProtocol].Add(1)
	ac.cfg.Warnings.Report(warning.UnexpectedProxyProtocol, "", func() []any {
		return []any{"address", peer.String(), "header", "PROXY protocol", "setting", ac.settingFor(peer)}
	})
}

// noteLoopback is called if a trusted proxy names an untrusted loopback address as the client. That is probably a hop inside the
// proxy's machine, which then stands for all clients. A proxy on this machine may have local clients, so it counts only if the
// address is the machine's usual one and the list goes on to its left.
func (ac *Acceptor) noteLoopback(cl *Client, listGoesOn bool) {
	usual := cl.Addr == netip.IPv6Loopback() || cl.Addr == netip.AddrFrom4([4]byte{127, 0, 0, 1})
	if !cl.peer.IsLoopback() || usual && listGoesOn {
		ac.cfg.Warnings.Report(warning.LoopbackClient, "", func() []any {
			return []any{"address", cl.peer.String(), "client", cl.Addr.String(), "setting", "trusted_proxies"}
		})
	}
}

// noteWrongHeader is called if a trusted proxy names no client in the configured header. It warns if the request has one of
// the ignored headers instead. A request with none of them is the proxy's own, such as a health check.
func (ac *Acceptor) noteWrongHeader(h *header.Request, proxy netip.Addr, ignored ...header.Kind) {
	for _, kind := range ignored {
		if h.Has(kind) {
			ac.cfg.Warnings.ReportAddress(warning.WrongHeader, proxy, func() []any {
				return []any{"address", proxy.String(), "header", kind.String(), "setting", "forwarded_header"}
			})
		}
	}
}

// NoteLimited is called if a limit by address has refused a request. It warns if that address is a trusted proxy's own. A proxy's health
// checks name no client either, so only a refusal shows that clients suffer.
func (ac *Acceptor) NoteLimited(h *header.Request, cl *Client) {
	if !cl.Trusted || ac.HidingProxy(h, cl, false) != SilentProxy {
		return
	}
	// A loopback address may be a developer's own curl: a proxy may have named it, and `sluice dev` trusts the whole loopback network.
	isProxy := !cl.named && (ac.ListsProxy(cl.Addr) || h.Has(ac.ListHeader()))
	if cl.Addr.IsLoopback() && !isProxy {
		return
	}
	ac.cfg.Warnings.ReportAddress(warning.WrongHeader, cl.Addr, func() []any {
		return []any{"address", cl.Addr.String(), "header", ac.ListHeader().String(), "setting", "forwarded_header"}
	})
}
