package web

import (
	"net/netip"
	"net/url"
)

// OnLoopback reports whether a URL names this machine, as the public URL of a development cluster does.
func OnLoopback(text string) bool {
	u, err := url.Parse(text)
	return err == nil && LoopbackHost(u.Hostname())
}

// LoopbackHost reports whether a host is this machine.
func LoopbackHost(host string) bool {
	ip, _ := netip.ParseAddr(host) // the zero address is not loopback
	return ip.IsLoopback() || host == "localhost"
}

// SameButLoopbackPort reports whether two URLs are equal, or are on loopback and differ only in their port. The ports of a
// development cluster may change between starts. RFC 8252, section 7.3, treats redirect URIs in the same way.
func SameButLoopbackPort(a, b string) bool {
	if a == b {
		return true
	}
	x, errA := url.Parse(a)
	y, errB := url.Parse(b)
	if errA != nil || errB != nil || x.Hostname() != y.Hostname() || !OnLoopback(a) {
		return false
	}
	x.Host = y.Host
	return x.String() == y.String()
}
