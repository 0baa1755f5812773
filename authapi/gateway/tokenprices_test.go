package gateway_test

import (
	"fmt"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/policy/price"
)

// The quota has token prices. The balance has fields, and a row for the same model.
func TestTokenPrices_TheModelChoosesOnlyTheirRows(t *testing.T) {
	t.Parallel()
	const usage = `{"model":"small","tier":"other","usage":{"input_tokens":10,"output_tokens":2},"n":30}`
	const small, other = 10 + 2*5, 10*3 + 2*15
	for name, tt := range map[string]struct {
		field, header  string
		run            func(*billingFixture)
		quota, balance int64
		tag            string
	}{
		"no tag_field":           {"", "", says(usage), small, statedCost, "small"},
		"a missing tag_header":   {"", "X-Model", says(usage), small, statedCost, "small"},
		"a tag_header":           {"", "Content-Type", says(usage), other, statedCost, "application/json"},
		"a tag_field":            {"tier", "", says(usage), other, statedCost, "other"},
		"a missing tag_field":    {"none", "", says(usage), other, statedCost, ""},
		"a tag_field for both":   {"model", "", says(usage), small, fixedPrice, "small"},
		"another format":         {"", "", says(`{"model":"small","n":30}`), defaultCost, statedCost, "small"},
		"a stop after the model": {"", "", (*billingFixture).stopAfterTag, 0, openingCost, "small"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newBillingFixture(t)
			s.changeRoute(func(r *authapi.Route) { r.TagField, r.TagHeader = tt.field, tt.header })
			s.changePolicies(func(p *authapi.Policy) {
				p.Prices = []price.Row{{Tags: []string{"small"}, Cost: new(int64(fixedPrice))}}
				if p.Name == "priced_quota" {
					p.Cost = authapi.CostSource{Tokens: &price.Sheet{Input: 3e6, Output: 15e6}, Default: defaultCost}
					p.Prices = []price.Row{{Tags: []string{"small"}, Tokens: &price.Sheet{Input: 1e6, Output: 5e6}}}
				}
			})
			tt.run(s)
			apitest.WaitFor(t, func() error {
				got := s.counted()
				if got.pricedQuota != tt.quota || got.pricedBalance != tt.balance {
					return fmt.Errorf("got %+v, want %d of the priced quota and %d of the priced balance", got, tt.quota, tt.balance)
				}
				if tt.tag != "" && s.units("priced_balance&tag="+tt.tag) != tt.balance {
					return fmt.Errorf("the usage report lacks the tag %q", tt.tag)
				}
				return nil
			})
		})
	}
}
