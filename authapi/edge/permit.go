package edge

import (
	"cmp"
	"errors"
	"net/http"

	"sluice/authapi/credential"
	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// permit checks what one of Sluice's own routes needs of the credential.
func (c *Call) permit() error {
	if c.sent.byCookie() {
		if err := c.Browser().CheckCSRF(c.Principal.SessionID); err != nil {
			return err
		}
	}
	method := c.Principal.Method
	switch {
	case c.route.Auth == AuthNone:
		return nil
	case method == credential.MethodAnonymous:
		return web.NoCredential()
	case c.Principal.Foreign != nil:
		return c.permitForeign()
	case c.route.Auth == AuthJWT && method != credential.MethodJWT:
		return web.NewProblem(http.StatusForbidden, "forbidden", "this needs a signed-in user; an API key cannot do it")
	case c.route.Auth == AuthKey && method != credential.MethodAPIKey:
		return web.NewProblem(http.StatusForbidden, "forbidden", "this needs an API key")
	case method == credential.MethodAPIKey && c.route.Scope != "" && !state.ScopeAllows(c.Principal.Scopes, c.route.Scope):
		return web.MissingScope(c.route.Scope)
	}
	return nil
}

// permitRule checks what a configured route's rule needs. A key needs all of the rule's scopes, a user the role that
// gives them.
func (c *Call) permitRule(r *route.Rule) error {
	if err := c.meets(r); err != nil || r.Other == nil {
		return err
	}
	err := c.meets(r.Other)
	if p, refused := errors.AsType[*web.Problem](err); refused {
		p.Detail += " (the request can be read as one for another route, whose rules apply too)"
	}
	return err
}

// meets is permitRule for the rule of one reading of the path.
func (c *Call) meets(r *route.Rule) error {
	if r.Never {
		return route.Unclear("no_route", "no rule allows this method").CausedBy(r.Setting)
	}
	if c.Principal.Method == credential.MethodAnonymous {
		if r.Anonymous {
			return nil
		}
		return web.NoCredential()
	}
	if payer := &c.Credential.Payer; !r.AdmitsPlan(payer.Plan()) {
		return web.NewProblem(http.StatusForbidden, "forbidden",
			"the credential's plan ("+payer.Plan()+") does not include this request; ask the provider of this API for one that does").
			CausedBy(r.Setting)
	}
	switch {
	case r.AdmitsEnvironment(cmp.Or(c.Principal.Environment, credential.EnvLive)):
	case c.Principal.IsTest():
		return web.NewProblem(http.StatusForbidden, "forbidden", "a test key cannot make this request; use a live key").CausedBy(r.Setting)
	default:
		return web.NewProblem(http.StatusForbidden, "forbidden", "only a test key can make this request").CausedBy(r.Setting)
	}
	for _, scope := range r.Scopes {
		if !c.has(scope) {
			return web.MissingScope(r.Text).CausedBy(r.Setting)
		}
	}
	return nil
}

// has reports whether the credential gives a scope: a key by its scopes, a user by the role in the organization that the
// token speaks for.
func (c *Call) has(scope string) bool {
	if t := c.Principal.Foreign; t != nil {
		return c.Settings.ForeignAllows(t.Scopes, scope)
	}
	if c.Settings.ForeignScope(scope) { // anybody who registers has "*"
		return false
	}
	switch c.Principal.Method {
	case credential.MethodAPIKey:
		return state.ScopeAllows(c.Principal.Scopes, scope)
	case credential.MethodJWT:
		return c.Credential != nil && policy.RoleAllows(c.Credential.Role, scope)
	}
	return false
}
