package authapi

import (
	"net/http"

	"sluice/authapi/edge"
	"sluice/authapi/operator/consequence"
	"sluice/authapi/web"
)

// withWarnings makes the changes among routes respond with the warnings that their caller may get.
func (s *Server) withWarnings(routes []edge.Endpoint) []edge.Endpoint {
	source := consequence.Source{State: s.cfg.State, Settings: s.Edge, Clock: s.cfg.Clock, Limits: s.cfg.Limits}
	for i, r := range routes {
		if r.Method == http.MethodGet || r.Layer != edge.LayerManaging {
			continue
		}
		routes[i].Handle = func(c *edge.Call) error {
			c.Watch(source.Watch(c.Principal, web.WarningWriter(c.HTTP.Response.Header.Add)))
			return r.Handle(c)
		}
	}
	return routes
}
