package prepaid

import (
	"cmp"
	"context"
	"errors"
	"net/http"

	"sluice/authapi/account/organization"
	"sluice/authapi/edge"
	"sluice/authapi/web"
	"sluice/limiter/quota"
)

// Routes returns the endpoints of this package.
func (s *Service) Routes() []edge.Endpoint {
	const all, one = "/api/v1/balances", "/api/v1/balances/{id}"
	const read, manage = organization.OpReadBalances, organization.OpManageBalances
	routes := []edge.Endpoint{
		{Method: "POST", Pattern: all, Handle: s.handleCreate, Creates: true},
		{Method: "GET", Pattern: all, Handle: s.handleList, Query: ListQuery},
		{Method: "GET", Pattern: one, Handle: s.onBalance(read, s.handleGet)},
		{Method: "PATCH", Pattern: one, Handle: s.onBalance(manage, s.handleUpdate)},
		{Method: "DELETE", Pattern: one, Handle: s.onBalance(manage, s.handleDelete)},
		{Method: "GET", Pattern: one + "/entries", Handle: s.onBalance(read, s.handleEntries), Query: []string{"limit", "cursor"}},
		{Method: "POST", Pattern: one + "/grants", Handle: s.onBalance(manage, s.handleGrant)},
		{Method: "DELETE", Pattern: one + "/grants/{grant_id}", Handle: s.onBalance(manage, s.handleRevoke)},
		{Method: "POST", Pattern: one + "/clear", Handle: s.onBalance(manage, s.handleClear)},
		// A service makes these calls for each request of its customers.
		{Method: "POST", Pattern: one + "/holds", Handle: s.handleHold, Layer: edge.LayerService},
		{Method: "POST", Pattern: "/api/v1/holds/{id}/settle", Handle: s.handleSettle, Layer: edge.LayerService},
		{Method: "POST", Pattern: "/api/v1/holds/{id}/renew", Handle: s.handleRenew, Layer: edge.LayerService},
		// The customers themselves may make this call.
		{Method: "GET", Pattern: "/api/v1/auth/balances", Handle: s.handleOwn, Customers: true},
	}
	for i := range routes {
		r := &routes[i]
		r.Layer = cmp.Or(r.Layer, edge.LayerManaging)
		r.Auth = edge.AuthAny
		r.Yields = true
	}
	return routes
}

// onBalance returns a handler that calls handle if the caller may do op with the balance in the path.
func (s *Service) onBalance(op organization.Operation, handle func(context.Context, *edge.Call, *quota.Balance) error) edge.Handler {
	return func(c *edge.Call) error {
		s.Cluster.CatchUpToRead()
		b, err := s.allow(c, op)
		if err != nil {
			return err
		}
		return s.once(c, func(ctx context.Context) error { return handle(ctx, c, b) })
	}
}

// once calls handle, unless the request is a POST that repeats an Idempotency-Key.
func (s *Service) once(c *edge.Call, handle func(context.Context) error) error {
	ctx, cancel := c.Context()
	defer cancel()
	if !c.HTTP.IsPost() {
		return handle(ctx)
	}
	body, err := c.Body()
	if err != nil {
		return err
	}
	return s.Idempotency.Do(c, s.Cluster, body, func() error { return handle(ctx) })
}

func callerOf(c *edge.Call) Caller {
	return Caller{Actor: organization.Actor(c, organization.OpManageBalances), Event: c.Event}
}

// answer returns err, or else writes the result.
func answer(c *edge.Call, result any, created bool, err error) error {
	switch {
	case err != nil:
		return err
	case created:
		return c.WriteJSON(http.StatusCreated, result)
	}
	return c.WriteJSON(http.StatusOK, result)
}

