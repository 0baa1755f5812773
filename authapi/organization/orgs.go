package organization

import (
	"bytes"
	"encoding/json"
	"net/http"

	"sluice/authapi/cluster"
	"sluice/authapi/credential"
	"sluice/authapi/edge"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// Body is an organization as its members see it.
type Body struct {
	ID        string  `json:"id"`
	Name      string  `json:"name"`
	Personal  bool    `json:"personal"`
	Plan      *string `json:"plan"`
	Role      *string `json:"role"` // the caller's; null for a key
	CreatedAt string  `json:"created_at"`
}

// NewBody returns an organization as the API shows it to a caller with this role; "" for a key.
func NewBody(o *state.Organization, role string) *Body {
	return &Body{
		ID: o.ID, Name: o.Name, Personal: o.Personal, Plan: web.TextOrNull(o.Plan), Role: web.TextOrNull(role), CreatedAt: web.FormatTime(o.CreatedAt),
	}
}

type createOrganizationRequest struct {
	Name string `json:"name"`
}

func (s *Service) handleCreateOrganization(c *edge.Call) error {
	var req createOrganizationRequest
	if err := c.Decode(&req); err != nil {
		return err
	}
	name, wrong := web.CheckName(req.Name)
	if wrong != "" {
		return web.Invalid("name", wrong)
	}
	once, err := s.idempotency.Begin(c)
	if err != nil {
		return err
	}
	defer once.End()
	org := state.Organization{
		ID: web.NewID(web.IDOrganization, c.Now), Name: name, CreatedAt: c.Now.UnixMilli(), CreatedBy: c.Principal.UserID,
	}
	answer := NewBody(&org, state.RoleOwner)
	record, err := once.Record(http.StatusCreated, answer)
	if err != nil {
		return err
	}
	ctx, cancel := c.Context()
	defer cancel()
	res, err := s.cluster.Propose(ctx, state.CreateOrg{
		Organization: org, OwnerID: c.Principal.UserID, Idempotency: record,
		Audit: []state.AuditEvent{c.Event("organization.created", org.ID, cluster.KindOrganization, org.ID, "name", name)},
	})
	if err != nil {
		return err
	}
	return once.Answer(res, http.StatusCreated, answer)
}

func (s *Service) handleListOrganizations(c *edge.Call) error {
	limit, after, err := c.PageArgs()
	if err != nil {
		return err
	}
	s.cluster.CatchUpToRead()
	list, next := []*Body{}, ""
	memberships := []state.Membership{{OrganizationID: c.Principal.OrganizationID}} // of a key: its own organization
	if c.Principal.Method == credential.MethodJWT {
		if memberships, err = s.state.MembershipsOf(c.Principal.UserID); err != nil {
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
		list = append(list, NewBody(org, m.Role))
	}
	return c.WritePage(list, next)
}

func (s *Service) handleGetOrganization(c *edge.Call) error {
	s.cluster.CatchUpToRead()
	a, err := s.Allow(c, opReadOrganization, c.Param(0))
	if err != nil {
		return err
	}
	return c.WriteJSON(http.StatusOK, NewBody(a.org, a.role))
}

// updateOrganizationRequest tells absent (empty) from null.
type updateOrganizationRequest struct {
	Name json.RawMessage `json:"name"`
	Plan json.RawMessage `json:"plan"`
}

func (s *Service) handleUpdateOrganization(c *edge.Call) error {
	a, err := s.Allow(c, opRenameOrganization, c.Param(0))
	if err != nil {
		return err
	}
	var req updateOrganizationRequest
	if err := c.Decode(&req); err != nil {
		return err
	}
	if req.Plan != nil {
		return web.NewProblem(http.StatusForbidden, "forbidden", "the plan is set by the operators of the cluster")
	}
	if req.Name == nil {
		return c.WriteJSON(http.StatusOK, NewBody(a.org, a.role))
	}
	var name string
	wrong := "must be a string"
	if json.Unmarshal(req.Name, &name) == nil && !bytes.Equal(req.Name, jsonNull) {
		name, wrong = web.CheckName(name)
	}
	if wrong != "" {
		return web.Invalid("name", wrong)
	}
	ctx, cancel := c.Context()
	defer cancel()
	_, err = s.cluster.Propose(ctx, state.UpdateOrg{
		OrganizationID: a.org.ID, Actor: Actor(c, opRenameOrganization), Name: &name, At: c.Now.UnixMilli(),
		Audit: []state.AuditEvent{c.Event("organization.updated", a.org.ID, cluster.KindOrganization, a.org.ID, "name", name)},
	})
	if err != nil {
		return err
	}
	a.org.Name = name
	return c.WriteJSON(http.StatusOK, NewBody(a.org, a.role))
}

func (s *Service) handleDeleteOrganization(c *edge.Call) error {
	a, err := s.Allow(c, OpDeleteOrganization, c.Param(0))
	if err != nil {
		return err
	}
	ctx, cancel := c.Context()
	defer cancel()
	_, err = s.cluster.Propose(ctx, state.DeleteOrg{
		OrganizationID: a.org.ID, Actor: Actor(c, OpDeleteOrganization), At: c.Now.UnixMilli(),
		Audit: []state.AuditEvent{c.Event("organization.deleted", a.org.ID, cluster.KindOrganization, a.org.ID, "name", a.org.Name)},
	})
	if err != nil {
		return err
	}
	return c.NoContent()
}

// handleTransferOrganization makes a member the owner in the caller's place, who stays as an admin.
func (s *Service) handleTransferOrganization(c *edge.Call) error {
	a, err := s.access(c, c.Param(0))
	if err != nil {
		return err
	}
	once, err := s.idempotency.Begin(c)
	if err != nil {
		return err
	}
	defer once.End()
	// A caller who retries a completed transfer is no longer an owner. So leave the decision to the state machine, which looks
	// for the stored answer first.
	if !once.Active || c.Principal.Method == credential.MethodAPIKey {
		if _, err := s.Allow(c, opTransferOrganization, a.org.ID); err != nil {
			return err
		}
	}
	var req userRequest
	if err := c.Decode(&req); err != nil {
		return err
	}
	if err := web.InvalidFields(req.check(nil)); err != nil {
		return err
	}
	user, err := s.userOf(req)
	if err != nil {
		return err
	}
	if user.ID == c.Principal.UserID {
		return web.Invalid(req.field(), "must be another member")
	}
	answer := NewBody(a.org, state.RoleAdmin)
	record, err := once.Record(http.StatusOK, answer)
	if err != nil {
		return err
	}
	ctx, cancel := c.Context()
	defer cancel()
	res, err := s.cluster.Propose(ctx, state.TransferOrg{
		OrganizationID: a.org.ID, ToUserID: user.ID, Actor: Actor(c, opTransferOrganization), At: c.Now.UnixMilli(), Idempotency: record,
		Audit: []state.AuditEvent{c.Event("organization.transferred", a.org.ID, cluster.KindOrganization, a.org.ID, "from", c.Principal.UserID, "to", user.ID)},
	})
	if err != nil {
		return err
	}
	return once.Answer(res, http.StatusOK, answer)
}
