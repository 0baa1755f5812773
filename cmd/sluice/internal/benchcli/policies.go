package benchcli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/pelletier/go-toml/v2"

	"sluice/bench/load"
	"sluice/node/adminapi"
)

// policy is the part of an entry of limits.policies that a note needs. The nodes may run another release, with other fields.
type policy struct {
	Name, Algorithm string
	By, Routes      []string
	Shadow          bool
}

func (p policy) String() string {
	text := p.Name + " (by " + strings.Join(p.By, " and ")
	if len(p.Routes) > 0 {
		text += ", on the route " + strings.Join(p.Routes, " or ")
	}
	return text + ")"
}

// policyNotes names the policies whose cost is not in the report's figures, and which a customer's key would bring in.
func (c *benchCluster) policyNotes(ctx context.Context, report *load.Report) []string {
	if len(c.operators) == 0 {
		return nil
	}
	policies, err := c.policies(ctx)
	if err != nil {
		return []string{fmt.Sprintf("the requests may have skipped some of your policies: %v", err)}
	}
	var skipped, unknown, balances []string
	for _, p := range policies {
		switch {
		case p.Shadow, slices.Equal(p.By, []string{"address"}): // no response names the first, and no key brings in the second
		case p.Algorithm == "balance" && report.Prepaid:
			balances = append(balances, p.String())
		case !slices.Contains(report.Policies, p.Name):
			skipped = append(skipped, p.String())
		}
	}
	if len(balances) > 1 { // a response shows that it had a balance, but not which
		unknown = append(unknown, balances...)
	}
	var notes []string
	if len(skipped) > 0 {
		notes = append(notes, "not measured, because the requests skipped these policies: "+strings.Join(skipped, ", ")+
			"; to include them, pass --key, and for a route --scenario gateway --path (docs/operate/bench.md#include-your-policies)")
	}
	if len(unknown) > 0 {
		notes = append(notes, "perhaps not measured, because responses do not name these policies: "+strings.Join(unknown, ", "))
	}
	return notes
}

func (c *benchCluster) policies(ctx context.Context) ([]policy, error) {
	settings, err := readAdmin[adminapi.Settings](ctx, c.operators[0], adminapi.GetSettings.Endpoint.Path())
	if err != nil {
		return nil, fmt.Errorf("read the settings: %w", err)
	}
	if settings.InForce == "" {
		return nil, errors.New("the node's release does not list them")
	}
	var inForce struct{ Limits struct{ Policies []policy } }
	err = toml.Unmarshal([]byte(settings.InForce), &inForce)
	return inForce.Limits.Policies, err
}
