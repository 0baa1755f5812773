package route

import (
	"net/http"
	"strings"
)

// MetadataPath is where a protected resource's metadata (RFC 9728) is. The documents of single paths are below it.
const MetadataPath = "/.well-known/oauth-protected-resource"

// ServesMetadata reports whether the route only lets Sluice serve its own document, which is always public.
func (r *CompiledRoute) ServesMetadata() bool {
	return r.Upstreams == nil && strings.HasPrefix(r.Path+"/", MetadataPath+"/")
}

// KeepsMetadataFrom reports whether r lets Sluice serve the metadata although a broader route wins by its host. Clients read the
// metadata before they have a credential, so an application can serve it only at a route that is open to everybody.
func (r *CompiledRoute) KeepsMetadataFrom(winner *CompiledRoute) bool {
	if !r.ServesMetadata() || !r.narrower(&winner.pattern) {
		return false
	}
	rule := winner.rule([]byte(http.MethodGet))
	return winner.Upstreams == nil || rule == nil || !rule.Anonymous
}
