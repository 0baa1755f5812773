package authapi

import (
	"net/http"

	"sluice/authapi/policy"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// permit checks what one of Sluice's own routes needs of the credential.
func (c *call) permit() error {
	method := c.principal.Method
	switch {
	case c.route.auth == authNone:
		return nil
	case method == MethodAnonymous:
		return web.NoCredential()
	case c.route.auth == authJWT && method != MethodJWT:
		return web.NewProblem(http.StatusForbidden, "forbidden", "this needs a signed-in user; an API key cannot do it")
	case c.route.auth == authKey && method != MethodAPIKey:
		return web.NewProblem(http.StatusForbidden, "forbidden", "this needs an API key")
	case method == MethodAPIKey && c.route.scope != "" && !state.ScopeAllows(c.principal.Scopes, c.route.scope):
		return web.MissingScope(c.route.scope)
	}
	return nil
}

// permitRule checks what a configured route's rule needs. A key needs all of the rule's scopes, a user the role that
// gives them.
func (c *call) permitRule(r *policy.Rule) error {
	if err := c.meets(r); err != nil || r.Other == nil {
		return err
	}
	if c.meets(r.Other) != nil {
		p := policy.AmbiguousPath(policy.SentNames)
		if c.route.verify == 0 {
			p.Status = http.StatusBadRequest
		}
		return p
	}
	return nil
}

// meets is permitRule for the rule of one reading of the path.
func (c *call) meets(r *policy.Rule) error {
	if r.Never {
		return web.MissingScope("*")
	}
	if c.principal.Method == MethodAnonymous {
		if r.Anonymous {
			return nil
		}
		return web.NoCredential()
	}
	for _, scope := range r.Scopes {
		if !c.has(scope) {
			return web.MissingScope(r.Text)
		}
	}
	return nil
}

// has says whether the credential gives a scope: a key by its scopes, a user by the role in the organization that the
// token speaks for.
func (c *call) has(scope string) bool {
	switch c.principal.Method {
	case MethodAPIKey:
		return state.ScopeAllows(c.principal.Scopes, scope)
	case MethodJWT:
		return c.entry != nil && policy.RoleAllows(c.entry.Role, scope)
	}
	return false
}
