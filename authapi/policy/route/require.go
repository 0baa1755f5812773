package route

import (
	"fmt"
	"maps"
	"slices"

	"sluice/authapi/web"
)

// The claims of a require that say whose token it is. Their values are compared exactly.
const (
	ClaimIssuer   = "iss"
	ClaimAudience = "aud"
)

// OwnIssuer is the value of ClaimIssuer that stands for Sluice's own keys and users.
const OwnIssuer = "sluice"

// Require is a [RouteRule.Require], prepared. A credential has to match one of its tables.
type Require []ClaimTable

// ClaimTable is one table of a Require. A token has to match all of its claims.
type ClaimTable struct {
	Issuer   Claim
	Audience Claim   // without values: any
	Others   []Claim // sorted by name
}

// Claim is a required claim with its accepted values.
type Claim struct {
	Name    string
	Values  []string
	Setting web.Setting // for the requests that it refuses
}

// prepareRequire returns [Rule.Require] for the route's rule with index i.
func (r *CompiledRoute) prepareRequire(i int, tables []map[string][]string) []Require {
	if tables == nil {
		return nil
	}
	require := make(Require, len(tables))
	for j, table := range tables {
		key := fmt.Sprintf("rules[%d].require", i)
		if len(tables) > 1 {
			key += fmt.Sprintf("[%d]", j)
		}
		for _, name := range slices.Sorted(maps.Keys(table)) {
			claim := Claim{name, slices.Sorted(slices.Values(table[name])), r.Setting(key+"."+name, table[name])}
			switch name {
			case ClaimIssuer:
				require[j].Issuer = claim
			case ClaimAudience:
				require[j].Audience = claim
			default:
				require[j].Others = append(require[j].Others, claim)
			}
		}
	}
	return []Require{require}
}

// AdmitsOwn reports whether Sluice's own keys and users match a table.
func (r Require) AdmitsOwn() bool {
	for i := range r {
		if slices.Contains(r[i].Issuer.Values, OwnIssuer) {
			return true
		}
	}
	return false
}

// AdmitsOwn reports whether the rule's require lets Sluice's own keys and users pass.
func (r *Rule) AdmitsOwn() bool {
	return !slices.ContainsFunc(r.Require, func(require Require) bool { return !require.AdmitsOwn() })
}

// Covers reports whether a table is for the tokens of another issuer that have these audiences.
func (r Require) Covers(issuer string, audiences ...string) bool {
	for i := range r {
		if r[i].Covers(issuer, audiences...) {
			return true
		}
	}
	return false
}

// Covers is [Require.Covers] for one table.
func (t *ClaimTable) Covers(issuer string, audiences ...string) bool {
	listed := func(audience string) bool { return slices.Contains(t.Audience.Values, audience) }
	return t.Names(issuer) && (t.Audience.Values == nil || slices.ContainsFunc(audiences, listed))
}

// Names reports whether the table names another issuer. One that calls itself like OwnIssuer does not gain the rights of Sluice's keys.
func (t *ClaimTable) Names(issuer string) bool {
	return issuer != OwnIssuer && slices.Contains(t.Issuer.Values, issuer)
}

// Setting returns whose credentials the tables are for, as the cause of a refusal.
func (r Require) Setting() (s web.Setting) {
	for i := range r {
		s = s.And(r[i].Issuer.Setting).And(r[i].Audience.Setting)
	}
	return s
}

func (r Require) same(other Require) bool {
	return slices.EqualFunc(r, other, func(a, b ClaimTable) bool {
		return a.Issuer.same(b.Issuer) && a.Audience.same(b.Audience) && slices.EqualFunc(a.Others, b.Others, Claim.same)
	})
}

func (c Claim) same(other Claim) bool {
	return c.Name == other.Name && slices.Equal(c.Values, other.Values)
}
