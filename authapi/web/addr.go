package web

import (
	"bytes"
	"net/netip"
	"strconv"
)

// ParseAddr parses an IP address without a zone, and reports whether text is one. It accepts the same addresses as
// [netip.ParseAddr], and allocates nothing for them. That function would need a copy of text on the heap.
func ParseAddr(text []byte) (netip.Addr, bool) {
	var head, tail [16]byte
	if bytes.IndexByte(text, ':') < 0 {
		if !parseIPv4(head[:], text) {
			return netip.Addr{}, false
		}
		return netip.AddrFrom4([4]byte(head[:])), true
	}
	// "::" stands for at least one group of zeros (RFC 4291, section 2.2).
	before, after, shortened := bytes.Cut(text, []byte("::"))
	n, headOK := parseGroups(&head, before, !shortened)
	m, tailOK := parseGroups(&tail, after, true)
	if !headOK || !tailOK || shortened && n+m >= len(head) || !shortened && n != len(head) {
		return netip.Addr{}, false
	}
	copy(head[len(head)-m:], tail[:m])
	return netip.AddrFrom16(head), true
}

// parseIPv4 writes the four numbers of a dotted address to the start of to. It refuses leading zeros, which some programs read as
// octal.
func parseIPv4(to, text []byte) bool {
	field, n, digits := 0, 0, 0
	for _, c := range text {
		leadingZero := digits > 0 && n == 0
		switch {
		case c >= '0' && c <= '9' && !leadingZero:
			n, digits = 10*n+int(c-'0'), digits+1
			to[field] = byte(n)
		case c == '.' && digits > 0 && field < 3:
			field, n, digits = field+1, 0, 0
		default:
			return false
		}
		if n > 255 {
			return false
		}
	}
	return field == 3 && digits > 0
}

// parseGroups writes hexadecimal groups that are separated by colons to the start of to, and returns the number of bytes. If text
// is the end of an address, its last 4 bytes may be written as an IPv4 address.
func parseGroups(to *[16]byte, text []byte, isEnd bool) (n int, ok bool) {
	for more := len(text) > 0; more; n += 2 {
		var group []byte
		group, text, more = bytes.Cut(text, []byte(":"))
		if isEnd && !more && bytes.IndexByte(group, '.') >= 0 {
			return n + 4, n+4 <= len(to) && parseIPv4(to[n:], group)
		}
		bits, err := strconv.ParseUint(string(group), 16, 16)
		if err != nil || len(group) > 4 || n == len(to) {
			return 0, false
		}
		to[n], to[n+1] = byte(bits>>8), byte(bits)
	}
	return n, true
}
