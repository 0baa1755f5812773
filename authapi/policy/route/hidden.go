package route

import (
	"net/http"
	"strings"
)

// A route with a host wins over every route without one, however narrow. An exact host wins over a wildcard in the same way.
// This file finds the routes that lose.

// MetadataPath is where a protected resource's metadata (RFC 9728) is. The documents of single paths are below it.
const MetadataPath = "/.well-known/oauth-protected-resource"

// Hiders returns the routes that get requests for r's path only because of their host. It returns at most one for each host.
// A route with r's own path or a narrower one replaces r on purpose, and does not count.
func (m *Matcher) Hiders(r *CompiledRoute) (hiders []*CompiledRoute) {
	const anySegment = `/\` // no route's path has it
	path := strings.Join(r.parts, anySegment)
	samples := []string{path}
	if !r.exact {
		samples = append(samples, path+anySegment)
	}
	hidden := map[string]bool{} // by host
	for _, other := range m.routes {
		winsByHost := other.hostRank > r.hostRank && HostCovers(r.host, []byte(other.host))
		if !winsByHost || hidden[other.host] || !r.narrower(&other.pattern) || r.KeepsMetadataFrom(other) {
			continue
		}
		for _, sample := range samples {
			if other.covers([]byte(sample), nil, 0) && m.Covering(other.host, sample) == other {
				hiders, hidden[other.host] = append(hiders, other), true
				break
			}
		}
	}
	return hiders
}

// KeepsMetadataFrom reports whether r lets Sluice serve the metadata although a broader route wins by its host. Clients read the
// metadata before they have a credential, so an application can serve it only at a route that is open to everybody.
func (r *CompiledRoute) KeepsMetadataFrom(winner *CompiledRoute) bool {
	if r.Upstreams != nil || !strings.HasPrefix(r.Path+"/", MetadataPath+"/") || !r.narrower(&winner.pattern) {
		return false
	}
	rule := winner.rule([]byte(http.MethodGet))
	return winner.Upstreams == nil || rule == nil || !rule.Anonymous
}
