package authapi

import (
	"net/http"
	"strings"

	"sluice/authapi/edge"
	"sluice/authapi/internal/consequence"
	"sluice/authapi/internal/header"
	"sluice/authapi/web"
)

// withWarnings makes the changes among routes respond with the warnings that their caller may get.
func (s *Server) withWarnings(routes []edge.Route) []edge.Route {
	source := consequence.Source{State: s.cfg.State, Settings: s.edge, Clock: s.cfg.Clock, Limits: s.cfg.Limits}
	for i, r := range routes {
		if r.Method == http.MethodGet || r.Layer != edge.LayerManaging {
			continue
		}
		routes[i].Handle = func(c *edge.Call) error {
			if !isCommandOf011(c) {
				c.Watch(source.Watch(c.Principal, web.WarningWriter(c.HTTP.Response.Header.Add)))
			}
			return r.Handle(c)
		}
	}
	return routes
}

// isCommandOf011 reports whether the caller may be the command line of 0.11.0. That crashes if the public API sends a warning, and
// then loses the secret of a new key.
func isCommandOf011(c *edge.Call) bool {
	return len(c.Header.Get(header.XSluiceCall)) > 0 && strings.HasPrefix(c.UserAgent(), "Go-http-client/")
}
