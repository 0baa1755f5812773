package edge

import (
	"errors"
	"net/http"
	"slices"
	"strings"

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
	settings   *policy.Settings
	principal  *credential.Principal
	credential *credential.Entry // nil for anonymous
}

func (c *Call) caller() caller { return caller{c.Settings, c.Principal, c.Credential} }

// permitOwn returns why the caller may not use one of Sluice's own routes.
func (c caller) permitOwn(r *Endpoint) error {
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
func (c caller) permitForeign(r *Endpoint) error {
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
		if i := slices.IndexFunc(r.Barriers, (*route.Barrier).RefusesVisitors); i >= 0 {
			return stoppedBy(r.Barriers[i], web.NoCredential())
		}
		return web.NoCredential()
	}
	holder := c.holder()
	switch unmet, i := policy.Unmet(c.settings, &holder, r); unmet {
	case policy.NeedsClaims:
		return c.lacksClaims(r.Require[i])
	case policy.NeedsPlan:
		return web.NewProblem(http.StatusForbidden, "forbidden",
			"the credential's plan ("+holder.Plan+") does not include this request; ask the provider of this API for one that does").
			CausedBy(r.Setting)
	case policy.NeedsEnvironment:
		if holder.Test {
			return web.NewProblem(http.StatusForbidden, "forbidden", "a test key cannot make this request; use a live key").CausedBy(r.Setting)
		}
		return web.NewProblem(http.StatusForbidden, "forbidden", "only a test key can make this request").CausedBy(r.Setting)
	case policy.NeedsScope:
		return c.explainMissing(r.Scopes[i], web.MissingScope(r.Text).CausedBy(r.Setting))
	case policy.NeedsAdmission:
		return notAdmitted().CausedBy(r.Setting)
	case policy.NeedsCure:
		return stoppedBy(r.Barriers[i], barred())
	}
	return nil
}

// notAdmitted returns the 403 for an organization that is not a seller and has no plan, at a rule without scopes.
func notAdmitted() *web.Problem {
	return web.NewProblem(http.StatusForbidden, "forbidden", "this request needs an organization that has a plan, or is a seller. "+
		"If you are a member of one, sign in to it with its organization_id. The operator can run `sluice org set-plan`, "+
		`or admit every account with "none" in the rule's plans`)
}

func barred() *web.Problem {
	return web.NewProblem(http.StatusForbidden, "forbidden", "the credential cannot make this request")
}

// stoppedBy returns p with the finding of the barrier that has caused it.
func stoppedBy(b *route.Barrier, p *web.Problem) *web.Problem {
	p.Detail += ": " + b.Finding
	return p.CausedBy(b.Setting)
}

// holder returns what rules ask about the caller. An anonymous caller has nothing.
func (c caller) holder() policy.Holder {
	p := c.principal
	h := policy.Holder{Scopes: p.Scopes, Test: p.IsTest(), SelfService: p.SelfService, Token: p.Foreign}
	if c.credential != nil {
		h.Role, h.Plan, h.Payer = c.credential.Role, c.credential.Payer.Plan(), &c.credential.Payer
	}
	return h
}

// has reports whether the credential gives a scope.
func (c caller) has(scope string) bool {
	holder := c.holder()
	return policy.Grants(c.settings, &holder, scope)
}

// unlisted reports whether scopes.self_service keeps a scope from the caller.
func (c caller) unlisted(scope string) bool {
	return c.principal.SelfService && !c.settings.Lists(scope)
}

// explainMissing returns p, the refusal for a missing scope. If a setting is a cause, the result says so.
func (c caller) explainMissing(scope string, p *web.Problem) *web.Problem {
	if t := c.principal.Foreign; t != nil && t.UnreadPermissions {
		p.Detail += "; the token's permissions claim gives scopes only if the issuer's claims.scopes names it"
	}
	if c.settings.ForeignScope(scope) {
		if resource, _, ok := strings.Cut(scope, ":"); ok && c.principal.Foreign == nil {
			p.Detail += "; only another issuer can grant it, because scopes.resources does not list " + resource
		}
		return p
	}
	if !c.unlisted(scope) {
		return p
	}
	p = p.CausedBy(c.settings.SelfServiceSetting())
	// Adding the scope to the list would give it to every account, so the ways that admit only this caller come first.
	const sellers = ": only the members and keys of a seller, such as the provider of this API, can have it"
	const others = ". Every other organization has only the scopes in scopes.self_service, which all accounts get"
	if c.credential != nil && c.credential.Personal { // all personal sessions get this, so that a refusal reads no memberships
		p.Detail += sellers + ". If you are such a member, sign in to that organization with its organization_id" + others
	} else {
		p.Detail += sellers + others
	}
	return p
}