func (s *Service) handleCreate(c *edge.Call) error {
	var in NewBalance
	if err := c.Decode(&in); err != nil {
		return err
	}
	s.Cluster.CatchUpToRead()
	in.OrganizationID = cmp.Or(in.OrganizationID, c.Principal.OrganizationID)
	access, err := s.Organizations.Allow(c, organization.OpManageBalances, in.OrganizationID)
	if err != nil {
		return err
	}
	name, err := s.Name(&in)
	if err != nil {
		return err
	}
	if err := s.mayChange(c, access.Organization(), name); err != nil {
		return err
	}
	return s.once(c, func(ctx context.Context) error {
		b, created, err := s.Create(ctx, callerOf(c), name, &in.Fields)
		return answer(c, b, created, err)
	})
}

func (s *Service) handleList(c *edge.Call) error {
	s.Cluster.CatchUpToRead()
	org := cmp.Or(c.Query("organization_id"), c.Principal.OrganizationID)
	if _, err := s.Organizations.Allow(c, organization.OpReadBalances, org); err != nil {
		return err
	}
	limit, after, err := c.PageArgs()
	if err != nil {
		return err
	}
	page, next, err := s.List(org, c.Query, after, limit)
	if err != nil {
		return err
	}
	return c.WritePage(page, next)
}

func (s *Service) handleOwn(c *edge.Call) error {
	s.Cluster.CatchUpToRead()
	ctx, cancel := c.Context()
	defer cancel()
	page := []Balance{}
	for _, name := range c.Credential.Payer.Balances() {
		r, err := s.record(name.ID())
		if err != nil {
			return err
		}
		owner := c.Principal.Owner
		if name.By == quota.ByOwner {
			owner = c.Principal.CountedOwner()
		}
		if r == nil || c.Settings.OutOfReach(name, c.Principal.IsTest(), owner) != "" {
			continue
		}
		b, err := s.Get(ctx, name)
		if p, ok := errors.AsType[*web.Problem](err); ok && p.Status == http.StatusNotFound { // it has just been deleted
			continue
		}
		if err != nil {
			return err
		}
		page = append(page, b)
	}
	return c.WritePage(page, "")
}

func (s *Service) handleGet(ctx context.Context, c *edge.Call, b *quota.Balance) error {
	shown, err := s.Get(ctx, b.Name)
	return answer(c, shown, false, err)
}

func (s *Service) handleUpdate(ctx context.Context, c *edge.Call, b *quota.Balance) error {
	var in Fields
	if err := c.Decode(&in); err != nil {
		return err
	}
	shown, err := s.Update(ctx, callerOf(c), b, &in)
	return answer(c, shown, false, err)
}

func (s *Service) handleDelete(ctx context.Context, c *edge.Call, b *quota.Balance) error {
	if err := c.DecodeOptional(&struct{}{}); err != nil {
		return err
	}
	if err := s.Delete(ctx, callerOf(c), b); err != nil {
		return err
	}
	return c.NoContent()
}

func (s *Service) handleEntries(ctx context.Context, c *edge.Call, b *quota.Balance) error {
	limit, after, err := c.PageArgs()
	if err != nil {
		return err
	}
	page, next, err := s.Entries(ctx, b, after, limit)
	if err != nil {
		return err
	}
	return c.WritePage(page, next)
}

func (s *Service) handleGrant(ctx context.Context, c *edge.Call, b *quota.Balance) error {
	var in NewGrant
	if err := c.Decode(&in); err != nil {
		return err
	}
	g, created, err := s.Grant(ctx, callerOf(c), b, &in)
	return answer(c, g, created, err)
}

func (s *Service) handleRevoke(ctx context.Context, c *edge.Call, b *quota.Balance) error {
	if err := c.DecodeOptional(&struct{}{}); err != nil { // a caller that sends an amount does not mean the whole grant
		return err
	}
	if err := s.Revoke(ctx, callerOf(c), b, c.Param(1)); err != nil {
		return err
	}
	return c.NoContent()
}

func (s *Service) handleClear(ctx context.Context, c *edge.Call, b *quota.Balance) error {
	if err := c.DecodeOptional(&struct{}{}); err != nil {
		return err
	}
	shown, err := s.Clear(ctx, callerOf(c), b)
	return answer(c, shown, false, err)
}
