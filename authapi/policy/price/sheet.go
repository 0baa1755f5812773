package price

import (
	"fmt"
	"slices"
	"strings"
)

// Sheet has the prices of a million tokens, as a provider's price sheet states them. No price is negative.
type Sheet struct {
	Input       int64 // neither read from the cache nor written to it
	CachedInput int64
	CacheWrite  int64
	Output      int64 // thinking too
}

// millionths returns the cost of a response in a known format. Each token has exactly one of the four prices.
func (s *Sheet) millionths(c *counts) int64 {
	input, cached, written := c.input()
	out := max(c.tokens(output)+c.tokens(thoughts), c.tokens(total)-input-cached-written) // some providers show thinking only in the total
	return min(times(input, s.Input)+times(cached, s.CachedInput)+times(written, s.CacheWrite)+times(out, s.Output), maxMillionths)
}

// prices returns the prices in the order of sheetNames.
func (s *Sheet) prices() []int64 { return []int64{s.Input, s.CachedInput, s.CacheWrite, s.Output} }

var sheetNames = []string{"input", "cached_input", "cache_write", "output"}

// onceSurcharged reports whether stored settings can have a surcharge for a path that a sheet prices. It is ignored, or the tokens
// would be billed twice.
func onceSurcharged(path string) bool {
	_, priced := countPaths[path]
	return priced && (strings.HasPrefix(path, iterationsPath) || strings.Contains(path, "x_groq") || strings.HasSuffix(path, "prompt_cache_hit_tokens"))
}

// check returns what is wrong with the sheet, or with the compiled fields and the prices of its surcharges.
func (s *Sheet) check(fields [][]string, prices []int64) error {
	for i, price := range s.prices() {
		if price < 0 || price > maxMillionths {
			return fmt.Errorf("token_prices.%s: want a price of 0 to %d, and no discount, not %d: %s", sheetNames[i], maxMillionths, price, TokensUnit)
		}
	}
	for _, path := range slices.Concat(fields...) {
		if _, priced := countPaths[path]; priced && !onceSurcharged(path) {
			return fmt.Errorf("token_prices has the price of %s: remove that field from cost_fields, and its price from cost_per_million",
				strings.ReplaceAll(path[1:], string(separator), "."))
		}
	}
	if i := slices.IndexFunc(prices, func(price int64) bool { return price < 0 }); i >= 0 {
		return fmt.Errorf("beside token_prices, cost_per_million has surcharges: want 0 or more, not %d; cached tokens pay token_prices.cached_input: %s",
			prices[i], FieldsUnit)
	}
	return nil
}
