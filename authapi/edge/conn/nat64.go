package conn

import (
	"cmp"
	"net/netip"
	"slices"
)

// wellKnownNAT64 is the prefix that translators use unless they have one of their own (RFC 6052, section 2.1).
var wellKnownNAT64 = netip.MustParsePrefix("64:ff9b::/96")

// Untranslated returns the IPv4 address that a NAT64 translator embedded in a, otherwise a itself. IPv6 addresses count by network,
// so all clients of a translator would otherwise count as one. Trust must be decided before this call, or a sender in the
// translator's prefix could pose as any proxy.
func (ac *Acceptor) Untranslated(a netip.Addr) netip.Addr {
	if !a.Is6() {
		return a
	}
	for _, p := range ac.nat64 {
		if p.Contains(a) {
			return embeddedIPv4(a, p.Bits())
		}
	}
	return a
}

// nat64Prefixes returns all prefixes of translators, the longest first: one may lie within another.
func nat64Prefixes(configured []netip.Prefix) []netip.Prefix {
	all := append([]netip.Prefix{wellKnownNAT64}, configured...)
	slices.SortStableFunc(all, func(a, b netip.Prefix) int { return cmp.Compare(b.Bits(), a.Bits()) })
	return all
}

// ValidNAT64Bits reports whether a prefix of that length can hold IPv4 addresses (RFC 6052, section 2.2).
func ValidNAT64Bits(bits int) bool {
	switch bits {
	case 32, 40, 48, 56, 64, 96:
		return true
	}
	return false
}

// embeddedIPv4 reads the four bytes after a prefix. The ninth byte of the address is never one of them.
func embeddedIPv4(a netip.Addr, bits int) netip.Addr {
	from := a.As16()
	var to [4]byte
	at := bits / 8
	for i := range to {
		if at == 8 {
			at++
		}
		to[i] = from[at]
		at++
	}
	return netip.AddrFrom4(to)
}
