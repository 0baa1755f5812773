package web

import (
	"crypto/rand"
	"net/netip"
	"strings"
	"time"

	"github.com/oklog/ulid/v2"
)

// Types of ids: an id is "<type>_" and a ULID in lower case.
const (
	IDUser         = "usr"
	IDOrganization = "org"
	IDKey          = "key"
	IDSession      = "ses"
	IDEvent        = "evt"
	IDToken        = "tok"
)

// NewID returns a new id of this kind. Ids of one kind sort by now, to the millisecond.
func NewID(kind string, now time.Time) string {
	// MustNew panics only if crypto/rand fails, which it does not, or after the year 10889.
	return kind + "_" + strings.ToLower(ulid.MustNew(ulid.Timestamp(now), rand.Reader).String())
}

// FormatTime renders Unix milliseconds as RFC 3339 in UTC, in whole seconds: every time that a client sees has this form.
func FormatTime(millis int64) string {
	return time.UnixMilli(min(millis, LastTime)).UTC().Format(time.RFC3339)
}

// LastTime is the last second that RFC 3339 can write in UTC, in Unix milliseconds. Other systems use it for "never".
const LastTime = 253402300799_000

// TimeOrNull is FormatTime for times that may be unset (0).
func TimeOrNull(millis int64) *string {
	if millis == 0 {
		return nil
	}
	return new(FormatTime(millis))
}

// ParseTime reads RFC 3339 in any zone into Unix milliseconds.
func ParseTime(s string) (millis int64, ok bool) {
	t, err := time.Parse(time.RFC3339, s)
	if err != nil || t.Year() < 1970 || t.Year() > 9999 {
		return 0, false
	}
	return t.UnixMilli(), true
}

// TextOrNull returns a pointer to s, or nil if s is empty.
func TextOrNull(s string) *string {
	if s == "" {
		return nil
	}
	return &s
}

// PlainID reports whether s could be an id. Any other text needs no look-up.
func PlainID(s string) bool {
	if s == "" || len(s) > 64 {
		return false
	}
	for _, ch := range []byte(s) {
		if (ch < 'a' || ch > 'z') && (ch < '0' || ch > '9') && ch != '_' {
			return false
		}
	}
	return true
}

// RequestIDMax bounds a request id that a trusted proxy chose.
const RequestIDMax = 64

// Crockford is Crockford's base 32 alphabet in lower case.
const Crockford = "0123456789abcdefghjkmnpqrstvwxyz"

// Lengths of the IPv6 networks that count as one address. The default is the least that one subscriber gets.
const (
	DefaultIPv6Prefix = 64
	MinIPv6Prefix     = 32
	MaxIPv6Prefix     = 128
)

// ClientNetwork returns the addresses that count as one client with addr: an IPv4 address alone, or an IPv6 network of ipv6Prefix bits.
func ClientNetwork(addr netip.Addr, ipv6Prefix int) netip.Prefix {
	network, _ := addr.Prefix(min(ipv6Prefix, addr.BitLen())) // it fails only for a length out of range
	return network
}

// AddressKey returns the bytes that stand for the [ClientNetwork] in limits and counts. The result lies in buf. That of an IPv6 network
// has at least eight bytes, so it never equals that of an IPv4 address.
func AddressKey(addr netip.Addr, ipv6Prefix int, buf *[16]byte) []byte {
	if addr.Is4() {
		a := addr.As4()
		return append(buf[:0], a[:]...)
	}
	a := ClientNetwork(addr, ipv6Prefix).Addr().As16()
	return append(buf[:0], a[:max(8, (ipv6Prefix+7)/8)]...)
}
