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
	return c.caller().permitOwn(c.to.route)
}

// caller is who makes a request, as far as permissions depend on it.
type caller struct {
	settings   *policy.Set
	principal  *credential.Principal
	credential *credential.Entry // nil for anonymous
}

func (c *Call) caller() caller { return caller{c.Settings, c.Principal, c.Credential} }

// permitOwn returns why the caller may not use one of Sluice's own routes.
func (c caller) permitOwn(r *Route) error {
	method := c.principal.Method
	switch {
	case r.Auth == AuthNone:
		return nil
	case method == credential.MethodAnonymous:
		return web.NoCredential()
	case c.principal.Foreign != nil:
		return c.permitForeign(r)
	case r.Auth == AuthJWT && method != credential.MethodJWT:
		return web.NewProblem(http.StatusForbidden, "forbidden", "this needs a signed-in user; an API key cannot do it")
	case r.Auth == AuthKey && method != credential.MethodAPIKey:
		return web.NewProblem(http.StatusForbidden, "forbidden", "this needs an API key")
	case method == credential.MethodAPIKey && r.Scope != "" && !state.ScopeAllows(c.principal.Scopes, r.Scope):
		return web.MissingScope(r.Scope)
	}
	return nil
}

// permitForeign is permitOwn for a token of another issuer.
func (c caller) permitForeign(r *Route) error {
	switch {
	case r.Customers && c.principal.Owner != "":
	case !r.Foreign:
		return web.NewProblem(http.StatusForbidden, "forbidden", "a token of another issuer has no account here; use an API key or a token of this server")
	case !c.has(r.Scope):
		return web.MissingScope(r.Scope)
	}
	return nil
}

// permitRule checks what a configured route's rule needs. A key needs all of the rule's scopes, a user the role that
// gives them.
func (c caller) permitRule(r *route.Rule) error {
	if err := c.meets(r); err != nil || r.Other == nil {
		return err
	}
	err := c.meets(r.Other)
	if p, refused := errors.AsType[*web.Problem](err); refused {
		p.Detail += otherReading
	}
	return err
}

// meets is permitRule for the rule of one reading of the path.
func (c caller) meets(r *route.Rule) error {
	if r.Never {
		return route.Unclear("no_route", "no rule allows this method").CausedBy(r.Setting)
	}
	if c.principal.Method == credential.MethodAnonymous {
		if r.Anonymous {
			return nil
		}
		return web.NoCredential()
	}
	for _, require := range r.Require {
		if err := c.meetsRequire(require); err != nil {
			return err
		}
	}
	if payer := &c.credential.Payer; !r.AdmitsPlan(payer.Plan()) {
		return web.NewProblem(http.StatusForbidden, "forbidden",
			"the credential's plan ("+payer.Plan()+") does not include this request; ask the provider of this API for one that does").
			CausedBy(r.Setting)
	}
	switch {
	case r.AdmitsEnvironment(cmp.Or(c.principal.Environment, credential.EnvLive)):
	case c.principal.IsTest():
		return web.NewProblem(http.StatusForbidden, "forbidden", "a test key cannot make this request; use a live key").CausedBy(r.Setting)
	default:
		return web.NewProblem(http.StatusForbidden, "forbidden", "only a test key can make this request").CausedBy(r.Setting)
	}
	for _, scope := range r.Scopes {
		if !c.has(scope) {
			return c.explainMissing(scope, web.MissingScope(r.Text).CausedBy(r.Setting))
		}
	}
	return nil
}

// has reports whether the credential gives a scope: a key by its scopes, a user by the role in the organization that the
// token speaks for. In a self-service organization, the scope must be listed too.
func (c caller) has(scope string) bool {
	if t := c.principal.Foreign; t != nil {
		return c.settings.ForeignAllows(t.Scopes, scope)
	}
	if c.settings.ForeignScope(scope) || c.unlisted(scope) { // anybody who registers has "*"
		return false
	}
	switch c.principal.Method {
	case credential.MethodAPIKey:
		return state.ScopeAllows(c.principal.Scopes, scope)
	case credential.MethodJWT:
		return c.credential != nil && policy.RoleAllows(c.credential.Role, scope)
	}
	return false
}

// unlisted reports whether scopes.self_service keeps a scope from the caller.
func (c caller) unlisted(scope string) bool {
	return c.principal.SelfService && !c.settings.Lists(scope)
}

// explainMissing returns p, the refusal for a missing scope. If scopes.self_service is a cause, the result says so.
func (c caller) explainMissing(scope string, p *web.Problem) *web.Problem {
	if !c.unlisted(scope) || c.settings.ForeignScope(scope) {
		return p
	}
	p = p.CausedBy(c.settings.SelfServiceSetting())
	p.Detail += ": its organization has only the scopes in scopes.self_service"
	if c.credential != nil && c.credential.Personal { // all personal sessions get this, so that a refusal reads no memberships
		p.Detail += ". If you are a member of the organization that provides this API, sign in to that organization with its organization_id"
	}
	return p
}
