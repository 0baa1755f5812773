package price

import (
	"fmt"
	"math"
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

// count is a kind of number that a model's response states.
type count uint8

const (
	wholeInput count = iota // it includes the cached and the written tokens
	someInput               // it includes them only if they are stated as its details
	toolInput
	cachedDetail
	writtenDetail
	cachedBeside
	writtenBeside
	output
	thoughts // not included in output
	total
	countKinds
)

// countPaths has the fields of OpenAI's chat, Responses and embeddings, of Anthropic's messages, and of Gemini.
var countPaths = func() map[string]count {
	paths := map[string]count{}
	add := func(object string, names map[string]count) {
		for name, kind := range names {
			paths[scannedPath(object+"."+name)] = kind
		}
	}
	for _, object := range []string{"usage", "response.usage", "message.usage"} { // streams of Responses and of messages nest it
		add(object, map[string]count{
			"prompt_tokens": wholeInput, "prompt_tokens_details.cached_tokens": cachedDetail, "prompt_tokens_details.cache_write_tokens": writtenDetail,
			"input_tokens": someInput, "input_tokens_details.cached_tokens": cachedDetail, "input_tokens_details.cache_write_tokens": writtenDetail,
			"cache_read_input_tokens": cachedBeside, "cache_creation_input_tokens": writtenBeside,
			"completion_tokens": output, "output_tokens": output, "total_tokens": total,
		})
	}
	add("usageMetadata", map[string]count{
		"promptTokenCount": wholeInput, "cachedContentTokenCount": cachedDetail, "toolUsePromptTokenCount": toolInput,
		"candidatesTokenCount": output, "thoughtsTokenCount": thoughts, "totalTokenCount": total,
	})
	return paths
}()

// modelPaths are where those formats name their model.
var modelPaths = []string{scannedPath("model"), scannedPath("response.model"), scannedPath("message.model"), scannedPath("modelVersion")}

// counts is what a response has stated of each kind.
type counts [countKinds]number

// known reports whether the response has a known format. Each of them states its input, which would otherwise be free.
func (c *counts) known() bool { return c[wholeInput].value >= 0 || c[someInput].value >= 0 }

// tokens returns the greatest count of these kinds, or 0.
func (c *counts) tokens(kinds ...count) (most int64) {
	for _, kind := range kinds {
		most = max(most, int64(math.Ceil(c[kind].value)))
	}
	return most
}

// millionths returns the cost of a response in a known format. Each token has exactly one of the four prices.
func (s *Sheet) millionths(c *counts) int64 {
	input, cached, written := c.tokens(wholeInput, someInput), c.tokens(cachedDetail, cachedBeside), c.tokens(writtenDetail, writtenBeside)
	inputIncludesCache := c[wholeInput].value >= 0 || c[cachedDetail].value >= 0 || c[writtenDetail].value >= 0
	if inputIncludesCache {
		input = max(input-cached-written, 0)
	}
	input += c.tokens(toolInput)
	out := max(c.tokens(output)+c.tokens(thoughts), c.tokens(total)-input-cached-written) // some providers show thinking only in the total
	return min(times(input, s.Input)+times(cached, s.CachedInput)+times(written, s.CacheWrite)+times(out, s.Output), maxMillionths)
}

// prices returns the prices in the order of sheetNames.
func (s *Sheet) prices() []int64 { return []int64{s.Input, s.CachedInput, s.CacheWrite, s.Output} }

var sheetNames = []string{"input", "cached_input", "cache_write", "output"}

// check returns what is wrong with the sheet, or with the compiled fields and the prices of its surcharges.
func (s *Sheet) check(fields [][]string, prices []int64) error {
	for i, price := range s.prices() {
		if price < 0 || price > maxMillionths {
			return fmt.Errorf("token_prices.%s: want a price of 0 to %d, and no discount, not %d: %s", sheetNames[i], maxMillionths, price, TokensUnit)
		}
	}
	for _, path := range slices.Concat(fields...) {
		if _, priced := countPaths[path]; priced {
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

// Model returns the model that a response in a known format names, or "". a may be nil. Its Body must be closed.
func Model(a *Answer) string {
	if a == nil || a.Body == nil || !a.Body.structured() {
		return ""
	}
	return unescape(a.Body.scanner.model)
}
