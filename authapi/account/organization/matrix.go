package organization

import (
	"net/http"
	"slices"
	"strings"

	"sluice/authapi/credential"
	"sluice/authapi/edge"
	"sluice/authapi/policy"
	"sluice/authapi/replica"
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
	// OpAskWhy finds out why requests were refused.
	OpAskWhy Operation = 9
	// OpReadUsage reads the use of all keys and members over time.
	OpReadUsage Operation = 10
	// OpManageOwners lists, reads, changes or deletes the customers who own keys.
	OpManageOwners Operation = 11
	// OpReadBalances lists and reads prepaid balances.
	OpReadBalances Operation = 12
	// OpManageBalances creates, changes or deletes balances and their grants.
	OpManageBalances Operation = 13
	// OpSpendBalances takes, renews or settles holds.
	OpSpendBalances Operation = 14
)

// Permission says who may do an operation: users by their role in the organization, and its keys by a scope.
type Permission struct {
	Name  string // in docs/reference/permissions.md, which a test compares with this table
	Roles []string
	Scope string // empty if keys may not do it
}

const (
	scopeReadOrganizations   = "organizations:read"
	scopeManageOrganizations = "organizations:manage"
	scopeReadAudit           = "audit-logs:read"
)

// matrix holds every permission within an organization, by operation. Handlers read it through Service.Allow, and the state
// machine gets its roles and scopes through Actor.
var matrix = [...]Permission{
	opReadOrganization:     {"read the organization", policy.RolesAll, scopeReadOrganizations},
	opRenameOrganization:   {"change its name and metadata", policy.RolesAdmin, scopeManageOrganizations},
	OpDeleteOrganization:   {"delete it", policy.RolesOwner, ""},
	opTransferOrganization: {"transfer it", policy.RolesOwner, ""},
	opReadMembers:          {"list and read members", policy.RolesAll, scopeReadOrganizations},
	opManageMembers:        {"add, change and remove members", policy.RolesAdmin, scopeManageOrganizations},
	opLeave:                {"leave it", policy.RolesAll, ""},
	OpManageKeys:           {"make, list, change, rotate and revoke API keys", policy.RolesAdmin, scopeManageKeys},
	opReadAudit:            {"read the audit log", policy.RolesAdmin, scopeReadAudit},
	OpAskWhy:               {"ask why requests were refused (members and viewers: only their own)", policy.RolesAll, scopeManageKeys},
	OpReadUsage:            {"read the usage", policy.RolesAdmin, scopeReadOrganizations},
	OpManageOwners:         {"list, read, change and delete the owners of keys", policy.RolesAdmin, scopeManageKeys},
	OpReadBalances:         {"list and read balances", policy.RolesAdmin, "balances:read"},
	OpManageBalances:       {"make, change and delete balances and grants", policy.RolesAdmin, "balances:manage"},
	OpSpendBalances:        {"take, renew and settle holds", policy.RolesAdmin, "balances:spend"},
}

// ownersOperations are open to keys that have an owner. Their handlers show nothing of other owners.
var ownersOperations = []Operation{opReadOrganization, OpManageKeys}

// testOperations are open to test keys. Their handlers show nothing of live keys. The organization and its members exist only once,
// so a change of them is a live change. An admin could also make live keys.
var testOperations = []Operation{opReadOrganization, opReadMembers, OpManageKeys, opReadAudit, OpReadUsage}

// lastingOperations make changes that would outlast a key's token.
var lastingOperations = []Operation{OpManageKeys, opManageMembers, OpManageOwners, OpManageBalances}

// Access is an organization with the caller's role in it.
type Access struct {
	org  *state.Organization
	role string // "" for a key
}

// Organization returns the organization.
func (a Access) Organization() *state.Organization { return a.org }

// Administers reports whether the caller is an owner or an admin.
func (a Access) Administers() bool { return slices.Contains(policy.RolesAdmin, a.role) }

