package policy_test

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"testing"

	"sluice/authapi/policy"
	"sluice/authapi/policy/price"
)

// A warning must come exactly if one further token can lower a bill. Each format has its fields, and a response for each kind of token.
func TestDiscountNotes_GeneratedPrices(t *testing.T) {
	t.Parallel()
	for name, format := range map[string]struct{ fields, tokens []string }{
		"chat": {
			[]string{"u.total_tokens", "u.prompt_tokens|u.input_tokens", "u.prompt_tokens_details.cached_tokens", "u.completion_tokens"},
			[]string{
				`"total_tokens":1,"prompt_tokens":1`, `"total_tokens":1,"completion_tokens":1`,
				`"total_tokens":1,"prompt_tokens":1,"prompt_tokens_details":{"cached_tokens":1}`,
			},
		},
		"messages": {
			[]string{"u.input_tokens", "u.cache_read_input_tokens", "u.output_tokens"},
			[]string{`"input_tokens":1`, `"cache_read_input_tokens":1`, `"output_tokens":1`},
		},
		"gemini": {
			[]string{"u.promptTokenCount", "u.cachedContentTokenCount", "u.candidatesTokenCount"},
			[]string{`"promptTokenCount":1`, `"promptTokenCount":1,"cachedContentTokenCount":1`, `"candidatesTokenCount":1`},
		},
	} {
		for seed := range uint64(300) {
			r, s := rand.New(rand.NewPCG(seed, 0)), price.Source{Fields: format.fields}
			for range s.Fields {
				s.PerMillion = append(s.PerMillion, (r.Int64N(9)-3)*1e6)
			}
			s.PerMillion[0] = max(s.PerMillion[0], 0)
			const base = 100 // the cost of the response's other tokens
			finder, err := price.Compile(price.Source{Fields: append([]string{"base"}, s.Fields...), PerMillion: append([]int64{1e6}, s.PerMillion...)})
			if err != nil {
				t.Fatal(err)
			}
			lowers := false
			for _, token := range format.tokens {
				a := price.Answer{Status: 200, Header: http.Header{"Content-Type": {"application/json"}}, Ended: true, Complete: true}
				a.Body = price.NewBody(a.Header, []*price.Finder{finder}, nil)
				a.Body.Scan(fmt.Appendf(nil, `{"base":%d,"u":{%s}}`, base, token))
				a.Body.Close()
				cost, _ := finder.Judge(&a)
				lowers = lowers || cost < base
			}
			got := (&policy.Policy{Cost: s}).PriceNotes(nil)
			warns := func(note string) bool {
				return strings.Contains(note, "can exceed") && strings.Contains(note, "token_prices")
			}
			if slices.ContainsFunc(got, warns) != lowers {
				t.Errorf("%s with %v: got %q, want a warning: %v", name, s.PerMillion, got, lowers)
			}
		}
	}
}
