package edge

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"slices"

	"sluice/authapi/credential"
	"sluice/authapi/issuer"
	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
	"sluice/authapi/web"
)

// CredentialReport says what a credential may do. If it is not valid, only Reason is set.
type CredentialReport struct {
	Valid         bool           `json:"valid"`
	Reason        string         `json:"reason,omitempty"`
	Method        string         `json:"method,omitempty"`
	Issuer        string         `json:"issuer,omitempty"` // "" for this cluster
	User          string         `json:"user,omitempty"`
	Organization  string         `json:"organization,omitempty"`
	Role          string         `json:"role,omitempty"`
	KeyID         string         `json:"key_id,omitempty"`
	Owner         string         `json:"owner,omitempty"`
	Networks      []netip.Prefix `json:"allowed_networks,omitempty"`
	TokenID       string         `json:"token_id,omitempty"`
	Scopes        []string       `json:"scopes,omitempty"`
	ExpiresAt     *string        `json:"expires_at,omitempty"`
	Limit         int64          `json:"limit,omitempty"`
	WindowSeconds int64          `json:"window_seconds,omitempty"`
	Rules         []RuleReport   `json:"rules,omitempty"`
	Plan          string         `json:"plan,omitempty"`
	SelfService   bool           `json:"self_service,omitempty"` // scopes.self_service decides Scopes and Owner

	// Only a token of another issuer has these.
	Headers map[string]string `json:"headers,omitempty"`
	LeftOut []string          `json:"left_out,omitempty"`
}

// RuleReport is the result of checking a credential against one rule of a route.
type RuleReport struct {
	Route   string   `json:"route"`
	Methods []string `json:"methods"`
	Allowed bool     `json:"allowed"`
	Reason  string   `json:"reason,omitempty"`
}

// CheckCredential judges a key or a token with the code that judges requests. It spends nothing. An error means that this node cannot tell.
func (e *Edge) CheckCredential(text string) (CredentialReport, error) {
	if text == "" {
		return CredentialReport{}, web.Invalid("credential", "is required: an API key or an access token")
	}
	e.cfg.Cluster.CatchUpToRead()
	set := e.Live()
	cred, err := e.cfg.Credentials.Examine(set, []byte(text), policy.Asker{}, e.cfg.Clock())
	var bad *web.Problem
	switch {
	case errors.As(err, &bad) && bad.Status == http.StatusUnauthorized:
		return CredentialReport{Reason: bad.Detail}, nil
	case errors.Is(err, credential.ErrUnknown):
		return CredentialReport{Reason: "this cluster does not know the credential"}, nil
	case err != nil:
		return CredentialReport{}, err
	case cred.CheckHolder() != nil:
		return CredentialReport{Reason: cred.CheckHolder().Detail}, nil
	}
	p, limit := cred.Principal, cred.Payer.Rule(e.cfg.Clock())
	report := CredentialReport{
		Valid: true, Method: string(p.Method), User: p.UserID, Organization: p.OrganizationID, Role: cred.Role, KeyID: p.KeyID, TokenID: p.TokenID,
		Scopes: slices.Clone(cred.CountedScopes(set)), ExpiresAt: web.TimeOrNull(p.ExpiresAt),
		Limit: limit.Limit, WindowSeconds: limit.Seconds(e.cfg.Clock().Unix()),
		Owner: p.CountedOwner(), SelfService: p.SelfService, Networks: slices.Clone(cred.Networks()), Plan: cred.Payer.PlanName(),
	}
	if t := p.Foreign; t != nil {
		report.Issuer, report.User, report.Organization, report.TokenID = t.Issuer, t.Subject, cmp.Or(t.Seller, t.Organization), t.ID
		report.Headers, report.LeftOut = map[string]string{}, slices.Compact(slices.Sorted(slices.Values(slices.Concat(t.LeftOut, issuer.Omissions(t)))))
		for _, h := range t.Headers() {
			report.Headers[h.Name] = h.Value
		}
		if len(t.Plans) > 0 && report.Plan == "" {
			report.LeftOut = append(report.LeftOut, fmt.Sprintf("no configured plan is among %q", t.Plans))
		}
	}
	who := caller{set, p, cred}
	for _, matched := range set.Routes() {
		matched.EachRule(func(methods []string, rule *route.Rule) {
			need := set.Requirement(matched, []byte(methods[0]))
			err := cmp.Or(who.checkAudience(matched, rule), who.meets(need.Rule))
			r := RuleReport{Route: matched.Name, Methods: slices.Clone(methods), Allowed: err == nil}
			if errors.As(err, &bad) {
				r.Reason = bad.Detail
				if p.Foreign != nil && bad.Status == http.StatusForbidden {
					r.Reason += foundValues(p.Foreign, rule)
				}
			} else if need.Access.Networks != nil {
				r.Reason = "only from the route's allowed_networks"
			}
			report.Rules = append(report.Rules, r)
		})
	}
	return report, nil
}