// Allow checks that the caller may do op in an organization. It returns a 404 if the caller does not belong to the
// organization, whether it exists or not. It returns a 403 if the organization is disabled, if the caller lacks the role or the scope, or if a key's token
// asks to change keys or members: such a change would outlast the token.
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
		case c.Settings.Shadowed(p.Scope) && !state.ScopeAllows(c.Principal.Scopes, "*"):
			return Access{}, errBeyond(p.Scope + " is the application's own scope while scopes.resources lists its resource; remove it there, or use a key with *")
		case c.Principal.Owner != "" && !slices.Contains(ownersOperations, op):
			return Access{}, errBeyond("a key with an owner acts only for that owner; this needs a key without one")
		case c.Principal.IsTest() && !slices.Contains(testOperations, op):
			return Access{}, errBeyond("a test key acts only on test keys; this needs a live key")
		case slices.Contains(lastingOperations, op) && !c.Credential.IsKey() && !c.HTTP.IsGet() && !c.HTTP.IsHead():
			return Access{}, errBeyond("a token cannot change keys, owners, balances or members; send the API key itself")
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
		m, err := replica.Found(s.cfg.Cluster, func() (*state.Membership, error) {
			return s.cfg.State.Membership(organizationID, c.Principal.UserID)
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
	if a.org, err = s.cfg.State.Organization(organizationID); err != nil {
		return Access{}, err
	}
	if a.org == nil || a.org.DeletedAt != 0 {
		return Access{}, web.NotFound()
	}
	if a.org.DisabledAt != 0 {
		return Access{}, errDisabled()
	}
	return a, nil
}

func errDisabled() error { return credential.Suspended("the organization") }

// Actor describes the caller for the state machine's check of op. A user needs one of the operation's roles. A key needs the
// operation's scope and all scopes in more.
func Actor(c *edge.Call, op Operation, more ...string) state.Actor {
	p := &matrix[op]
	if c.Principal.Method == credential.MethodAPIKey {
		return state.Actor{KeyID: c.Principal.KeyID, Scopes: append([]string{p.Scope}, more...)}
	}
	return state.Actor{UserID: c.Principal.UserID, Roles: p.Roles}
}

// mayGive refuses roles that the caller may not grant or remove, as the state machine does. Only owners manage owners. A key
// needs the scope "*" to manage admins, because an admin can make such a key.
func mayGive(c *edge.Call, a Access, roles ...string) error {
	for _, role := range roles {
		switch {
		case role == state.RoleOwner && a.role != state.RoleOwner:
			return web.NewProblem(http.StatusForbidden, "forbidden", "only an owner can grant or remove the role owner")
		case role == state.RoleAdmin && c.Principal.Method == credential.MethodAPIKey && !state.ScopeAllows(c.Principal.Scopes, "*"):
			return web.MissingScope("*")
		case role == state.RoleAdmin && c.Credential.Networks() != nil:
			return errBeyond("a key with allowed_networks cannot manage admins, who can create keys for every network")
		}
	}
	return nil
}

// allowOwn is Allow for a request without a readable organization id. A key is checked in its own organization.
func (s *Service) allowOwn(c *edge.Call, op Operation) error {
	if c.Principal.Method != credential.MethodAPIKey {
		return nil
	}
	_, err := s.Allow(c, op, c.Principal.OrganizationID)
	return err
}

// notYours returns the 404 for an organization that is not the caller's. The request is audited only if the organization
// exists, because a mistyped id is not an attack. The event goes to the caller's log, and the answer is the same.
func (s *Service) notYours(organizationID string) error {
	p := web.NotFound()
	if org, err := s.cfg.State.Organization(organizationID); err == nil && org != nil {
		return p.Concerning("", replica.KindOrganization, organizationID, replica.WhyForeign)
	}
	return p
}

// Permissions returns who may do each operation, indexed by the operation. The caller must not change it.
func Permissions() []Permission { return matrix[:] }
