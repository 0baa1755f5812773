package web

import (
	"errors"
	"fmt"
	"net/netip"
	"strconv"
)

// ErrNoNetwork means that a text is neither an address nor a network.
var ErrNoNetwork = errors.New("want an address or a network, as in 203.0.113.0/24")

// ParseAllowedNetwork reads an entry of a key's or a route's allowed_networks. It refuses a network with host bits, because its author
// may have meant one address. For every other mistake, the error is ErrNoNetwork.
func ParseAllowedNetwork(text string) (netip.Prefix, error) {
	if addr, err := netip.ParseAddr(text); err == nil {
		text += "/" + strconv.Itoa(addr.BitLen())
	}
	prefix, err := netip.ParsePrefix(text)
	switch {
	case err != nil:
		return netip.Prefix{}, ErrNoNetwork
	case prefix != prefix.Masked():
		return netip.Prefix{}, fmt.Errorf("has %s: write %s for the network or %s for the address", prefix, prefix.Masked(), prefix.Addr())
	case prefix.Addr().Is4In6(): // clients' addresses are compared as IPv4
		return netip.PrefixFrom(prefix.Addr().Unmap(), prefix.Bits()-96), nil
	}
	return prefix, nil
}
