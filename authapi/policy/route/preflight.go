package route

import (
	"net/http"

	"sluice/authapi/web"
)

// PreflightRule is for a browser's question whether a page may send a request. It comes without a credential (Fetch standard,
// section 4.8), and the application answers it.
var PreflightRule = &Rule{Anonymous: true, Cost: 1}

// preflight reports whether the request is a browser's question whether a page may send another one. overrides are its other methods.
func (q *Request) preflight(overrides []string) bool {
	return string(q.Method) == http.MethodOptions && len(overrides) == 0 && !q.HasBody && q.Client.Preflight()
}

var nodeForwardsNone = web.NewSetting("cors.forward_preflights", false)

// PreflightsOff returns the setting that keeps the route from forwarding preflights without a credential, or "" if there is none.
// noPreflights is as in [Request].
func (r *CompiledRoute) PreflightsOff(noPreflights bool) web.Setting {
	switch {
	case r.forwardPreflights == nil && noPreflights:
		return nodeForwardsNone
	case r.forwardPreflights == nil, *r.forwardPreflights:
		return ""
	}
	return r.Setting("forward_preflights", false)
}
