package policy

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"sluice/authapi/issuer"
	"sluice/authapi/policy/route"
	"sluice/authapi/web"
)

// This part says at which routes the tokens of other issuers are valid. That is a part of the Settings, and not of a cached token, so it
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

// This part compares the require of rules with the configured issuers.

// maxClaimTables bounds the work for one request.
const maxClaimTables = 8

// CheckRequire calls fail with the indexes of each rule whose require is wrong.
func CheckRequire(routes []route.Route, issuers []issuer.Settings, fail func(route, rule int, err error)) {
	used := usedClaims{}
	for i := range routes {
		for j, rule := range routes[i].Rules {
			err := checkRequire(&rule, issuers)
			if err == nil {
				err = used.add(&rule)
			}
			if err != nil {
				fail(i, j, err)
			}
		}
	}
}

func checkRequire(rule *route.RouteRule, issuers []issuer.Settings) error {
	switch {
	case rule.Require == nil:
		return nil
	case len(rule.Require) == 0:
		return errors.New(`is empty: name an issuer, as in { iss = "https://login.example.com/" }, or remove the setting`)
	case len(rule.Require) > maxClaimTables:
		return fmt.Errorf("want at most %d tables, not %d: one table can list several values of a claim", maxClaimTables, len(rule.Require))
	case rule.Anonymous:
		return errors.New("has no effect while anonymous is true, because callers can leave out their credential: remove one of the two")
	}
	for _, table := range rule.Require {
		if err := checkClaimTable(table, issuers); err != nil {
			return err
		}
	}
	return nil
}

func checkClaimTable(table map[string][]string, issuers []issuer.Settings) error {
	if err := issuer.CheckRequire(table); err != nil {
		return err
	}
	var known, audiences []string
	for i := range issuers {
		known = append(known, issuers[i].Issuer)
	}
	known = append(known, route.OwnIssuer)
	if table[route.ClaimIssuer] == nil {
		return fmt.Errorf("each table needs iss, because any issuer can put any claim into its tokens: want one of %q", known)
	}
	wanted := table[route.ClaimAudience]
	isWanted := func(audience string) bool { return wanted == nil || slices.Contains(wanted, audience) }
	for _, name := range table[route.ClaimIssuer] {
		switch i := slices.Index(known, name); {
		case name == route.OwnIssuer && len(table) > 1:
			return fmt.Errorf("iss %q stands for Sluice's own keys and users, which have no claims: give it a separate table", name)
		case name == route.OwnIssuer:
		case i < 0:
			return fmt.Errorf("iss %q is not in auth.issuers: want exactly one of %q", name, known)
		case !slices.ContainsFunc(issuers[i].Audience, isWanted):
			return fmt.Errorf("aud names no audience of the issuer %q: want exactly one of %q", name, issuers[i].Audience)
		default:
			audiences = append(audiences, issuers[i].Audience...)
		}
	}
	for _, audience := range wanted {
		if !slices.Contains(audiences, audience) {
			return fmt.Errorf("aud %q is not in the issuer's audience: want exactly one of %q", audience, audiences)
		}
	}
	return nil
}

// usedClaims has the names of the claims that rules use, by issuer. Every token keeps iss and aud, so those are left out.
type usedClaims map[string][]string

// add adds the claims of a rule, as far as the issuers have room for them.
func (u usedClaims) add(rule *route.RouteRule) error {
	for _, table := range rule.Require {
		for _, name := range slices.Sorted(maps.Keys(table)) {
			for _, iss := range table[route.ClaimIssuer] {
				switch {
				case name == route.ClaimIssuer, name == route.ClaimAudience, slices.Contains(u[iss], name):
				case len(u[iss]) == issuer.MaxKeptClaims:
					return fmt.Errorf("all rules together can use %d claims of the issuer %q, and %q is one more: "+
						"move those that every token needs to the issuer's require", issuer.MaxKeptClaims, iss, name)
				default:
					u[iss] = append(u[iss], name)
				}
			}
		}
	}
	return nil
}

// KeepingClaims returns a copy of issuers whose tokens keep the claims that the rules use. Both must have passed [CheckRequire].
func KeepingClaims(routes []route.Route, issuers []issuer.Settings) (list []issuer.Settings) {
	used := usedClaims{}
	for i := range routes {
		for _, rule := range routes[i].Rules {
			_ = used.add(&rule) // CheckRequire has reported it
		}
	}
	for _, s := range issuers {
		list = append(list, s.Keeping(used[s.Issuer]))
	}
	return list
}
