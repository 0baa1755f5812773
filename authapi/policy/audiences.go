package policy

import (
	"fmt"
	"slices"

	"sluice/authapi/issuer"
	"sluice/authapi/policy/route"
	"sluice/authapi/web"
)

// This file says at which routes the tokens of other issuers are valid. That is a part of the Settings, and not of a cached token, so it
// changes in the same instant as the routes.

// Audience stands for the tokens of one issuer that have one of its configured audiences.
type Audience struct {
	Issuer, Name string
	// Routes is the result of [issuer.Settings.RoutesOf].
	Routes []string
	// Seller is the id of the organization whose owners the tokens name, or "".
	Seller string

	everywhere bool
	kind       string // of a Caller
	setting    web.Setting
}

// UseIssuers gives the set the other issuers. Call it only before the set is in use.
func (set *Settings) UseIssuers(list []issuer.Settings) {
	set.SetIssuers(len(list) > 0)
	for _, s := range list {
		for i, name := range s.Audience {
			if slices.Index(s.Audience, name) < i {
				continue
			}
			a := Audience{Issuer: s.Issuer, Name: name, Routes: slices.Clone(s.RoutesOf(name)), Seller: s.Seller, kind: ForeignTokens}
			a.everywhere = a.Routes == nil || slices.Contains(a.Routes, issuer.All)
			if s.Seller != "" {
				a.kind = OwnersTokens
			}
			key := fmt.Sprintf("auth.issuers.%q.routes", s.Issuer)
			if s.Routes[name] != nil {
				key += fmt.Sprintf(".%q", name)
			}
			a.setting = web.NewSetting(key, a.Routes)
			set.audiences = append(set.audiences, a)
		}
	}
}

// Audiences returns the audiences of all issuers, in the order of the settings. The caller must not change them.
func (set *Settings) Audiences() []Audience { return set.audiences }

// ValidAt reports whether the issuer's routes include r, which is nil for a request without a route. They include a child that
// has inherited the rules of one of them.
func (a *Audience) ValidAt(r *route.CompiledRoute) bool {
	if a.everywhere || r == nil {
		return a.everywhere
	}
	return slices.Contains(a.Routes, r.Name) || (r.Inherited.Rules && a.ValidAt(r.Parent))
}

// CanPass reports whether a token with the right claims and scopes passes a rule of r.
func (a *Audience) CanPass(r *route.CompiledRoute, rule *route.Rule) bool {
	excludes := func(require route.Require) bool { return !require.Covers(a.Issuer, a.Name) }
	return a.ValidAt(r) && !slices.ContainsFunc(rule.Require, excludes)
}

func (a *Audience) includes(t *issuer.Token) bool {
	return a.Issuer == t.Issuer && slices.Contains(t.Audiences, a.Name)
}

// TokenValidAt reports whether one of a token's audiences is valid at r, which may be nil. It allocates nothing.
//
// An audience that the set does not know is valid nowhere. New issuers come into force an instant before the set that has their routes.
func (set *Settings) TokenValidAt(t *issuer.Token, r *route.CompiledRoute) bool {
	for i := range set.audiences {
		if a := &set.audiences[i]; a.includes(t) && a.ValidAt(r) {
			return true
		}
	}
	return false
}

// RoutesSetting returns the routes of a token's audiences, as the cause of a refusal.
func (set *Settings) RoutesSetting(t *issuer.Token) (s web.Setting) {
	for i := range set.audiences {
		if a := &set.audiences[i]; a.includes(t) && a.setting != s {
			s = s.And(a.setting)
		}
	}
	return s
}
