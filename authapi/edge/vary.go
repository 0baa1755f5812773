package edge

import (
	"net/http"
	"slices"
	"strings"

	"sluice/authapi/policy/route"
	"sluice/authapi/web"
	"sluice/authapi/web/header"
)

// This file tells caches that a route's responses depend on the caller. Refusals need that too: some caches ignore no-store, and
// would give one caller's 401 to everybody.

// varyLists returns the headers in which each route takes credentials, by [route.CompiledRoute.Slot]. The first list has those
// of all routes.
func varyLists(routes []*route.CompiledRoute) [][]byte {
	lists := make([][]byte, len(routes)+1)
	var all []string
	for _, r := range routes {
		names := r.CredentialHeaders()
		lists[r.Slot()] = []byte(strings.Join(names, ", "))
		all = append(all, names...)
	}
	slices.Sort(all)
	lists[0] = []byte(strings.Join(slices.Compact(all), ", "))
	return lists
}

// VaryByCredential adds the headers that may hold the request's credential to the response's Vary. Call it after the status is set.
func (c *Call) VaryByCredential() {
	h := &c.HTTP.Response.Header
	web.AddVary(h, c.routing.vary[c.to.need.Route.Slot()])
	// A cache may turn a WebSocket's handshake into a plain GET. Other requests have no subprotocols, so their responses need not say so.
	if c.Header.Has(header.SecWebSocketProtocol) {
		web.AddVary(h, []byte(SubprotocolHeader))
	}
}

// respondsForApplication reports whether the client may get Sluice's own response in place of an application's.
func (c *Call) respondsForApplication() bool {
	switch {
	case c.response.proxied(), c.to.kind == KindPreflight: // no credential changes Sluice's response to a preflight
		return false
	case c.to.isCheck(): // a proxy passes only refusals on
		return c.HTTP.Response.StatusCode() != http.StatusOK
	}
	return c.to.end == nil && !c.to.isProbe() // also if the request was refused before its route was known
}
