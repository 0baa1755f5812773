package owner

import (
	"net/http"
	"net/url"

	"sluice/authapi/account/organization"
	"sluice/authapi/edge"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

const listPath = "/api/v1/organizations/{id}/owners"

// Routes returns the endpoints of this package.
func (s *Service) Routes() []edge.Endpoint {
	one := func(method string, handle edge.Handler) edge.Endpoint {
		return edge.Endpoint{
			Method: method, Pattern: listPath + "/{owner}", Handle: handle, Layer: edge.LayerManaging, Auth: edge.AuthAny, EndsInText: true,
			Creates: method == "PATCH", Revokes: method == "DELETE",
		}
	}
	return []edge.Endpoint{
		{Method: "GET", Pattern: listPath, Handle: s.handleList, Layer: edge.LayerManaging, Auth: edge.AuthAny, Query: PageQuery},
		one("GET", s.handleGet), one("PATCH", s.handleUpdate), one("DELETE", s.handleDelete),
	}
}

// allow checks the caller's permission. It returns the organization, and the owner that the path names, if any.
func (s *Service) allow(c *edge.Call) (org *state.Organization, id string, err error) {
	s.Cluster.CatchUpToRead()
	access, err := s.Organizations.Allow(c, organization.OpManageOwners, c.Param(0))
	if err != nil {
		return nil, "", err
	}
	id, err = url.PathUnescape(c.Param(1))
	if err != nil {
		return nil, "", web.NewProblem(http.StatusBadRequest, "invalid_path", "the owner must be percent-encoded; write %25 for a percent sign")
	}
	return access.Organization(), id, nil
}

func callerOf(c *edge.Call) (Caller, error) {
	tags, err := organization.IfMatch(c)
	return Caller{Actor: organization.Actor(c, organization.OpManageOwners), IfMatch: tags, Event: c.Event}, err
}

func (d *Detail) write(c *edge.Call) error {
	c.HTTP.Response.Header.Set("ETag", d.etag)
	return c.WriteJSON(http.StatusOK, d)
}

func (s *Service) handleList(c *edge.Call) error {
	org, _, err := s.allow(c)
	if err != nil {
		return err
	}
	expand := c.Query("expand")
	if expand != "" { // a key that manages owners needs further scopes for these
		for _, op := range []organization.Operation{organization.OpReadUsage, organization.OpReadBalances} {
			if _, err := s.Organizations.Allow(c, op, org.ID); err != nil {
				return err
			}
		}
	}
	cursors := web.NewCursors(listPath, org.ID, ListQuery, c.Query)
	limit, after, err := cursors.Read(c.Query)
	if err != nil {
		return err
	}
	owners, next, err := s.List(org, c.Query, after, limit)
	if err != nil {
		return err
	}
	ctx, cancel := c.Context()
	defer cancel()
	page, err := s.Expand(ctx, org, owners, cursors.Cursor(next), expand)
	if err != nil {
		return err
	}
	return c.WriteJSON(http.StatusOK, page)
}

func (s *Service) handleGet(c *edge.Call) error {
	org, id, err := s.allow(c)
	if err != nil {
		return err
	}
	ctx, cancel := c.Context()
	defer cancel()
	detail, err := s.Get(ctx, org, id)
	if err != nil {
		return err
	}
	return detail.write(c)
}

func (s *Service) handleUpdate(c *edge.Call) error {
	org, id, err := s.allow(c)
	if err != nil {
		return err
	}
	by, err := callerOf(c)
	if err != nil {
		return err
	}
	var fields Fields
	if err := c.Decode(&fields); err != nil {
		return err
	}
	ctx, cancel := c.Context()
	defer cancel()
	detail, err := s.Update(ctx, by, org, id, &fields)
	if err != nil {
		return err
	}
	return detail.write(c)
}

func (s *Service) handleDelete(c *edge.Call) error {
	org, id, err := s.allow(c)
	if err != nil {
		return err
	}
	by, err := callerOf(c)
	if err != nil {
		return err
	}
	ctx, cancel := c.Context()
	defer cancel()
	if err := s.Delete(ctx, by, org, id); err != nil {
		return err
	}
	return c.NoContent()
}
