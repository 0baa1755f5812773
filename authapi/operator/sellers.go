package operator

import (
	"cmp"
	"context"
	"net/http"
	"strconv"

	"sluice/authapi/account/organization"
	"sluice/authapi/billing/owner"
	"sluice/authapi/replica"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// inOrganization runs a command about an organization that exists. note is for the audit log.
func inOrganization[T any](ctx context.Context, s *Service, id, note string, run func(context.Context, *state.Organization) (T, error)) (result T, err error) {
	if err := checkNote(note); err != nil {
		return result, err
	}
	if !web.PlainID(id) {
		return result, errNoSuchOrganization()
	}
	s.cfg.Owners.Cluster.CatchUpToRead()
	org, err := replica.Found(s.cfg.Owners.Cluster, func() (*state.Organization, error) { return organization.Read(s.cfg.Owners.State, id) })
	if err != nil || org == nil || org.DeletedAt != 0 {
		return result, operatorError(cmp.Or[error](err, errNoSuchOrganization()))
	}
	ctx, cancel := context.WithTimeout(ctx, s.cfg.HandlerTimeout)
	defer cancel()
	result, err = run(ctx, org)
	return result, operatorError(err)
}

func (s *Service) caller(by Operator, note string) owner.Caller {
	return owner.Caller{Actor: asOperator, Event: func(name, org, subjectType, subjectID string, detail ...string) state.AuditEvent {
		return by.event(s.cfg.Owners.Clock(), name, org, subjectType, subjectID, noted(note, detail...)...)
	}}
}

// SetSeller makes an organization a seller, or ends that.
func (s *Service) SetSeller(ctx context.Context, by Operator, id string, seller bool, note string) (Organization, error) {
	return s.setTerms(ctx, by, note, state.SetOrgTerms{OrganizationID: id, Seller: &seller}, "seller", strconv.FormatBool(seller))
}

// SetOverrides replaces an organization's overrides.
func (s *Service) SetOverrides(ctx context.Context, by Operator, id string, list []owner.Override, note string) (Organization, error) {
	overrides, wrong := owner.ReadOverrides(s.cfg.Owners.Settings.Live(), list, false, s.cfg.Owners.Clock())
	if wrong != "" {
		return Organization{}, web.Invalid("overrides", wrong)
	}
	return s.setTerms(ctx, by, note, state.SetOrgTerms{OrganizationID: id, Overrides: &overrides}, "overrides", owner.DescribeOverrides(list))
}

func (s *Service) setTerms(ctx context.Context, by Operator, note string, cmd state.SetOrgTerms, detail ...string) (Organization, error) {
	return inOrganization(ctx, s, cmd.OrganizationID, note, func(ctx context.Context, org *state.Organization) (Organization, error) {
		ctx, err := s.withOrganization(ctx, by, org.ID)
		if err != nil {
			return Organization{}, err
		}
		cmd.Audit = []state.AuditEvent{s.caller(by, note).Event("organization.updated", org.ID, replica.KindOrganization, org.ID, detail...)}
		if _, err := s.cfg.Owners.Cluster.Propose(ctx, cmd); err != nil {
			return Organization{}, err
		}
		org.Seller, org.Overrides = *cmp.Or(cmd.Seller, &org.Seller), *cmp.Or(cmd.Overrides, &org.Overrides)
		return s.newOrganization(org), nil
	})
}

// ListOwners lists an organization's owners by id. query has the parameters in owner.ListQuery.
func (s *Service) ListOwners(ctx context.Context, organizationID string, query func(string) string) (Page[owner.Summary], error) {
	return inOrganization(ctx, s, organizationID, "", func(_ context.Context, org *state.Organization) (Page[owner.Summary], error) {
		cursors := web.NewCursors("operators' owners", org.ID, owner.ListQuery, query)
		limit, after, err := cursors.Read(query)
		if err != nil {
			return Page[owner.Summary]{}, err
		}
		list, next, err := s.cfg.Owners.List(org, query, after, limit)
		return Page[owner.Summary]{Data: list, NextCursor: cursors.Cursor(next)}, err
	})
}

// ExpandOwners calls [owner.Service.Expand].
func (s *Service) ExpandOwners(ctx context.Context, organizationID string, page Page[owner.Summary], expand string) (owner.Page, error) {
	return inOrganization(ctx, s, organizationID, "", func(ctx context.Context, org *state.Organization) (owner.Page, error) {
		return s.cfg.Owners.Expand(ctx, org, page.Data, page.NextCursor, expand)
	})
}

// FindOwner calls [owner.Service.Get].
func (s *Service) FindOwner(ctx context.Context, organizationID, id string) (owner.Detail, error) {
	return inOrganization(ctx, s, organizationID, "", func(ctx context.Context, org *state.Organization) (owner.Detail, error) {
		return s.cfg.Owners.Get(ctx, org, id)
	})
}

// UpdateOwner calls [owner.Service.Update].
func (s *Service) UpdateOwner(ctx context.Context, by Operator, organizationID, id string, fields *owner.Fields, note string) (owner.Detail, error) {
	return inOrganization(ctx, s, organizationID, note, func(ctx context.Context, org *state.Organization) (owner.Detail, error) {
		ctx, err := s.withOrganization(ctx, by, org.ID)
		if err != nil {
			return owner.Detail{}, err
		}
		return s.cfg.Owners.Update(ctx, s.caller(by, note), org, id, fields)
	})
}

// DeleteOwner calls [owner.Service.Delete].
func (s *Service) DeleteOwner(ctx context.Context, by Operator, organizationID, id, note string) error {
	_, err := inOrganization(ctx, s, organizationID, note, func(ctx context.Context, org *state.Organization) (struct{}, error) {
		err := s.cfg.Owners.Delete(ctx, s.caller(by, note), org, id)
		if replica.RefusedWith(err, state.CodeForbidden) { // to an operator, this means that no such organization is stored
			err = web.NewProblem(http.StatusNotFound, state.CodeNotFound, "the organization has no such owner")
		}
		return struct{}{}, err
	})
	return err
}
