package gateway_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"sluice/authapi/apitest"
	"sluice/authapi/policy"
	"sluice/authapi/policy/price"
	"sluice/authapi/policy/route"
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
		"the model is elsewhere": {"message.model", "", says(usage), small, statedCost, "small"},
		"another format":         {"", "", says(`{"model":"small","n":30}`), defaultCost, statedCost, "small"},
		"a stop after the model": {"", "", (*billingFixture).stopAfterTag, 0, openingCost, "small"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newBillingFixture(t)
			s.changeRoute(func(r *route.Route) { r.TagField, r.TagHeader = tt.field, tt.header })
			s.changePolicies(func(p *policy.Policy) {
				p.Prices = []price.Row{{Tags: []string{"small"}, Cost: new(int64(fixedPrice))}}
				if p.Name == "priced_quota" {
					p.Cost = price.Source{Tokens: &price.Sheet{Input: 3e6, Output: 15e6}, Default: defaultCost}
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

// sellTokens gives the priced quota token prices, with lower ones for the model "small".
func (s *billingFixture) sellTokens(tagField string) {
	s.changeRoute(func(r *route.Route) { r.TagField = tagField })
	s.changePolicies(func(p *policy.Policy) {
		if p.Name == "priced_quota" {
			p.Cost = price.Source{Tokens: &price.Sheet{Input: 3e6, Output: 15e6}, Default: defaultCost}
			p.Prices = []price.Row{{Tags: []string{"small"}, Tokens: &price.Sheet{Input: 1e6, Output: 5e6}}}
		}
	})
}

func TestTokenPrices_AStreamPaysAndIsReportedAsItsServingModel(t *testing.T) {
	t.Parallel()
	responses := func(first, last string) []string {
		return []string{
			`{"type":"response.created","response":{"model":"` + first + `"}}`, `{"type":"response.output_text.delta","delta":"a"}`,
			`{"type":"response.completed","response":{"model":"` + last + `","usage":{"input_tokens":10,"output_tokens":2}}}`,
		}
	}
	for name, events := range map[string][]string{
		"a router first": responses("router", "small"),
		"a router last":  responses("small", "router"),
		"an estimate": {
			`{"type":"message_start","message":{"model":"small","usage":{"input_tokens":90,"output_tokens":0}}}`,
			`{"type":"message_delta","usage":{"input_tokens":10,"output_tokens":2}}`,
		},
	} {
		for _, field := range []string{"", "model", "model|response.model"} {
			t.Run(name+"/"+field, func(t *testing.T) {
				t.Parallel()
				s := newBillingFixture(t)
				s.sellTokens(field)
				responds(200, func(w http.ResponseWriter, _ *http.Request) {
					w.Header().Set("Content-Type", "text/event-stream")
					fmt.Fprint(w, "data: "+strings.Join(events, "\n\ndata: ")+"\n\n")
				})(s)
				const want = 10 + 2*5
				apitest.WaitFor(t, func() error {
					paid, reported := s.counted().pricedQuota, s.units("priced_quota&tag=small")
					if paid != want || reported != want {
						return fmt.Errorf("it paid %d, and the report has %d for the model; want %d", paid, reported, want)
					}
					return nil
				})
			})
		}
	}
}

func TestTokenPrices_AreNotToldToSetATagField(t *testing.T) {
	t.Parallel()
	for field, want := range map[string]string{"": "names its model", "model": "names its model", "tier": "tag_field hides the model"} {
		t.Run(field, func(t *testing.T) {
			t.Parallel()
			s := newBillingFixture(t)
			s.sellTokens(field)
			says(`{"usage":{"input_tokens":10}}`)(s)
			s.awaitRecords(1)
			got := s.Server.Gateway.DefaultCosts()
			if len(got) != 1 || !strings.Contains(got[0].TagCure, want) || strings.Contains(got[0].TagCure, "tag_field =") {
				t.Errorf("got %+v, want the advice %q", got, want)
			}
		})
	}
}
