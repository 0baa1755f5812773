package organization

import (
	"bytes"
	"cmp"
	"encoding/json"
	"net/http"

	"sluice/authapi/credential"
	"sluice/authapi/edge"
	"sluice/authapi/replica"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// Body is an organization as its members see it.
type Body struct {
	ID         string         `json:"id"`
	Name       string         `json:"name"`
	Personal   bool           `json:"personal"`
	Plan       *string        `json:"plan"`
	Role       *string        `json:"role"` // the caller's; null for a key
	CreatedAt  string         `json:"created_at"`
	Metadata   state.Metadata `json:"metadata"`
	Seller     bool           `json:"seller"`
	DisabledAt *string        `json:"disabled_at"`
}

// NewBody returns an organization as the API shows it to a caller with this role; "" for a key.
func NewBody(o *state.Organization, role string) *Body {
	return &Body{
		ID: o.ID, Name: o.Name, Personal: o.Personal, Plan: web.TextOrNull(o.Plan), Role: web.TextOrNull(role), CreatedAt: web.FormatTime(o.CreatedAt),
		Metadata: o.Metadata, Seller: o.Seller, DisabledAt: web.TimeOrNull(o.DisabledAt),
	}
}

// body is NewBody with the present name of the plan.
func (s *Service) body(o *state.Organization, role string) *Body {
	b := NewBody(o, role)
	b.Plan = web.TextOrNull(s.cfg.Settings.Live().PlanName(o.Plan))
	return b
}

type createOrganizationRequest struct {
	Name     string          `json:"name"`
	OwnerID  string          `json:"owner_id"`
	Metadata json.RawMessage `json:"metadata"`
}

var organizationListQuery = append([]string{"metadata"}, edge.PageQuery...)

// newOrganization returns the command for a request, without its event. A key names a member of its own organization as the owner.
func (s *Service) newOrganization(c *edge.Call) (cmd state.CreateOrg, err error) {
	if err := s.allowOwn(c, opManageMembers); err != nil {
		return cmd, err
	}
	var req createOrganizationRequest
	if err := c.Decode(&req); err != nil {
		return cmd, err
	}
	cmd.OwnerID = cmp.Or(req.OwnerID, c.Principal.UserID)
	switch {
	case cmd.OwnerID == "":
		return cmd, errBeyond("an API key cannot own an organization; name a member of the key's organization in owner_id")
	case c.Principal.Method == credential.MethodAPIKey:
		cmd.Actor = new(Actor(c, opManageMembers))
	case cmd.OwnerID != c.Principal.UserID:
		return cmd, web.Invalid("owner_id", "must be the signed-in user; transfer the organization afterwards")
	}
	if !web.PlainID(cmd.OwnerID) {
		return cmd, web.NotFound()
	}
	name, wrong := web.CheckName(req.Name)
	if wrong != "" {
		return cmd, web.Invalid("name", wrong)
	}
	metadata, wrong := ReadMetadata(req.Metadata)
	if wrong != "" {
		return cmd, web.Invalid("metadata", wrong)
	}
	cmd.Organization = state.Organization{
		ID: web.NewID(web.IDOrganization, c.Now), Name: name, CreatedAt: c.Now.UnixMilli(), CreatedBy: cmd.OwnerID, Metadata: metadata,
	}
	return cmd, nil
}

func (s *Service) handleCreateOrganization(c *edge.Call) error {
	cmd, err := s.newOrganization(c)
	if err != nil {
		return err
	}
	once, err := s.cfg.Idempotency.Begin(c)
	if err != nil {
		return err
	}
	defer once.End()
	org := &cmd.Organization
	answer := s.body(org, state.RoleOwner)
	cmd.Audit = []state.AuditEvent{c.Event("organization.created", org.ID, replica.KindOrganization, org.ID, "name", org.Name)}
	if cmd.Actor != nil { // the key's organization must be able to see what its keys did
		answer.Role = nil
		cmd.Audit = append(cmd.Audit,
			c.Event("organization.created", c.Principal.OrganizationID, replica.KindOrganization, org.ID, "name", org.Name, "owner_id", cmd.OwnerID))
	}
	if cmd.Idempotency, err = once.Record(http.StatusCreated, answer); err != nil {
		return err
	}
	res, err := c.Propose(cmd)
	if err != nil {
		return err
	}
	return once.Respond(res, http.StatusCreated, answer)
}

func (s *Service) handleListOrganizations(c *edge.Call) error {
	limit, after, err := c.PageArgs()
	if err != nil {
		return err
	}
	filter := metadataFilter(c.Query("metadata"))
	if wrong := filter.check(); wrong != "" {
		return web.Invalid("metadata", wrong)
	}
	s.cfg.Cluster.CatchUpToRead()
	list, next := []*Body{}, ""
	memberships := []state.Membership{{OrganizationID: c.Principal.OrganizationID}} // of a key: its own organization
	if c.Principal.Method == credential.MethodJWT {
		if memberships, err = s.cfg.State.MembershipsOf(c.Principal.UserID); err != nil {
			return err
		}
	}
	for _, m := range memberships {
		if m.OrganizationID <= after {
			continue
		}
		org, err := s.cfg.State.Organization(m.OrganizationID)
		if err != nil {
			return err
		}
		if org == nil || org.DeletedAt != 0 || !filter.selects(org.Metadata) {
			continue
		}
		if len(list) == limit {
			next = list[limit-1].ID
			break
		}
		list = append(list, s.body(org, m.Role))
	}
	return c.WritePage(list, next)
}

func (s *Service) handleGetOrganization(c *edge.Call) error {
	s.cfg.Cluster.CatchUpToRead()
	a, err := s.Allow(c, opReadOrganization, c.Param(0))
	if err != nil {
		return err
	}
	return c.WriteJSON(http.StatusOK, s.body(a.org, a.role))
}

// updateOrganizationRequest tells absent (empty) from null.
type updateOrganizationRequest struct {
	Name     json.RawMessage `json:"name"`
	Metadata json.RawMessage `json:"metadata"`
	Plan     json.RawMessage `json:"plan"`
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
	cmd := state.UpdateOrg{OrganizationID: a.org.ID, Actor: Actor(c, opRenameOrganization), At: c.Now.UnixMilli()}
	var detail []string
	if req.Name != nil {
		wrong := "must be a string"
		if json.Unmarshal(req.Name, &a.org.Name) == nil && !bytes.Equal(req.Name, jsonNull) {
			a.org.Name, wrong = web.CheckName(a.org.Name)
		}
		if wrong != "" {
			return web.Invalid("name", wrong)
		}
		cmd.Name, detail = &a.org.Name, []string{"name", a.org.Name}
	}
	if req.Metadata != nil {
		var wrong string
		if a.org.Metadata, wrong = ReadMetadata(req.Metadata); wrong != "" {
			return web.Invalid("metadata", wrong)
		}
		cmd.Metadata, detail = &a.org.Metadata, append(detail, "metadata", "changed")
	}
	if detail != nil {
		cmd.Audit = []state.AuditEvent{c.Event("organization.updated", a.org.ID, replica.KindOrganization, a.org.ID, detail...)}
		if _, err := c.Propose(cmd); err != nil {
			return err
		}
	}
	return c.WriteJSON(http.StatusOK, s.body(a.org, a.role))
}

// SellerNotDeleted returns the refusal of a deletion that would end a seller. The state machine refuses that too, but cannot
// name the organization.
func SellerNotDeleted(id string) error {
	return web.NewProblem(http.StatusConflict, state.CodeConflict, id+" is a seller, and its customers would lose their keys and credits: "+
		"if you want that, an operator must first run `sluice org set-seller "+id+" --off`")
}

func (s *Service) handleDeleteOrganization(c *edge.Call) error {
	a, err := s.Allow(c, OpDeleteOrganization, c.Param(0))
	if err != nil {
		return err
	}
	if a.org.Seller {
		return SellerNotDeleted(a.org.ID)
	}
	_, err = c.Propose(state.DeleteOrg{
		OrganizationID: a.org.ID, Actor: Actor(c, OpDeleteOrganization), At: c.Now.UnixMilli(),
		Audit: []state.AuditEvent{c.Event("organization.deleted", a.org.ID, replica.KindOrganization, a.org.ID, "name", a.org.Name)},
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
	once, err := s.cfg.Idempotency.Begin(c)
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
	answer := s.body(a.org, state.RoleAdmin)
	record, err := once.Record(http.StatusOK, answer)
	if err != nil {
		return err
	}
	res, err := c.Propose(state.TransferOrg{
		OrganizationID: a.org.ID, ToUserID: user.ID, Actor: Actor(c, opTransferOrganization), At: c.Now.UnixMilli(), Idempotency: record,
		Audit: []state.AuditEvent{c.Event("organization.transferred", a.org.ID, replica.KindOrganization, a.org.ID, "from", c.Principal.UserID, "to", user.ID)},
	})
	if err != nil {
		return err
	}
	return once.Respond(res, http.StatusOK, answer)
}
