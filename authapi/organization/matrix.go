package organization

import (
	"net/http"
	"slices"
	"strings"

	"sluice/authapi/cluster"
	"sluice/authapi/credential"
	"sluice/authapi/edge"
	"sluice/authapi/policy"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// Operation is something that can be done with an organization and with what belongs to it.
type Operation uint8

const (
	opReadOrganization   Operation = 0
	opRenameOrganization Operation = 1
	// OpDeleteOrganization deletes an organization.
	OpDeleteOrganization   Operation = 2
	opTransferOrganization Operation = 3
	opReadMembers          Operation = 4
	opManageMembers        Operation = 5
	opLeave                Operation = 6
	// OpManageKeys creates, lists, changes, rotates or revokes API keys.
	OpManageKeys Operation = 7
	opReadAudit  Operation = 8
)

// Permission is who may do an operation: a user by the role in that organization, a key of it by a scope.
type Permission struct {
	Name  string // in docs/permissions.md, which a test holds to this table
	Roles []string
	Scope string // "": no key may
}

const (
	scopeReadOrganizations   = "organizations:read"
	scopeManageOrganizations = "organizations:manage"
	scopeReadAudit           = "audit-logs:read"
)

// matrix is every permission within an organization, by operation. Nothing else decides who may what: handlers ask
// Service.Allow, and the state machine gets its roles and scopes from here (actor). Routes that take the id of an
// organization, or of what belongs to one, leave the scope to Service.Allow too: what is not the caller's is a 404 before
// anything is said of scopes.
var matrix = [...]Permission{
	opReadOrganization:     {"read the organization", policy.RolesAll, scopeReadOrganizations},
	opRenameOrganization:   {"rename it", policy.RolesAdmin, scopeManageOrganizations},
	OpDeleteOrganization:   {"delete it", policy.RolesOwner, ""},
	opTransferOrganization: {"transfer it", policy.RolesOwner, ""},
	opReadMembers:          {"list and read members", policy.RolesAll, scopeReadOrganizations},
	opManageMembers:        {"add, change and remove members", policy.RolesAdmin, scopeManageOrganizations},
	opLeave:                {"leave it", policy.RolesAll, ""},
	OpManageKeys:           {"make, list, change, rotate and revoke API keys", policy.RolesAdmin, scopeManageKeys},
	opReadAudit:            {"read the audit log", policy.RolesAdmin, scopeReadAudit},
}

// Access is a caller in an organization.
type Access struct {
	org  *state.Organization
	role string // "" for a key
}

// Allow says whether the caller may do op in an organization: 404 for one that is not the caller's, whether it exists or
// not, and 403 where a role or a scope is missing in the caller's own.
func (s *Service) Allow(c *edge.Call, op Operation, organizationID string) (Access, error) {
	a, err := s.access(c, organizationID)
	if err != nil {
		return Access{}, err
	}
	p := &matrix[op]
	if c.Principal.Method == credential.MethodAPIKey {
		switch {
		case p.Scope == "":
			return Access{}, web.NewProblem(http.StatusForbidden, "forbidden", "this needs a signed-in user; an API key cannot do it")
		case !state.ScopeAllows(c.Principal.Scopes, p.Scope):
			return Access{}, web.MissingScope(p.Scope)
		}
		return a, nil
	}
	if !slices.Contains(p.Roles, a.role) {
		return Access{}, web.NewProblem(http.StatusForbidden, "forbidden", "this needs the role "+strings.Join(p.Roles, " or ")+" in the organization")
	}
	return a, nil
}

// access finds the caller's place in an organization.
func (s *Service) access(c *edge.Call, organizationID string) (Access, error) {
	if !web.PlainID(organizationID) {
		return Access{}, web.NotFound()
	}
	var a Access
	switch c.Principal.Method {
	case credential.MethodAPIKey:
		if c.Principal.OrganizationID != organizationID {
			return Access{}, s.notYours(organizationID)
		}
	case credential.MethodJWT:
		m, err := cluster.Found(s.cluster, func() (*state.Membership, error) {
			return s.state.Membership(organizationID, c.Principal.UserID)
		})
		if err != nil {
			return Access{}, err
		}
		if m == nil {
			return Access{}, s.notYours(organizationID)
		}
		a.role = m.Role
	default:
		return Access{}, web.NoCredential()
	}
	var err error
	if a.org, err = s.state.Organization(organizationID); err != nil {
		return Access{}, err
	}
	if a.org == nil || a.org.DeletedAt != 0 {
		return Access{}, web.NotFound()
	}
	return a, nil
}

// Actor is the caller as the state machine checks it again for an operation: a user by one of the roles, a key by the
// scope and by what more it needs.
func Actor(c *edge.Call, op Operation, more ...string) state.Actor {
	p := &matrix[op]
	if c.Principal.Method == credential.MethodAPIKey {
		return state.Actor{KeyID: c.Principal.KeyID, Scopes: append([]string{p.Scope}, more...)}
	}
	return state.Actor{UserID: c.Principal.UserID, Roles: p.Roles}
}

// mayGive refuses roles that are not the caller's to give or to take, as the state machine does: an owner's is the
// owners' alone; an admin's takes a key that may do everything, since an admin can make such a key.
func mayGive(c *edge.Call, a Access, roles ...string) error {
	for _, role := range roles {
		switch {
		case role == state.RoleOwner && a.role != state.RoleOwner:
			return web.NewProblem(http.StatusForbidden, "forbidden", "only an owner can grant or remove the role owner")
		case role == state.RoleAdmin && c.Principal.Method == credential.MethodAPIKey && !state.ScopeAllows(c.Principal.Scopes, "*"):
			return web.MissingScope("*")
		}
	}
	return nil
}

// allowOwn is allow for what a request names no organization of, or none that can be read: a key is asked for the scope in
// its own one.
func (s *Service) allowOwn(c *edge.Call, op Operation) error {
	if c.Principal.Method != credential.MethodAPIKey {
		return nil
	}
	_, err := s.Allow(c, op, c.Principal.OrganizationID)
	return err
}

// notYours is the 404 for an organization that is not the caller's. Asking for one that exists is audited; the answer is
// the same.
func (s *Service) notYours(organizationID string) error {
	p := web.NotFound()
	if org, err := s.state.Organization(organizationID); err == nil && org != nil {
		return p.Concerning("", cluster.KindOrganization, organizationID, cluster.WhyForeign)
	}
	return p
}

// Permissions returns who may do each operation, indexed by the operation. The caller must not change it.
func Permissions() []Permission { return matrix[:] }
