package config

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"

	"sluice/authapi/policy/advice"
	"sluice/authapi/policy/price"
	"sluice/node/config/routes"
)

// This file has token_prices.

// TokenPrices has the prices of a million tokens. A price that is not written is nil. Copies of a Config share it, so it must not change.
type TokenPrices struct {
	Input       *int64 `toml:"input"`
	CachedInput *int64 `toml:"cached_input"` // nil: Input
	CacheWrite  *int64 `toml:"cache_write"`  // nil: Input
	Output      *int64 `toml:"output"`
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

// modelPath matches the paths of the APIs whose streams either state their tokens or are asked for them, and the paths above those.
var modelPath = regexp.MustCompile(`(^|/(completions|messages|responses|embeddings|v\d\w*|(models|deployments)(/[^/]+)?))/?$`)

// unaskedUsageFindings names the routes at which the i-th policy sells tokens, although a chat stream there may not be asked for them.
func (c *Config) unaskedUsageFindings(i int, priced []advice.PricedRoute) (found []Finding) {
	for _, at := range priced {
		r, key := &c.Routes[at.Route], routes.Key(at.Route)
		mountsWholeAPI := r.StripPrefix && !r.Exact
		if at.HasSheet && c.origins.Omitted(key+".include_usage") && !mountsWholeAPI && !modelPath.MatchString(r.Path) {
			found = append(found, Finding{
				Setting: key, Refused: true,
				Cause: fmt.Sprintf("%s (%s): %s sells its tokens, but Sluice does not know the API at %s. A chat stream that is not asked for its usage would pay cost_default.",
					key, cmp.Or(r.Name, r.Path), c.Limits.Policies[i].Name, r.Path),
				Cure: "Write include_usage = true in the route if it has OpenAI's chat format, and include_usage = false if not",
			})
		}
	}
	return found
}
