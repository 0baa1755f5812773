package authapi

import (
	"net/http"
	"slices"

	"sluice/authapi/check/keycheck"
	"sluice/authapi/credential"
	"sluice/authapi/edge"
	"sluice/authapi/operator/consequence"
	"sluice/authapi/web"
	"sluice/authapi/web/openapi"
)

// Routes is every route that Sluice itself answers.
func (s *Server) Routes() []edge.Endpoint {
	routes := slices.Concat(s.edgeRoutes(), edge.ResourceRoutes(), s.Checks.Routes(), s.keyChecks().Routes(), s.Accounts.Routes(), s.Explain.Routes(),
		s.withWarnings(s.organizations.Routes()), s.Usage.Routes(), s.withWarnings(s.owners.Routes()), s.withWarnings(s.prepaid.Routes()), s.providers.Routes())
	for i, r := range routes {
		if slices.Contains(openWhileDisabled, r.Method+" "+r.Pattern) {
			routes[i].Waives |= credential.EnabledOrganization
		}
	}
	return routes
}

// openWhileDisabled lists the only calls at which a session in a disabled organization passes. They concern the user's own account,
// and lead to the user's other organizations. Signing in and refreshing need no session. Creating an organization is left out, or a
// suspended customer would be back with one call.
var openWhileDisabled = []string{
	"POST /api/v1/auth/logout", "POST /api/v1/auth/logout-all", "GET /api/v1/auth/sessions", "DELETE /api/v1/auth/sessions/{id}",
	"GET /api/v1/auth/me", "DELETE /api/v1/auth/me", "POST /api/v1/auth/password", "POST /api/v1/auth/me/email", "PUT /api/v1/auth/me/email",
	"POST /api/v1/auth/me/totp", "PUT /api/v1/auth/me/totp", "DELETE /api/v1/auth/me/totp",
	"GET /api/v1/auth/identities", "POST /api/v1/auth/identities/{provider}/link", "DELETE /api/v1/auth/identities/{provider}",
	"GET /api/v1/auth/me/invitations", "POST /api/v1/auth/me/invitations/{id}/accept", "DELETE /api/v1/auth/me/invitations/{id}",
	"GET /api/v1/organizations",
}

// edgeRoutes returns the routes of the health checks, the OpenAPI document and the forward-auth check.
func (s *Server) edgeRoutes() []edge.Endpoint {
	return append(edge.VerifyRoutes(), []edge.Endpoint{
		{Method: "GET", Pattern: "/livez", Handle: handleLivez, Query: edge.AnyQuery, Layer: edge.LayerNone},
		{Method: "GET", Pattern: "/readyz", Handle: s.handleReadyz, Query: edge.AnyQuery, Layer: edge.LayerNone},
		{Method: "GET", Pattern: "/api/v1/health", Handle: s.handleHealth, Layer: edge.LayerAll, Query: edge.AnyQuery},
		{Method: "GET", Pattern: "/openapi.json", Handle: openAPIHandler(), Layer: edge.LayerDocuments},
	}...)
}

func (s *Server) keyChecks() *keycheck.Service {
	return &keycheck.Service{
		State: s.cfg.State, Cluster: s.cluster, Credentials: s.Credentials, Settings: s.Edge, Logger: s.cfg.Logger, Auth: s.cfg.Auth,
		Idempotency: s.idempotency,
	}
}

// VerifyKey calls [keycheck.Service.VerifyForOperator].
func (s *Server) VerifyKey(req keycheck.Request) (keycheck.Answer, error) {
	return s.keyChecks().VerifyForOperator(s.Edge.Detached(), req)
}

// openAPIHandler returns the handler of GET /openapi.json.
func openAPIHandler() func(*edge.Call) error {
	document := openapi.Document()
	etag := web.ETagOf(document)
	return func(c *edge.Call) error {
		c.WriteTagged(document, etag, "public, max-age=300")
		return nil
	}
}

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
