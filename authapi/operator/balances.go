package operator

import (
	"context"

	"sluice/authapi/billing/prepaid"
	"sluice/authapi/web"
	"sluice/limiter/quota"
	"sluice/raftfsm/state"
)

// Balances carries out the operators' commands about balances. Each method calls that of [prepaid.Service] with the same name.
type Balances struct {
	service *Service
	prepaid *prepaid.Service
}

// NewBalances returns these commands for the cluster of s.
func NewBalances(s *Service, balances *prepaid.Service) *Balances {
	return &Balances{s, balances}
}

// readBalance reads a balance that exists. A balance outlives its organization, so that operators can still settle it.
func readBalance[T any](ctx context.Context, s *Balances, id string, read func(context.Context, *quota.Balance) (T, error)) (result T, err error) {
	s.prepaid.Cluster.CatchUpToRead()
	b, err := s.prepaid.Find(id)
	if err != nil {
		return result, operatorError(err)
	}
	ctx, cancel := context.WithTimeout(ctx, s.service.cfg.HandlerTimeout)
	defer cancel()
	result, err = read(ctx, b)
	return result, operatorError(err)
}

// onBalance changes a balance whose organization exists. note is for the audit log.
func onBalance[T any](ctx context.Context, s *Balances, id, note string, run func(context.Context, *quota.Balance) (T, error)) (result T, err error) {
	b, err := s.prepaid.Find(id)
	if err != nil {
		return result, operatorError(err)
	}
	return inOrganization(ctx, s.service, b.Name.Organization, note, func(ctx context.Context, _ *state.Organization) (T, error) { return run(ctx, b) })
}

func (s *Balances) caller(by Operator, note string) prepaid.Caller {
	return prepaid.Caller{Actor: asOperator, Event: s.service.caller(by, note).Event}
}

// List lists balances by id, also those of deleted organizations. query has the parameters in prepaid.ListQuery.
func (s *Balances) List(ctx context.Context, query func(string) string) (Page[prepaid.Balance], error) {
	org := query("organization_id")
	list := func(context.Context, *state.Organization) (Page[prepaid.Balance], error) {
		cursors := web.NewCursors("operators' balances", org, prepaid.ListQuery, query)
		limit, after, err := cursors.Read(query)
		if err != nil {
			return Page[prepaid.Balance]{}, err
		}
		page, next, err := s.prepaid.List(org, query, after, limit)
		return Page[prepaid.Balance]{Data: page, NextCursor: cursors.Cursor(next)}, err
	}
	s.prepaid.Cluster.CatchUpToRead()
	if org == "" || s.hasAny(org) {
		return list(ctx, nil)
	}
	return inOrganization(ctx, s.service, org, "", list)
}

// hasAny reports whether an organization has a balance.
func (s *Balances) hasAny(org string) bool {
	first, _, err := s.prepaid.List(org, func(string) string { return "" }, "", 1)
	return err == nil && len(first) > 0
}

// Get returns a balance with the counts of all nodes.
func (s *Balances) Get(ctx context.Context, id string) (prepaid.Balance, error) {
	return readBalance(ctx, s, id, func(ctx context.Context, b *quota.Balance) (prepaid.Balance, error) {
		return s.prepaid.Get(ctx, b.Name)
	})
}

// Entries returns a page of a balance's history.
func (s *Balances) Entries(ctx context.Context, id string, query func(string) string) (Page[prepaid.Entry], error) {
	return readBalance(ctx, s, id, func(ctx context.Context, b *quota.Balance) (Page[prepaid.Entry], error) {
		cursors := web.NewCursors("operators' entries", id, nil, query)
		limit, after, err := cursors.Read(query)
		if err != nil {
			return Page[prepaid.Entry]{}, err
		}
		page, next, err := s.prepaid.Entries(ctx, b, after, limit)
		return Page[prepaid.Entry]{Data: page, NextCursor: cursors.Cursor(next)}, err
	})
}

// Create makes a balance unless it exists.
func (s *Balances) Create(ctx context.Context, by Operator, in *prepaid.NewBalance, note string) (prepaid.Balance, error) {
	if in.OrganizationID == "" {
		return prepaid.Balance{}, web.Invalid("organization_id", "is required")
	}
	return inOrganization(ctx, s.service, in.OrganizationID, note, func(ctx context.Context, _ *state.Organization) (b prepaid.Balance, err error) {
		name, err := s.prepaid.Name(in)
		if err != nil {
			return b, err
		}
		if ctx, err = s.service.withOrganization(ctx, by, in.OrganizationID); err != nil {
			return b, err
		}
		b, _, err = s.prepaid.Create(ctx, s.caller(by, note), name, &in.Fields)
		return b, err
	})
}

// Update changes the settings of a balance.
func (s *Balances) Update(ctx context.Context, by Operator, id string, fields *prepaid.Fields, note string) (prepaid.Balance, error) {
	return onBalance(ctx, s, id, note, func(ctx context.Context, b *quota.Balance) (prepaid.Balance, error) {
		return s.prepaid.Update(ctx, s.caller(by, note), b, fields)
	})
}

// Granted is the result of [Balances.Grant].
type Granted struct {
	prepaid.Grant
	Repeated bool `json:"repeated"` // the reference was known, so nothing was added
}

// Grant adds an amount to a balance.
func (s *Balances) Grant(ctx context.Context, by Operator, id string, in *prepaid.NewGrant, note string) (Granted, error) {
	return onBalance(ctx, s, id, note, func(ctx context.Context, b *quota.Balance) (Granted, error) {
		g, created, err := s.prepaid.Grant(ctx, s.caller(by, note), b, in)
		return Granted{g, !created && !in.DryRun}, err
	})
}

// Revoke ends a grant, and returns its balance.
func (s *Balances) Revoke(ctx context.Context, by Operator, id, grantID, note string) (prepaid.Balance, error) {
	return onBalance(ctx, s, id, note, func(ctx context.Context, b *quota.Balance) (prepaid.Balance, error) {
		if err := s.prepaid.Revoke(ctx, s.caller(by, note), b, grantID); err != nil {
			return prepaid.Balance{}, err
		}
		return s.prepaid.Get(ctx, b.Name)
	})
}

// Clear ends all grants of a balance.
func (s *Balances) Clear(ctx context.Context, by Operator, id, note string) (prepaid.Balance, error) {
	return onBalance(ctx, s, id, note, func(ctx context.Context, b *quota.Balance) (prepaid.Balance, error) {
		return s.prepaid.Clear(ctx, s.caller(by, note), b)
	})
}

// Delete deletes an empty balance.
func (s *Balances) Delete(ctx context.Context, by Operator, id, note string) error {
	_, err := onBalance(ctx, s, id, note, func(ctx context.Context, b *quota.Balance) (struct{}, error) {
		return struct{}{}, s.prepaid.Delete(ctx, s.caller(by, note), b)
	})
	return err
}
