package conn

import (
	"bytes"
	"sync/atomic"

	"sluice/authapi/web"
)

// malformed counts client addresses from trusted proxies that could not be parsed.
type malformed struct {
	forwardedFor, forwarded, proxyProtocol atomic.Uint64
}

// MalformedCount counts the unusable client addresses that trusted proxies have sent. Such a request counts for the peer. A
// malformed PROXY header closes the connection.
type MalformedCount struct {
	Source string // "x-forwarded-for", "forwarded" or "proxy_protocol"
	Count  uint64
}

// MalformedAddresses returns one count for each source. Safe for concurrent use.
func (ac *Acceptor) MalformedAddresses() []MalformedCount {
	return []MalformedCount{
		{"x-forwarded-for", ac.malformed.forwardedFor.Load()},
		{"forwarded", ac.malformed.forwarded.Load()},
		{"proxy_protocol", ac.malformed.proxyProtocol.Load()},
	}
}

// hop is one element of a Forwarded header (RFC 7239): what one proxy says of the request that it got. Parts that it leaves out
// are nil.
type hop struct {
	node, proto, host []byte
}

// lastElement returns where the last element of a list begins, ignoring commas in quoted strings. Reading from the right is
// safe whatever the client wrote: the proxy's element is well-formed and comes last.
func lastElement(line []byte) int {
	quoted := false
	for i := len(line) - 1; i >= 0; i-- {
		switch line[i] {
		case '"':
			if !escaped(line, i) {
				quoted = !quoted
			}
		case ',':
			if !quoted {
				return i + 1
			}
		}
	}
	return 0
}

// escaped reports whether an odd number of backslashes stands before b[i].
func escaped(b []byte, i int) bool {
	n := 0
	for i--; i >= 0 && b[i] == '\\'; i-- {
		n++
	}
	return n%2 == 1
}

// parseHop parses one element: name=value pairs separated by semicolons, each name at most once. Addresses, hosts and schemes
// need no escapes, so a quoted string with an escape counts as empty. Spaces around pairs are accepted, because some proxies
// write them.
func parseHop(b []byte) (h hop, ok bool) {
	for {
		b = web.TrimSpace(b)
		if len(b) == 0 {
			return h, true
		}
		if b[0] == ';' {
			b = b[1:]
			continue
		}
		eq := 0
		for eq < len(b) && web.IsTokenChar(b[eq]) {
			eq++
		}
		if eq == 0 || eq == len(b) || b[eq] != '=' {
			return hop{}, false
		}
		name := b[:eq]
		value, rest, ok := forwardedValue(b[eq+1:])
		if !ok {
			return hop{}, false
		}
		if b = web.TrimSpace(rest); len(b) > 0 && b[0] != ';' {
			return hop{}, false
		}
		var part *[]byte
		switch {
		case web.EqualFold(name, "for"):
			part = &h.node
		case web.EqualFold(name, "proto"):
			part = &h.proto
		case web.EqualFold(name, "host"):
			part = &h.host
		default:
			continue
		}
		if *part != nil {
			return hop{}, false
		}
		*part = value
	}
}

// forwardedValue takes a token or a quoted string off b. The value is never nil.
func forwardedValue(b []byte) (value, rest []byte, ok bool) {
	if len(b) == 0 {
		return nil, nil, false
	}
	if b[0] != '"' {
		// The standard requires quotes around colons and brackets, but some proxies omit them.
		n := 0
		for n < len(b) && (web.IsTokenChar(b[n]) || b[n] == ':' || b[n] == '[' || b[n] == ']') {
			n++
		}
		return b[:n:n], b[n:], n > 0
	}
	for i := 1; i < len(b); i++ {
		switch b[i] {
		case '"':
			if v := b[1:i:i]; bytes.IndexByte(v, '\\') < 0 {
				return v, b[i+1:], true
			}
			return []byte{}, b[i+1:], true
		case '\\':
			i++
		}
	}
	return nil, nil, false
}

// plainNode drops a port that only the proxy knows the meaning of ("192.0.2.1:_x").
func plainNode(node []byte) []byte {
	if i := bytes.LastIndexByte(node, ':'); i > 0 && i+1 < len(node) && node[i+1] == '_' {
		return node[:i]
	}
	return node
}
