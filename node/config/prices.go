package config

import (
	"fmt"
	"strings"

	"sluice/authapi/policy/price"
	"sluice/node/config/routes"
	"sluice/node/internal/finding"
	"sluice/node/tomlfile"
)

// PriceConfig is one row of a policy's prices. What it leaves out comes from the policy.
type PriceConfig struct {
	Routes         []string `toml:"routes" level:"6"` // names of [[routes]]; empty: all of the policy's
	Tags           []string `toml:"tags" level:"6"`   // a * at the end makes a prefix; empty: all requests
	Cost           *int64   `toml:"cost" level:"6"`   // a fixed price, which may be 0; nil: none
	CostFields     []string `toml:"cost_fields" level:"6"`
	CostPerMillion []int64  `toml:"cost_per_million" level:"6"`
	CostDefault    int64    `toml:"cost_default" level:"6"`
	CostPerEvent   int64    `toml:"cost_per_event" level:"8"`
	Hold           int64    `toml:"hold" level:"6"`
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
			Routes: r.Routes, Tags: r.Tags, Cost: r.Cost, Fields: r.CostFields, PerMillion: r.CostPerMillion,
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
