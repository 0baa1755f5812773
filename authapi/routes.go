package authapi

import (
	"slices"

	"sluice/authapi/edge"
)

// routeTable is every route that Sluice itself answers.
func (s *Server) routeTable() []edge.Route {
	return slices.Concat(s.edgeRoutes(), edge.ResourceRoutes(), s.limits.Routes(), s.keyChecks().Routes(), s.accounts.Routes(), s.explain.Routes(),
		s.withWarnings(s.organizations.Routes()), s.usage.Routes(), s.withWarnings(s.owners.Routes()), s.withWarnings(s.balances.Routes()), s.providers.Routes())
}

// edgeRoutes returns the routes of the health checks, the OpenAPI document and the forward-auth check.
func (s *Server) edgeRoutes() []edge.Route {
	return append(edge.VerifyRoutes(), []edge.Route{
		{Method: "GET", Pattern: "/livez", Handle: handleLivez, Query: edge.AnyQuery, Layer: edge.LayerNone},
		{Method: "GET", Pattern: "/readyz", Handle: s.handleReadyz, Query: edge.AnyQuery, Layer: edge.LayerNone},
		{Method: "GET", Pattern: "/api/v1/health", Handle: s.handleHealth, Layer: edge.LayerAll, Query: edge.AnyQuery},
		{Method: "GET", Pattern: "/openapi.json", Handle: openAPIHandler(), Layer: edge.LayerDocuments},
	}...)
}
