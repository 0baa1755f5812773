package config

import (
	"fmt"
	"strings"
	"testing"

	"sluice/authapi/policy/price"
)

// refusalsOf returns the refusals of a text as a file and as live settings.
func refusalsOf(t *testing.T, text string) []string {
	t.Helper()
	_, live := Default().WithSettings("settings", text)
	_, file := Load(write(t, text), nil)
	return []string{fmt.Sprint(live), fmt.Sprint(file)}
}

func TestPriceUnits_EveryRefusalNamesTheUnitAndGuessesNothing(t *testing.T) {
	t.Parallel()
	const head = tokenRoutes + "[[limits.policies]]\nname = 'p'\nalgorithm = 'balance'\nby = ['owner']\nroutes = ['v1']\n"
	places := map[string]string{
		"token_prices = { input = VALUE, output = 5 }":                          price.TokensUnit,
		"token_prices = {input=1,output=VALUE}":                                 price.TokensUnit,
		"token_prices = { input = 1, cached_input = VALUE, output = 5 }":        price.TokensUnit,
		"token_prices.output = 5\ntoken_prices.input = VALUE":                   price.TokensUnit,
		"[limits.policies.token_prices]\ninput = 1\noutput = VALUE # dollars":   price.TokensUnit,
		"prices = [{ token_prices = { input = 1, output = VALUE } }]":           price.TokensUnit,
		sheet + "\ncost_fields = ['a']\ncost_per_million = [VALUE]":             price.FieldsUnit,
		sheet + "\ncost_fields = ['a', 'b']\ncost_per_million = [\n1,\nVALUE,]": price.FieldsUnit,
		"prices = [{ cost = VALUE }]":                                           price.CostUnit,
		sheet + "\ncost_default = VALUE":                                        price.CostUnit,
		sheet + "\ncost_per_event = VALUE":                                      price.CostUnit,
		sheet + "\nhold = VALUE":                                                price.CostUnit,
	}
	values := []string{
		"3.00", "0.15", "3e0", `"3"`, `"$3"`, "true", "-3", "3,000,000", "0,15", "$3", "3$", "€3", "3M", "3.000.000", "3 000 000", "3\u00a0000", "3 USD", ".15", "03",
		"99999999999999999999",
	}
	for place, unit := range places {
		for _, value := range values {
			text := strings.Replace(place, "VALUE", value, 1)
			for _, got := range refusalsOf(t, head+text+"\n") {
				guesses := strings.Contains(got, "as 3") || strings.Contains(got, "quotes")
				if guesses || !strings.Contains(got+"\n", ": "+unit+"\n") {
					t.Errorf("%q: got %q, want no guess, and a line that ends with %q", text, got, unit)
				}
			}
		}
	}
}

func TestPriceUnits_OtherMistakesKeepTheirWords(t *testing.T) {
	t.Parallel()
	for line, want := range map[string]string{
		"token_prices = { input = 3 output = 5 }":          "expected ','",
		"token_prices = { input = 3, output 5 }":           "after key",
		"cost_default = 5\nname = credits":                 "text needs quotes",
		"prices = [{ cost = 5, tags = [small] }]":          "text needs quotes",
		"hold = 5\nhold = 6":                               "already defined",
		"limit = 3.0":                                      "write it without a point, as 3",
		"plan_limits = { cost = 3.0 }":                     "write it without a point, as 3",
		"cost_defaults = 3":                                "did you mean cost_default?",
		"token_prices = { cache_read = 3 }":                "did you mean cached_input? (known",
		"token_prices = { cache_hit = 3 }":                 "did you mean cached_input? (known",
		"token_prices = { cache_miss = 3 }":                "unknown key (known keys: cache_write, cached_input, input, output)",
		"[limits.policies.token_prices]\ncost_default = 3": "it belongs to",
	} {
		for _, got := range refusalsOf(t, "[[limits.policies]]\n"+line+"\n") {
			if !strings.Contains(got, want) || strings.Contains(got, "whole number: write whole") {
				t.Errorf("%q: got %q, want %q", line, got, want)
			}
		}
	}
}

func TestPriceUnits_InAVariable(t *testing.T) {
	t.Parallel()
	for variable, unit := range map[string]string{"TOKEN_PRICES={ input = 3.0, output = 15 }": price.TokensUnit, "COST_DEFAULT=1.56": price.CostUnit} {
		_, err := LoadUnchecked(write(t, tokenPolicy+tokenRoutes), []string{"SLUICE_LIMITS__POLICIES__0__" + variable})
		if !strings.HasSuffix(fmt.Sprint(err), unit) {
			t.Errorf("%s: got %v, want %q", variable, err, unit)
		}
	}
}
