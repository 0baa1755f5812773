package node

import (
	"cmp"
	"net"
	"slices"
	"strings"

	"sluice/authapi/web/console"
	"sluice/node/config"
)

// WithEchoUpstream names the URL of an upstream that never serves a page. Its routes do not keep the console off the public
// listener. It is for `sluice dev`.
func WithEchoUpstream(url string) Option { return func(o *options) { o.echo = url } }

// listenerURL returns the URL of a TCP listener. If it listens on all addresses, the host is that of peerAddress.
func listenerURL(listen, peerAddress string, secure bool) string {
	host, port, _ := net.SplitHostPort(listen)
	if host == "" || net.ParseIP(host).IsUnspecified() {
		host, _, _ = net.SplitHostPort(peerAddress)
	}
	if secure {
		return "https://" + net.JoinHostPort(host, port)
	}
	return "http://" + net.JoinHostPort(host, port)
}

// publicURL returns where clients reach the API, for the examples that the console shows.
func publicURL(cfg *config.Config, peerAddress string) string {
	for _, name := range cfg.HTTP.ACME.Names() { // the certificates are not valid for the listener's address
		servesAPI := len(cfg.APIHosts) == 0 || slices.Contains(cfg.APIHosts, name)
		if cfg.PublicURL == "" && servesAPI {
			return "https://" + name
		}
	}
	return cmp.Or(strings.TrimRight(cfg.PublicURL, "/"), listenerURL(cfg.HTTP.Listen, peerAddress, cfg.HTTP.Secure()))
}

// consoleURL returns where the pages of other nodes find the console of the operators' listener ln, or "". A loopback address
// means the same to all nodes only if they run on one machine.
func consoleURL(cfg *config.Config, ln net.Listener, peerAddress string) string {
	if ln == nil {
		return ""
	}
	peerHost, _, _ := net.SplitHostPort(peerAddress)
	address, ok := ln.Addr().(*net.TCPAddr)
	if !ok || address.IP.IsLoopback() && !net.ParseIP(peerHost).IsLoopback() {
		return ""
	}
	return listenerURL(address.String(), peerAddress, cfg.Admin.TLSCert != "") + console.Path
}
