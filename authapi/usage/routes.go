package usage

import (
	"net/http"
	"time"

	"sluice/authapi/edge"
	"sluice/authapi/organization"
)

// Routes returns the endpoints of this package.
func (s *Service) Routes() []edge.Route {
	return []edge.Route{
		{Method: "GET", Pattern: "/api/v1/organizations/{id}/usage", Handle: s.handleReport, Layer: edge.LayerManaging, Auth: edge.AuthAny, Query: ReportQuery},
		{Method: "GET", Pattern: "/api/v1/organizations/{id}/usage/top", Handle: s.handleTop, Layer: edge.LayerManaging, Auth: edge.AuthAny, Query: TopQuery},
	}
}

// allowed returns the request of a caller who may read the usage of the organization in the path.
func (s *Service) allowed(c *edge.Call) (Request, error) {
	_, err := s.cfg.Organizations.Allow(c, organization.OpReadUsage, c.Param(0))
	return Request{
		Organization: c.Param(0), Query: c.Query, Has: c.HTTP.QueryArgs().Has, Accept: string(c.HTTP.Request.Header.Peek("Accept")),
		TestOnly: c.Principal.IsTest(),
	}, err
}

func (s *Service) handleReport(c *edge.Call) error {
	r, err := s.allowed(c)
	if err != nil {
		return err
	}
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
	connection, stillAllowed := c.HTTP, s.cfg.Organizations.Watch(c, organization.OpReadUsage, r.Organization)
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
