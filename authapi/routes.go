package authapi

import "slices"

// routeTable is every route that Sluice itself answers.
func (s *Server) routeTable() []route {
	return slices.Concat(s.edgeRoutes(), s.limits.Routes(), s.accounts.Routes(), s.organizations.Routes(), s.providers.Routes())
}

// edgeRoutes are the rows of this half: checks of health, documents, and the forward-auth check.
func (s *Server) edgeRoutes() []route {
	return append(verifyRoutes(), []route{
		{method: "GET", pattern: "/livez", handle: handleLivez, query: anyQuery, layer: layerNone},
		{method: "GET", pattern: "/readyz", handle: s.handleReadyz, query: anyQuery, layer: layerNone},
		{method: "GET", pattern: "/api/v1/health", handle: s.handleHealth, query: anyQuery},
		{method: "GET", pattern: "/openapi.json", handle: handleOpenAPI, layer: layerDocuments},
	}...)
}
