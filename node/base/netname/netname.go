// Package netname parses network addresses as operators write them.
//
// These are a host and a port ([Problem]), a peer or an SRV record ([EntryProblem]), a Unix socket ([SocketPath]), a network
// ([ParsePrefix]), a URL ([URLProblem]) and a web page's origin ([OriginProblem]).
//
// A function that ends with Problem returns a sentence for the operator, or "" if the name is valid. The caller adds the setting
// and its line.
//
// Nothing here uses the network, so a configuration can be checked on any machine.
package netname

import (
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"sluice/node/base/logging"
)

var (
	srvRecord = regexp.MustCompile(`^[A-Za-z0-9_]([A-Za-z0-9._-]{0,251}[A-Za-z0-9])?\.?$`)
	hostName  = regexp.MustCompile(`^[a-z0-9]([a-z0-9._-]{0,251}[a-z0-9])?$`)
)

// IsHost reports whether text is a host name in lower case. It may have underscores, as the names of Swarm and Compose do.
func IsHost(text string) bool { return hostName.MatchString(text) }

// HTTPHost returns a host as clients write it in the header Host: a name in lower case, or an IPv6 address in its shortest form and
// in brackets, which text may leave out. It returns "" if text is neither.
func HTTPHost(text string) string {
	if IsHost(text) {
		return text
	}
	if strings.HasPrefix(text, "[") && strings.HasSuffix(text, "]") {
		text = text[1 : len(text)-1]
	}
	address, err := netip.ParseAddr(text)
	if err != nil || !address.Is6() || address.Zone() != "" {
		return ""
	}
	return "[" + address.String() + "]"
}

// HTTPHosts returns the [HTTPHost] of each text.
func HTTPHosts(texts []string) []string {
	hosts := slices.Clone(texts)
	for i, text := range hosts {
		hosts[i] = HTTPHost(text)
	}
	return hosts
}

// OriginProblem says what is wrong with a web page's origin, "" if nothing is. Browsers spell one in one way only, and it is
// compared whole. Apps and browser extensions have schemes of their own, as in capacitor://localhost.
func OriginProblem(origin string) string {
	if origin == "*" || origin == "null" {
		return fmt.Sprintf("%s would let every web page act for its visitors: name the origins", logging.Quote(origin))
	}
	u, err := url.Parse(origin)
	if err != nil || u.Scheme == "" || u.Host == "" {
		return fmt.Sprintf("want a scheme, a host and perhaps a port, as in https://app.example.com, not %s", logging.Quote(origin))
	}
	port := u.Port()
	if u.Scheme == "https" && port == "443" || u.Scheme == "http" && port == "80" {
		return fmt.Sprintf("want no port if it is the scheme's default, because browsers omit it, in %s", logging.Quote(origin))
	}
	if want := u.Scheme + "://" + strings.ToLower(u.Host); origin != want {
		return fmt.Sprintf("want %s, as browsers spell it, not %s", logging.Quote(want), logging.Quote(origin))
	}
	return ""
}

// ParsePrefix reads an address or a prefix; an address is the prefix that holds only it.
func ParsePrefix(text string) (netip.Prefix, error) {
	if address, err := netip.ParseAddr(text); err == nil {
		address = address.Unmap().WithZone("")
		return netip.PrefixFrom(address, address.BitLen()), nil
	}
	prefix, err := netip.ParsePrefix(text)
	if err != nil {
		return netip.Prefix{}, fmt.Errorf("parse prefix: %w", err)
	}
	return prefix.Masked(), nil
}

// EntryProblem says what is wrong with an entry of initial_members or join, "" if nothing is.
func EntryProblem(entry string) string {
	name, srv := SRVName(entry)
	switch {
	case !srv:
		return Problem(entry, false)
	case !srvRecord.MatchString(name):
		return fmt.Sprintf("want the name of an SRV record, as in srv:_peer._tcp.sluice.example.com, not %s", logging.Quote(entry))
	}
	return ""
}

// Problem says what is wrong with a host:port, "" if nothing is. Only what is listened on may lack a host, name the
// wildcard address or port 0, which lets the system choose.
func Problem(address string, listen bool) string {
	host, portText, err := net.SplitHostPort(address)
	if err != nil {
		return fmt.Sprintf("want host:port, not %s", logging.Quote(address))
	}
	port, err := strconv.ParseUint(portText, 10, 16)
	if err != nil || port == 0 && !listen {
		return fmt.Sprintf("want a port of 1 to 65535 in %s", logging.Quote(address))
	}
	ip, err := netip.ParseAddr(host)
	switch {
	case listen && (host == "" || host == "localhost" || err == nil):
		return ""
	case listen:
		return fmt.Sprintf("want an IP address of this machine, or none for all of them, in %s", logging.Quote(address))
	case err == nil && ip.IsUnspecified() || host == "":
		return fmt.Sprintf("want an address that other nodes can reach, not %s", logging.Quote(address))
	case err != nil && !hostName.MatchString(strings.ToLower(host)):
		return fmt.Sprintf("want an IP address or a host name in %s", logging.Quote(address))
	}
	return ""
}

