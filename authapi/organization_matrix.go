package authapi

import (
	"net/http"
	"slices"
	"strings"

	"sluice/authapi/cluster"
	"sluice/authapi/edge"
	"sluice/authapi/policy"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// operation is something that can be done with an organization and with what belongs to it.
type operation uint8

const (
	opReadOrganization     operation = 0
	opRenameOrganization   operation = 1
	opDeleteOrganization   operation = 2
	opTransferOrganization operation = 3
	opReadMembers          operation = 4
	opManageMembers        operation = 5
	opLeave                operation = 6
	opManageKeys           operation = 7
	opReadAudit            operation = 8
)

// permission is who may do an operation: a user by the role in that organization, a key of it by a scope.
type permission struct {
	name  string // in docs/permissions.md, which a test holds to this table
	roles []string
	scope string // "": no key may
}

const (
	scopeReadOrganizations   = "organizations:read"
	scopeManageOrganizations = "organizations:manage"
	scopeReadAudit           = "audit-logs:read"
)

// matrix is every permission within an organization, by operation. Nothing else decides who may what: handlers ask
// organizationService.allow, and the state machine gets its roles and scopes from here (actor). Routes that take the id of an
// organization, or of what belongs to one, leave the scope to organizationService.allow too: what is not the caller's is a 404 before
// anything is said of scopes.
var matrix = [...]permission{
	opReadOrganization:     {"read the organization", policy.RolesAll, scopeReadOrganizations},
	opRenameOrganization:   {"rename it", policy.RolesAdmin, scopeManageOrganizations},
	opDeleteOrganization:   {"delete it", policy.RolesOwner, ""},
	opTransferOrganization: {"transfer it", policy.RolesOwner, ""},
	opReadMembers:          {"list and read members", policy.RolesAll, scopeReadOrganizations},
	opManageMembers:        {"add, change and remove members", policy.RolesAdmin, scopeManageOrganizations},
	opLeave:                {"leave it", policy.RolesAll, ""},
	opManageKeys:           {"make, list, change, rotate and revoke API keys", policy.RolesAdmin, scopeManageKeys},
	opReadAudit:            {"read the audit log", policy.RolesAdmin, scopeReadAudit},
}

// access is a caller in an organization.
type access struct {
	org  *state.Organization
	role string // "" for a key
}

// allow says whether the caller may do op in an organization: 404 for one that is not the caller's, whether it exists or
// not, and 403 where a role or a scope is missing in the caller's own.
func (s *organizationService) allow(c *edge.Call, op operation, organizationID string) (access, error) {
	a, err := s.access(c, organizationID)
	if err != nil {
		return access{}, err
	}
	p := &matrix[op]
	if c.Principal.Method == MethodAPIKey {
		switch {
		case p.scope == "":
			return access{}, web.NewProblem(http.StatusForbidden, "forbidden", "this needs a signed-in user; an API key cannot do it")
		case !state.ScopeAllows(c.Principal.Scopes, p.scope):
			return access{}, web.MissingScope(p.scope)
		}
		return a, nil
	}
	if !slices.Contains(p.roles, a.role) {
		return access{}, web.NewProblem(http.StatusForbidden, "forbidden", "this needs the role "+strings.Join(p.roles, " or ")+" in the organization")
	}
	return a, nil
}

// access finds the caller's place in an organization.
func (s *organizationService) access(c *edge.Call, organizationID string) (access, error) {
	if !web.PlainID(organizationID) {
		return access{}, web.NotFound()
	}
	var a access
	switch c.Principal.Method {
	case MethodAPIKey:
		if c.Principal.OrganizationID != organizationID {
			return access{}, s.notYours(organizationID)
		}
	case MethodJWT:
		m, err := cluster.Found(s.cluster, func() (*state.Membership, error) {
			return s.state.Membership(organizationID, c.Principal.UserID)
		})
		if err != nil {
			return access{}, err
		}
		if m == nil {
			return access{}, s.notYours(organizationID)
		}
		a.role = m.Role
	default:
		return access{}, web.NoCredential()
	}
	var err error
	if a.org, err = s.state.Organization(organizationID); err != nil {
		return access{}, err
	}
	if a.org == nil || a.org.DeletedAt != 0 {
		return access{}, web.NotFound()
	}
	return a, nil
}

// actor is the caller as the state machine checks it again for an operation: a user by one of the roles, a key by the
// scope and by what more it needs.
func actor(c *edge.Call, op operation, more ...string) state.Actor {
	p := &matrix[op]
	if c.Principal.Method == MethodAPIKey {
		return state.Actor{KeyID: c.Principal.KeyID, Scopes: append([]string{p.scope}, more...)}
	}
	return state.Actor{UserID: c.Principal.UserID, Roles: p.roles}
}

// mayGive refuses roles that are not the caller's to give or to take, as the state machine does: an owner's is the
// owners' alone; an admin's takes a key that may do everything, since an admin can make such a key.
func mayGive(c *edge.Call, a access, roles ...string) error {
	for _, role := range roles {
		switch {
		case role == state.RoleOwner && a.role != state.RoleOwner:
			return web.NewProblem(http.StatusForbidden, "forbidden", "only an owner gives or takes the role owner")
		case role == state.RoleAdmin && c.Principal.Method == MethodAPIKey && !state.ScopeAllows(c.Principal.Scopes, "*"):
			return web.MissingScope("*")
		}
	}
	return nil
}

// allowOwn is allow for what a request names no organization of, or none that can be read: a key is asked for the scope in
// its own one.
func (s *organizationService) allowOwn(c *edge.Call, op operation) error {
	if c.Principal.Method != MethodAPIKey {
		return nil
	}
	_, err := s.allow(c, op, c.Principal.OrganizationID)
	return err
}

// notYours is the 404 for an organization that is not the caller's. Asking for one that exists is audited; the answer is
// the same.
func (s *organizationService) notYours(organizationID string) error {
	p := web.NotFound()
	if org, err := s.state.Organization(organizationID); err == nil && org != nil {
		return p.Concerning("", cluster.KindOrganization, organizationID, cluster.WhyForeign)
	}
	return p
}

// permissions returns who may do each operation, indexed by the operation. The caller must not change it.
func permissions() []permission { return matrix[:] }
