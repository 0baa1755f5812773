package authapi

import (
	"bytes"
	"encoding/json"
	"net/http"

	"sluice/authapi/cluster"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// organizationBody is an organization as its members see it.
type organizationBody struct {
	ID        string  `json:"id"`
	Name      string  `json:"name"`
	Personal  bool    `json:"personal"`
	Plan      *string `json:"plan"`
	Role      *string `json:"role"` // the caller's; null for a key
	CreatedAt string  `json:"created_at"`
}

func newOrganizationBody(o *state.Organization, role string) *organizationBody {
	return &organizationBody{
		ID: o.ID, Name: o.Name, Personal: o.Personal, Plan: web.TextOrNull(o.Plan), Role: web.TextOrNull(role), CreatedAt: web.FormatTime(o.CreatedAt),
	}
}

type createOrganizationRequest struct {
	Name string `json:"name"`
}

func (s *organizationService) handleCreateOrganization(c *call) error {
	var req createOrganizationRequest
	if err := c.decode(&req); err != nil {
		return err
	}
	name, wrong := web.CheckName(req.Name)
	if wrong != "" {
		return web.Invalid("name", wrong)
	}
	once, err := s.idempotency.beginOnce(c)
	if err != nil {
		return err
	}
	defer once.end()
	org := state.Organization{
		ID: web.NewID(web.IDOrganization, c.now), Name: name, CreatedAt: c.now.UnixMilli(), CreatedBy: c.principal.UserID,
	}
	answer := newOrganizationBody(&org, state.RoleOwner)
	record, err := once.record(http.StatusCreated, answer)
	if err != nil {
		return err
	}
	ctx, cancel := c.context()
	defer cancel()
	res, err := s.cluster.Propose(ctx, state.CreateOrg{
		Organization: org, OwnerID: c.principal.UserID, Idempotency: record,
		Audit: []state.AuditEvent{c.event("organization.created", org.ID, cluster.KindOrganization, org.ID, "name", name)},
	})
	if err != nil {
		return err
	}
	return once.answer(res, http.StatusCreated, answer)
}

func (s *organizationService) handleListOrganizations(c *call) error {
	limit, after, err := c.pageArgs()
	if err != nil {
		return err
	}
	s.cluster.CatchUpToRead()
	list, next := []*organizationBody{}, ""
	memberships := []state.Membership{{OrganizationID: c.principal.OrganizationID}} // of a key: its own organization
	if c.principal.Method == MethodJWT {
		if memberships, err = s.state.MembershipsOf(c.principal.UserID); err != nil {
			return err
		}
	}
	for _, m := range memberships {
		if m.OrganizationID <= after {
			continue
		}
		org, err := s.state.Organization(m.OrganizationID)
		if err != nil {
			return err
		}
		if org == nil || org.DeletedAt != 0 {
			continue
		}
		if len(list) == limit {
			next = list[limit-1].ID
			break
		}
		list = append(list, newOrganizationBody(org, m.Role))
	}
	return c.writePage(list, next)
}

func (s *organizationService) handleGetOrganization(c *call) error {
	s.cluster.CatchUpToRead()
	a, err := s.allow(c, opReadOrganization, c.param(0))
	if err != nil {
		return err
	}
	return c.writeJSON(http.StatusOK, newOrganizationBody(a.org, a.role))
}

// updateOrganizationRequest tells absent (empty) from null.
type updateOrganizationRequest struct {
	Name json.RawMessage `json:"name"`
	Plan json.RawMessage `json:"plan"`
}

func (s *organizationService) handleUpdateOrganization(c *call) error {
	a, err := s.allow(c, opRenameOrganization, c.param(0))
	if err != nil {
		return err
	}
	var req updateOrganizationRequest
	if err := c.decode(&req); err != nil {
		return err
	}
	if req.Plan != nil {
		return web.NewProblem(http.StatusForbidden, "forbidden", "the plan is set by the operators of the cluster")
	}
	if req.Name == nil {
		return c.writeJSON(http.StatusOK, newOrganizationBody(a.org, a.role))
	}
	var name string
	wrong := "must be a string"
	if json.Unmarshal(req.Name, &name) == nil && !bytes.Equal(req.Name, jsonNull) {
		name, wrong = web.CheckName(name)
	}
	if wrong != "" {
		return web.Invalid("name", wrong)
	}
	ctx, cancel := c.context()
	defer cancel()
	_, err = s.cluster.Propose(ctx, state.UpdateOrg{
		OrganizationID: a.org.ID, Actor: actor(c, opRenameOrganization), Name: &name, At: c.now.UnixMilli(),
		Audit: []state.AuditEvent{c.event("organization.updated", a.org.ID, cluster.KindOrganization, a.org.ID, "name", name)},
	})
	if err != nil {
		return err
	}
	a.org.Name = name
	return c.writeJSON(http.StatusOK, newOrganizationBody(a.org, a.role))
}

func (s *organizationService) handleDeleteOrganization(c *call) error {
	a, err := s.allow(c, opDeleteOrganization, c.param(0))
	if err != nil {
		return err
	}
	ctx, cancel := c.context()
	defer cancel()
	_, err = s.cluster.Propose(ctx, state.DeleteOrg{
		OrganizationID: a.org.ID, Actor: actor(c, opDeleteOrganization), At: c.now.UnixMilli(),
		Audit: []state.AuditEvent{c.event("organization.deleted", a.org.ID, cluster.KindOrganization, a.org.ID, "name", a.org.Name)},
	})
	if err != nil {
		return err
	}
	return c.noContent()
}

// handleTransferOrganization makes a member the owner in the caller's place, who stays as an admin.
func (s *organizationService) handleTransferOrganization(c *call) error {
	a, err := s.access(c, c.param(0))
	if err != nil {
		return err
	}
	once, err := s.idempotency.beginOnce(c)
	if err != nil {
		return err
	}
	defer once.end()
	// Who repeats a transfer whose answer was lost is no owner any more: the state machine decides, after it has looked
	// for the first answer.
	if !once.active || c.principal.Method == MethodAPIKey {
		if _, err := s.allow(c, opTransferOrganization, a.org.ID); err != nil {
			return err
		}
	}
	var req userRequest
	if err := c.decode(&req); err != nil {
		return err
	}
	if err := web.InvalidFields(req.check(nil)); err != nil {
		return err
	}
	user, err := s.userOf(req)
	if err != nil {
		return err
	}
	if user.ID == c.principal.UserID {
		return web.Invalid(req.field(), "must be another member")
	}
	answer := newOrganizationBody(a.org, state.RoleAdmin)
	record, err := once.record(http.StatusOK, answer)
	if err != nil {
		return err
	}
	ctx, cancel := c.context()
	defer cancel()
	res, err := s.cluster.Propose(ctx, state.TransferOrg{
		OrganizationID: a.org.ID, ToUserID: user.ID, Actor: actor(c, opTransferOrganization), At: c.now.UnixMilli(), Idempotency: record,
		Audit: []state.AuditEvent{c.event("organization.transferred", a.org.ID, cluster.KindOrganization, a.org.ID, "from", c.principal.UserID, "to", user.ID)},
	})
	if err != nil {
		return err
	}
	return once.answer(res, http.StatusOK, answer)
}