// WithPort adds listen's port to an advertised host that has no port. An IPv6 address without brackets that ends with this port
// was probably meant to include it. Such an address is returned unchanged, and validation refuses it.
func WithPort(address, listen string) string {
	_, port, err := net.SplitHostPort(listen)
	if err != nil || address == "" {
		return address
	}
	if _, _, err := net.SplitHostPort(address); err == nil {
		return address
	}
	host, bracketed := address, strings.HasPrefix(address, "[") && strings.HasSuffix(address, "]")
	if bracketed {
		host = address[1 : len(address)-1]
	}
	ip, err := netip.ParseAddr(host)
	switch {
	case err == nil && ip.Is6() && !bracketed && strings.HasSuffix(host, ":"+port):
		return address
	case err != nil && strings.ContainsAny(address, "[]:"):
		return address
	}
	return net.JoinHostPort(host, port)
}

// Wildcard reports whether address stands for every address of the machine.
func Wildcard(address string) bool {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return false
	}
	ip, err := netip.ParseAddr(host)
	return host == "" || err == nil && ip.IsUnspecified()
}

// SameHost is the host of one address with the port of another, "" if either is invalid.
func SameHost(host, port string) string {
	h, _, err := net.SplitHostPort(host)
	if err != nil {
		return ""
	}
	_, p, err := net.SplitHostPort(port)
	if err != nil {
		return ""
	}
	return net.JoinHostPort(h, p)
}

// Collide reports whether two listeners would want the same port of the same address.
func Collide(a, b string) bool {
	hostA, portA, errA := net.SplitHostPort(a)
	hostB, portB, errB := net.SplitHostPort(b)
	if errA != nil || errB != nil || portA != portB || portA == "0" {
		return false
	}
	return hostA == hostB || Wildcard(a) || Wildcard(b)
}

// URLProblem says what is wrong with an http or https URL, "" if nothing is. With secure, http is for this machine alone: what
// goes to a provider must not be read on its way.
func URLProblem(text string, secure bool) string {
	u, err := url.Parse(text)
	switch {
	case err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "" || u.Opaque != "":
		return fmt.Sprintf("want an http or https URL, not %s", logging.Quote(text))
	case u.User != nil:
		return "must not contain a user name or password"
	case u.Fragment != "" || u.RawQuery != "" && !secure:
		return fmt.Sprintf("must have no query and no fragment: %s", logging.Quote(text))
	case secure && u.Scheme == "http" && !Loopback(u.Hostname()):
		return fmt.Sprintf("want https, not %s", logging.Quote(text))
	}
	if port := u.Port(); port != "" {
		if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
			return fmt.Sprintf("want a port of 1 to 65535 in %s", logging.Quote(text))
		}
	}
	return ""
}

// Loopback reports whether host is this machine.
func Loopback(host string) bool {
	ip, err := netip.ParseAddr(host)
	return host == "localhost" || err == nil && ip.IsLoopback()
}

// srvPrefix begins an entry that names an SRV record. The entry is not a URL: it has no path, user or port.
const srvPrefix = "srv:"

// SRVName returns the SRV record in an entry, and reports whether the entry names one.
func SRVName(entry string) (name string, ok bool) { return strings.CutPrefix(entry, srvPrefix) }

// SocketPrefix begins an admin.listen that is a path.
const SocketPrefix = "unix:"

// SocketPath returns the path in an admin.listen value, and reports whether the value names a Unix socket.
func SocketPath(address string) (path string, ok bool) {
	return strings.CutPrefix(address, SocketPrefix)
}

// Prefixes reads addresses and CIDR prefixes.
func Prefixes(texts []string) ([]netip.Prefix, error) {
	var out []netip.Prefix
	for _, text := range texts {
		prefix, err := netip.ParsePrefix(text)
		if err != nil {
			addr, err := netip.ParseAddr(text)
			if err != nil {
				return nil, fmt.Errorf("trusted_proxies: %q is neither an address nor a prefix", text)
			}
			addr = addr.Unmap()
			prefix = netip.PrefixFrom(addr, addr.BitLen())
		}
		if prefix.Addr().Is4In6() && prefix.Bits() >= 96 { // as addresses are compared
			prefix = netip.PrefixFrom(prefix.Addr().Unmap(), prefix.Bits()-96)
		}
		out = append(out, prefix)
	}
	return out, nil
}
