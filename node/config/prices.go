package config

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"sluice/authapi/policy"
	"sluice/authapi/policy/advice"
	"sluice/authapi/policy/price"
	"sluice/authapi/policy/route"
	"sluice/node/base/finding"
	"sluice/node/base/tomlfile"
	"sluice/node/config/routes"
	"sluice/raftfsm/base/textfile"
)

// PriceConfig is one row of a policy's prices. What it leaves out comes from the policy.
type PriceConfig struct {
	Routes         []string `toml:"routes"` // names of [[routes]]; empty: all of the policy's
	Tags           []string `toml:"tags"`   // a * at the end makes a prefix; empty: all requests
	Cost           *int64   `toml:"cost"`   // a fixed price, which may be 0; nil: none
	CostFields     []string `toml:"cost_fields"`
	CostPerMillion []int64  `toml:"cost_per_million"`
	CostDefault    int64    `toml:"cost_default"`
	CostPerEvent   int64    `toml:"cost_per_event"`
	Hold           int64    `toml:"hold"`

	TokenPrices *TokenPrices `toml:"token_prices"` // nil: none
}

// copyPrices returns a deep copy, in which empty lists are nil.
func copyPrices(rows []PriceConfig) (copied []PriceConfig) {
	for _, r := range rows {
		for _, list := range []*[]string{&r.Routes, &r.Tags, &r.CostFields} {
			*list = append([]string(nil), *list...)
		}
		r.CostPerMillion = append([]int64(nil), r.CostPerMillion...)
		if r.Cost != nil {
			r.Cost = new(*r.Cost)
		}
		copied = append(copied, r)
	}
	return copied
}

func apiPrices(rows []PriceConfig) (list []price.Row) {
	for _, r := range copyPrices(rows) {
		list = append(list, price.Row{
			Routes: r.Routes, Tags: r.Tags, Cost: r.Cost, Tokens: r.TokenPrices.sheet(), Fields: r.CostFields, PerMillion: r.CostPerMillion,
			Default: r.CostDefault, PerEvent: r.CostPerEvent, Hold: r.Hold,
		})
	}
	return list
}

// priceValues lists the prices of a policy.
func priceValues(p PolicyConfig) (list []tomlfile.Value) {
	for i, row := range p.Prices {
		list = append(list, tomlfile.NewListing(fmt.Sprintf("limits.policies.%s.prices[%d].", p.Name, i), row).Values()...)
	}
	return list
}

// priceFindings names the settings that do not charge what they seem to.
func (c *Config) priceFindings() (found []Finding) {
	limits, err := c.apiLimits()
	if err != nil {
		return nil
	}
	list := routes.API(c.Routes)
	for i, p := range limits.Policies {
		key := fmt.Sprintf("limits.policies[%d]", i)
		for _, note := range p.PriceNotes(list) {
			cause, cure, _ := strings.Cut(note, ": ")
			found = append(found, finding.New(key, fmt.Sprintf("%s (%s): %s", key, p.Name, cause), cure))
		}
	}
	return found
}

// fillTimeouts gives the routes whose timeouts are omitted their defaults. A route that reads costs waits much longer, because a
// model may think for minutes, and its work is billed.
func (c *Config) fillTimeouts() {
	slow := map[int]bool{}
	if limits, err := c.apiLimits(); err == nil { // Validate reports the error
		list := routes.API(c.Routes)
		for i := range limits.Policies {
			for _, priced := range advice.PricedRoutes(&limits.Policies[i], list) {
				slow[priced.Route] = true
			}
		}
	}
	for i := range c.Routes {
		c.Routes[i].FillTimeouts(routes.Key(i), c.origins, slow[i])
	}
}

// unwrittenPriceFindings names the requests that would pay a price that the settings do not have for them.
func (c *Config) unwrittenPriceFindings() (found []Finding) {
	limits, err := c.apiLimits()
	if err != nil {
		return nil
	}
	list := routes.API(c.Routes)
	for i := range limits.Policies {
		found = slices.Concat(found, c.guessedChargeFindings(i), c.unaskedUsageFindings(i, advice.PricedRoutes(&limits.Policies[i], list)))
		for _, u := range advice.UnwrittenPrices(&limits.Policies[i], list) {
			if !c.hasWrittenCosts(u) {
				found = append(found, c.unwrittenPriceFinding(i, u))
			}
		}
	}
	return found
}

