package gateway

import (
	"cmp"
	"strings"
)

// An application behind the gateway writes URLs with the upstream's host and path. The gateway replaces them with the path that
// clients have to request. A URL that is only a path stays unchanged, because applications that know their public path write it
// correctly.

// clientAddress returns an address of a response's header as the client has to write it: a path if it leads to an upstream of
// the route. Other addresses are returned as they are.
func (x *exchange) clientAddress(address string) string {
	scheme, host, path, ok := cutAddress(address)
	if !ok {
		return address
	}
	front := ""
	if x.route.Settings.StripPrefix {
		front = cmp.Or(x.prefix, x.route.Prefix().Path)
	}
	for _, u := range x.route.pool.all {
		if !x.meant(u, scheme, host) {
			continue
		}
		rest, below := strings.CutPrefix(path, u.Base)
		if !below || rest != "" && !strings.ContainsRune("/?#", rune(rest[0])) {
			continue // it is beside the upstream's path
		}
		if front == "" && (rest == "" || rest[0] != '/') {
			rest = "/" + rest
		}
		rest = front + rest
		// Browsers leave tabs out and take what begins with two slashes, of either kind, for another host.
		if len(rest) > 1 && (rest[1] == '/' || rest[1] == '\\') || strings.Contains(rest, "\t") {
			return address
		}
		return rest
	}
	return address
}

// meant reports whether scheme and host are those of an upstream. An application may also have taken the scheme from
// X-Forwarded-Proto. Otherwise, https in place of http on the default ports does not match: it may be the application's
// redirect to TLS.
func (x *exchange) meant(u *upstream, scheme, host string) bool {
	if scheme == "" || scheme == u.Scheme {
		return strings.EqualFold(withoutPort(u.Scheme, host), withoutPort(u.Scheme, u.Host))
	}
	return strings.EqualFold(host, u.Host) && (scheme == x.scheme || unusualPort(host))
}

// cutAddress divides an address with a host. scheme is "" if it has none. ok is false for every other address.
func cutAddress(address string) (scheme, host, path string, ok bool) {
	scheme, rest, found := strings.Cut(address, "//")
	if scheme = strings.ToLower(scheme); !found || scheme != "" && scheme != "http:" && scheme != "https:" {
		return "", "", "", false
	}
	end := strings.IndexAny(rest, `/?#\`)
	if end < 0 {
		end = len(rest)
	}
	return strings.TrimSuffix(scheme, ":"), rest[:end], rest[end:], true
}

// withoutPort drops the port that is the scheme's usual one.
func withoutPort(scheme, host string) string {
	if scheme == "https" {
		return strings.TrimSuffix(host, ":443")
	}
	return strings.TrimSuffix(host, ":80")
}

// unusualPort reports whether host has a port other than 80 and 443.
func unusualPort(host string) bool {
	return strings.LastIndexByte(host, ':') > strings.LastIndexByte(host, ']') && !strings.HasSuffix(host, ":80") && !strings.HasSuffix(host, ":443")
}

// clientRefresh is clientAddress for a Refresh header: seconds, and an address after "url=", which may be in quotes.
func (x *exchange) clientRefresh(text string) string {
	at := strings.IndexAny(text, ";,")
	if at < 0 {
		return text
	}
	skip := func(i int) int {
		for i < len(text) && (text[i] == ' ' || text[i] == '\t') {
			i++
		}
		return i
	}
	at = skip(at + 1)
	if len(text) >= at+3 && strings.EqualFold(text[at:at+3], "url") {
		if equals := skip(at + 3); equals < len(text) && text[equals] == '=' {
			at = skip(equals + 1)
		}
	}
	end := len(text)
	if at < end && (text[at] == '"' || text[at] == '\'') {
		quote := text[at]
		at++
		if i := strings.IndexByte(text[at:], quote); i >= 0 {
			end = at + i
		}
	}
	return text[:at] + x.clientAddress(text[at:end]) + text[end:]
}

// readdress returns the value of a response's header with its URL rewritten for the client.
func (x *exchange) readdress(name, value []byte) []byte {
	switch string(name) {
	case "Location", "Content-Location":
		return []byte(x.clientAddress(string(value)))
	case "Refresh":
		return []byte(x.clientRefresh(string(value)))
	}
	return value
}
