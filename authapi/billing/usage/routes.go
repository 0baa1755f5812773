package usage

import (
	"net/http"
	"time"

	"sluice/authapi/account/organization"
	"sluice/authapi/edge"
	"sluice/authapi/replica"
	"sluice/authapi/web"
	"sluice/authapi/web/header"
	"sluice/raftfsm/state"
)

// Routes returns the endpoints of this package.
func (s *Service) Routes() []edge.Endpoint {
	return []edge.Endpoint{
		{Method: "GET", Pattern: "/api/v1/organizations/{id}/usage", Handle: s.handleReport, Layer: edge.LayerManaging, Auth: edge.AuthAny, Query: ReportQuery},
		{Method: "GET", Pattern: "/api/v1/organizations/{id}/usage/periods", Handle: s.handlePeriods, Layer: edge.LayerManaging, Auth: edge.AuthAny, Query: PeriodsQuery},
		{Method: "GET", Pattern: "/api/v1/organizations/{id}/usage/top", Handle: s.handleTop, Layer: edge.LayerManaging, Auth: edge.AuthAny, Query: TopQuery},
		{Method: "GET", Pattern: "/api/v1/auth/usage", Handle: s.handleOwnReport, Yields: true, Customers: true, Layer: edge.LayerManaging, Auth: edge.AuthAny, Query: ReportQuery},
	}
}

// allowed returns the request of a caller who may read the usage of the organization in the path.
func (s *Service) allowed(c *edge.Call) (Request, error) {
	_, err := s.cfg.Organizations.Allow(c, organization.OpReadUsage, c.Param(0))
	return requestOf(c, c.Param(0)), err
}

func requestOf(c *edge.Call, organization string) Request {
	return Request{
		Organization: organization, Query: c.Query, Has: c.HTTP.QueryArgs().Has, Accept: string(c.Header.Get(header.Accept)),
		TestOnly: c.Principal.IsTest(),
	}
}

func (s *Service) handleReport(c *edge.Call) error {
	r, err := s.allowed(c)
	if err != nil {
		return err
	}
	return s.writeReport(c, r, s.cfg.Organizations.Watch(c, organization.OpReadUsage, r.Organization))
}

// handleOwnReport shows a key, or a token of another issuer, the usage of its owner.
func (s *Service) handleOwnReport(c *edge.Call) (err error) {
	if c.Principal.KeyID == "" && c.Principal.Owner == "" {
		return web.NewProblem(http.StatusForbidden, "forbidden", "this endpoint needs an API key; users call /api/v1/organizations/{id}/usage")
	}
	r := requestOf(c, c.Principal.OrganizationID)
	if c.Principal.Foreign != nil {
		r.self = &state.APIKey{Owner: c.Principal.Owner}
	} else {
		r.self, err = replica.Existing(s.cfg.Cluster, c.Principal.KeyID, s.cfg.State.Key)
		if err != nil {
			return err
		}
	}
	r.selfService = c.Principal.SelfService
	return s.writeReport(c, r, s.cfg.Organizations.WatchKey(c))
}

// writeReport answers with a page or an export. An error of stillAllowed breaks the export off.
func (s *Service) writeReport(c *edge.Call, r Request, stillAllowed func() error) error {
	ctx, cancel := c.Context()
	defer cancel()
	report, export, err := s.Report(ctx, r)
	if err != nil {
		return err
	}
	if export == nil {
		return c.WriteJSON(http.StatusOK, report)
	}
	for name, value := range export.Header {
		c.HTTP.Response.Header.Set(name, value)
	}
	if c.HTTP.IsHead() {
		c.HTTP.Response.SkipBody = true
		return export.Close()
	}
	connection := c.HTTP
	export.Proceed = func() error {
		if err := stillAllowed(); err != nil {
			return err
		}
		return connection.SetWriteDeadline(time.Now().Add(s.cfg.HTTP.WriteTimeout))
	}
	c.HTTP.SetBodyStream(export, -1)
	return nil
}

func (s *Service) handleTop(c *edge.Call) error {
	r, err := s.allowed(c)
	if err != nil {
		return err
	}
	ctx, cancel := c.Context()
	defer cancel()
	top, err := s.Top(ctx, r)
	if err != nil {
		return err
	}
	return c.WriteJSON(http.StatusOK, top)
}
