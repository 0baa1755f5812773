package route

import (
	"bytes"
	"strings"

	"sluice/authapi/web"
)

// wildcard begins the host of a route that covers each name with one more label.
const wildcard = "*."

// CutWildcard returns the host of a route without its leading "*.", and reports whether it had one.
func CutWildcard(host string) (domain string, found bool) { return strings.CutPrefix(host, wildcard) }

// HostCovers reports whether the host of a route covers a name, which is in the form of [HostOnly]. The route's host is in lower
// case. An empty one covers every name.
func HostCovers(host string, name []byte) bool {
	domain, isWildcard := CutWildcard(host)
	if !isWildcard {
		return host == "" || web.EqualFold(name, host)
	}
	dot := bytes.IndexByte(name, '.')
	return dot > 0 && web.EqualFold(name[dot+1:], domain)
}

// How exactly a route names its host. The more exact route wins, whatever the paths are.
const (
	rankAnyHost = iota
	rankWildcard
	rankOneHost
)

func rankOfHost(host string) int {
	switch {
	case host == "":
		return rankAnyHost
	case strings.HasPrefix(host, wildcard):
		return rankWildcard
	}
	return rankOneHost
}

// serves reports whether the route is for a host.
func (r *CompiledRoute) serves(host []byte) bool {
	return r.host == "" || HostCovers(r.host, host) || string(host) == string(anyHost)
}

// firstOfHost returns the first route that names a host, exactly or by a wildcard. It returns nil if there is no such route.
func (m *Matcher) firstOfHost(host []byte) *CompiledRoute {
	for _, r := range m.routes {
		if r.host != "" && r.serves(host) {
			return r
		}
	}
	return nil
}
