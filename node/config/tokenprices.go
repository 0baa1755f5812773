package config

import (
	"cmp"
	"fmt"
	"slices"

	"sluice/authapi/policy/advice"
	"sluice/authapi/policy/price"
	"sluice/authapi/policy/route"
	"sluice/node/config/routes"
	"sluice/node/internal/finding"
)

// This file has token_prices.

// TokenPrices has the prices of a million tokens. A price that is not written is nil. Copies of a Config share it, so it must not change.
type TokenPrices struct {
	Input       *int64 `toml:"input" level:"13"`
	CachedInput *int64 `toml:"cached_input" level:"13"` // nil: Input
	CacheWrite  *int64 `toml:"cache_write" level:"13"`  // nil: Input
	Output      *int64 `toml:"output" level:"13"`
}

// sheet translates t, which may be nil.
func (t *TokenPrices) sheet() *price.Sheet {
	if t == nil {
		return nil
	}
	missing := new(int64) // the validator reports it
	input := cmp.Or(t.Input, missing)
	return &price.Sheet{Input: *input, CachedInput: *cmp.Or(t.CachedInput, input), CacheWrite: *cmp.Or(t.CacheWrite, input), Output: *cmp.Or(t.Output, missing)}
}

// hasSheet reports whether the policy or one of its rows has token_prices.
func (p *PolicyConfig) hasSheet() bool {
	return p.TokenPrices != nil || slices.ContainsFunc(p.Prices, func(row PriceConfig) bool { return row.TokenPrices != nil })
}

// tokenPrices checks that each token_prices of a policy has the required prices.
func (v *validator) tokenPrices(key string, p *PolicyConfig) {
	check := func(table string, t *TokenPrices) {
		if t != nil && t.Input == nil {
			v.fail(table+".token_prices.input", "is missing: write the price of a million tokens of input")
		}
		if t != nil && t.Output == nil {
			v.fail(table+".token_prices.output", "is missing: write the price of a million tokens of output, or 0 for embeddings")
		}
	}
	check(key, p.TokenPrices)
	for i, row := range p.Prices {
		check(fmt.Sprintf("%s.prices[%d]", key, i), row.TokenPrices)
	}
}

// unwrittenTokenPrices refuses a policy with token_prices under which a request pays an unwritten price. Stored settings only get a
// warning, because a node's own routes may have changed since they were applied.
func (v *validator) unwrittenTokenPrices() {
	if v.kept {
		return
	}
	for _, f := range v.c.unwrittenPrices((*PolicyConfig).hasSheet) {
		if f.Refused {
			v.fail(f.Setting, "%s", f)
		}
	}
}

// freeCallFindings names each route at which calls that the provider does not charge for pay the default cost.
func (c *Config) freeCallFindings() (found []Finding) {
	if !slices.ContainsFunc(c.Limits.Policies, func(p PolicyConfig) bool { return p.hasSheet() }) {
		return nil
	}
	limits, err := c.apiLimits()
	if err != nil {
		return nil
	}
	list := routes.API(c.Routes)
	matcher, err := route.NewMatcher(list)
	if err != nil {
		return nil
	}
	named := map[int]bool{} // the cure is the same under all policies
	for i := range limits.Policies {
		for _, wide := range advice.WideRoutes(&limits.Policies[i], list, matcher.Routes()) {
			if named[wide.Route] {
				continue
			}
			named[wide.Route] = true
			key, name := routes.Key(wide.Route), cmp.Or(c.Routes[wide.Route].Name, c.Routes[wide.Route].Path)
			cure := fmt.Sprintf(`Give each free path its own route, with parent = %q, exact = true and rules = [{ methods = ["POST"], cost = 0 }]`, name)
			if wide.MayBeExact {
				cure += ". If you sell only the route's own path, set exact = true in " + name + " instead"
			}
			found = append(found, finding.New(key, fmt.Sprintf("%s (%s): below this route, every POST whose response states no tokens pays the "+
				"cost_default of %d under %s. That includes calls that providers do not charge for, such as counting tokens, moderations and files.",
				key, name, wide.Default, limits.Policies[i].Name), cure))
		}
	}
	return found
}
