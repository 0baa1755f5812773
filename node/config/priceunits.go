package config

import (
	"regexp"
	"strings"

	"sluice/authapi/policy/price"
	"sluice/node/base/tomlfile"
	"sluice/raftfsm/base/textfile"
)

// This file words the refusals of prices. People copy prices in dollars, and the nearest valid value would be a millionth of the
// price. So these refusals name the unit, and suggest no value.

// priceKey matches the key of a price, and captures its name.
var priceKey = regexp.MustCompile(`^(?:limits\.policies\[\d+\](?:\.prices\[\d+\])?|routes\[\d+\]\.rules\[\d+\])\.(\w+)`)

// priceUnit returns how to write the price with this key, or "" if the key is not that of a price.
func priceUnit(key string) string {
	if match := priceKey.FindStringSubmatch(key); match != nil {
		return unitOfName(match[1])
	}
	return ""
}

// unitOfName is priceUnit for a key without its tables.
func unitOfName(name string) string {
	switch name {
	case "token_prices":
		return price.TokensUnit
	case "cost_per_million":
		return price.FieldsUnit
	case "cost", "cost_default", "cost_per_event", "hold", "hold_per_kib":
		return price.CostUnit
	}
	return ""
}

// newSetter returns a setter for c that knows the units of prices.
func (c *Config) newSetter(kept bool) *tomlfile.Setter {
	s := tomlfile.NewSetter(c, c.origins, kept)
	s.Unit = priceUnit
	return s
}

var (
	// lastValue matches a text that ends within a value. It captures the key's name, and the beginning of the value or of a list's element.
	lastValue = regexp.MustCompile(`(\w+)"?[ \t]*=[ \t]*(?:\[(?:[^\]=]*,)?(?:\s|#.*\n)*)?([^=\n]*)$`)
	// soundValue matches the beginning of a table, or a whole number that the end of its line, its list or its table or a next key follows.
	soundValue = regexp.MustCompile(`^(\{|[-+]?(0|[1-9][0-9_]*)[ \t]*(,\s*[^\s0-9]|,?\s*$|[#\r\n}\]]|\w+[ \t]*=))`)
	tokenPrice = regexp.MustCompile(`^(input|output|cache\w*)$`)
)

// parse is [tomlfile.Parse], but it explains a price that is not valid TOML, such as $3 or 3,000,000.
func parse(source string, data []byte) (document map[string]any, text []byte, problem *tomlfile.Problem) {
	document, text, problem = tomlfile.Parse(source, data)
	if problem == nil || problem.Line == 0 {
		return document, text, problem
	}
	text, err := textfile.Decode(data)
	if err != nil {
		return nil, nil, problem
	}
	at := min(tomlfile.LineStart(text, problem.Line)+problem.Column-1, len(text))
	match := lastValue.FindSubmatchIndex(text[:at])
	if match == nil {
		return nil, nil, problem
	}
	unit := unitOfName(tokenPrice.ReplaceAllString(string(text[match[2]:match[3]]), "token_prices"))
	switch {
	case unit == "":
	case strings.HasPrefix(problem.Message, "U+"), strings.Contains(problem.Message, "too large"): // these may look like whole numbers
		problem.Message += ": " + unit
	case !soundValue.Match(text[match[4]:]):
		problem.Message = "want a whole number: " + unit
	}
	return nil, nil, problem
}

// Advice implements tomlfile.Adviser.
func (TokenPrices) Advice(key string) string {
	switch key {
	case "cache_read", "cache_hit", "cache_input", "cached":
		return "did you mean cached_input?"
	}
	return ""
}