// guessedChargeFindings says so if the i-th policy counts descriptors, and leaves open when Envoy sends them.
func (c *Config) guessedChargeFindings(i int) []Finding {
	p, key := &c.Limits.Policies[i], fmt.Sprintf("limits.policies[%d]", i)
	if p.Charge != "" || !slices.Contains(p.By, string(policy.ByDescriptor)) {
		return nil
	}
	return []Finding{{
		Setting: key, Refused: true,
		Cause: fmt.Sprintf("%s (%s): charge is not set, so Sluice cannot tell a request from the cost of one that has been served.", key, p.Name),
		Cure:  `Write charge = "before", or charge = "after" if Envoy sends the hits after the response`,
	}}
}

// hasWrittenCosts reports whether u is about rules whose cost of 1 is written, and not the default.
func (c *Config) hasWrittenCosts(u advice.Unwritten) bool {
	omitted := func(rule int) bool {
		return c.origins.Omitted(fmt.Sprintf("%s.rules[%d].cost", routes.Key(u.Route), rule))
	}
	return len(u.Rules) > 0 && !slices.ContainsFunc(u.Rules, omitted)
}

// unwrittenPriceFinding words an unwritten price of the i-th policy.
func (c *Config) unwrittenPriceFinding(i int, u advice.Unwritten) Finding {
	p, key := &c.Limits.Policies[i], fmt.Sprintf("limits.policies[%d]", i)
	where, subject := fmt.Sprintf("%s (%s): ", key, p.Name), cmp.Or(p.OriginalName, p.Name)
	if u.Route >= 0 {
		name := cmp.Or(c.Routes[u.Route].Name, c.Routes[u.Route].Path)
		where += "at the route " + name + ", "
		subject += " at " + name
	}
	if u.Kind == advice.NoDefault {
		return Finding{
			Setting: key, Refused: true, Subject: "no default under " + subject,
			Cause: where + "a response that states no cost pays only its advance, because cost_default is not set.",
			Cure:  "Set cost_default to the cost of your most expensive response",
		}
	}
	if u.Kind == advice.GetPaysDefault {
		return Finding{
			Setting: key, Refused: true, Subject: "GET under " + subject,
			Cause: fmt.Sprintf("%sa GET whose response states no cost, such as a list of models, pays the cost_default of %d.", where, u.Default),
			Cure: `Admit only POST in the route's rules. Give each free path its own route, with exact = true and ` +
				`rules = [{ methods = ["GET"], cost = 0 }]. If you set methods in the policy instead, all other methods become free`,
		}
	}
	f := Finding{Setting: key + ".prices", Refused: true, Subject: "other tags under " + subject}
	who := "a tag without a row in prices, such as a new model,"
	if u.OnlyUntagged {
		who = "a request without a tag"
	}
	const keepRows = " in the policy to your highest prices, and keep the rows for the cheaper tags"
	switch {
	case u.Kind == advice.OtherTagsCountFields:
		f.Cause = where + who + " pays one unit for each unit of the cost_fields."
		f.Cure = "For a model's tokens, write token_prices = { input = …, output = … } in place of cost_fields and cost_per_million, " +
			"in the policy and in its rows. Otherwise, set cost_per_million" + keepRows
	case p.hasSheet():
		f.Cause = where + who + " pays one unit, because no price is written for it."
		f.Cure = "Set token_prices" + keepRows
	default:
		f.Cause = where + who + " pays one unit, because no price is written for it."
		f.Cure = "End prices with a row that has no tags and your highest price, such as { cost = 100 }"
	}
	return f
}

// usageValues lists the default of include_usage at the routes at which it has an effect.
func (c *Config) usageValues() (list []tomlfile.Value) {
	all := routes.API(c.Routes)
	parents := route.ParentsOf(all)
	for _, r := range all {
		name := cmp.Or(r.Name, r.PathPrefix)
		readsFields := func(p PolicyConfig) bool {
			inRow := slices.ContainsFunc(p.Prices, func(row PriceConfig) bool { return len(row.CostFields) > 0 })
			return parents.Selects(p.Routes, name) && (len(p.CostFields) > 0 || inRow || p.hasSheet())
		}
		if r.IncludeUsageByPath && slices.ContainsFunc(c.Limits.Policies, readsFields) {
			list = append(list, tomlfile.Value{Key: "routes." + name + ".include_usage", Text: "true for paths that end in /completions"})
		}
	}
	return list
}

// This part words the refusals of prices. People copy prices in dollars, and the nearest valid value would be a millionth of the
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

// This part has token_prices.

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
