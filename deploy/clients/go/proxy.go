package sluice

import (
	"net/http"
	"net/netip"
	"slices"
	"strings"
)

// This file tells Sluice if a request's address is a proxy's. A proxy is often inside a route's allowed_networks, so its own address
// would admit all its clients. The rule is the gateway's.

var sharedAddressSpace = netip.MustParsePrefix("100.64.0.0/10") // RFC 6598

// isProxy reports whether ip, which the application takes for the client's address, belongs to a proxy. configured means that it
// comes from [AuthOptions.ClientIP].
func isProxy(r *http.Request, ip netip.Addr, configured bool) bool {
	ip = plain(ip)
	entries := forwardedFor(r.Header)
	// Middleware that copies a header into RemoteAddr has no port for it.
	peer, _ := netip.ParseAddrPort(r.RemoteAddr)
	isPeer := peer.Port() != 0 && plain(peer.Addr()) == ip
	namesItself := configured && len(entries) > 0 && entries[0] == ip // the client runs on the proxy's machine
	if isPeer && !namesItself {
		return hasForwardingHeader(r.Header)
	}
	at := slices.Index(entries, ip)
	// A public address that names further clients is an office's own proxy.
	return at >= 0 && !isPublic(ip) && slices.ContainsFunc(entries[at:], func(behind netip.Addr) bool { return behind != ip })
}

// forwardedFor returns the entries of X-Forwarded-For, the last one first. An entry that is not an address is the zero address.
func forwardedFor(h http.Header) (entries []netip.Addr) {
	for entry := range strings.SplitSeq(strings.Join(h.Values("X-Forwarded-For"), ","), ",") {
		entry = strings.TrimSpace(entry)
		if entry == "" {
			continue
		}
		addr, _ := netip.ParseAddr(strings.Trim(entry, "[]"))
		if withPort, err := netip.ParseAddrPort(entry); err == nil {
			addr = withPort.Addr()
		}
		entries = append(entries, plain(addr))
	}
	slices.Reverse(entries)
	return entries
}

func hasForwardingHeader(h http.Header) bool {
	for name := range h {
		if name == "Forwarded" || name == "X-Real-Ip" || strings.HasPrefix(name, "X-Forwarded-") || strings.HasPrefix(name, "X-Original-") {
			return true
		}
	}
	return false
}

func isPublic(ip netip.Addr) bool {
	return !ip.IsPrivate() && !ip.IsLoopback() && !ip.IsLinkLocalUnicast() && !sharedAddressSpace.Contains(ip)
}

func plain(ip netip.Addr) netip.Addr { return ip.Unmap().WithZone("") }
