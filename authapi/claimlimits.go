package authapi

import (
	"fmt"
	"maps"
	"slices"

	"sluice/authapi/issuer"
	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
)

// checkClaimLimits refuses a policy that counts by a reserved header which no issuer fills.
func checkClaimLimits(policies []policy.Policy, issuers []issuer.Settings) error {
	var filled []string
	for i := range issuers {
		filled = slices.AppendSeq(filled, maps.Keys(issuers[i].Headers))
	}
	for i := range policies {
		for _, d := range policies[i].By {
			if err := route.Choice(d).CheckReserved(filled); err != nil {
				return fmt.Errorf("policy %s: by: %w", policies[i].Name, err)
			}
		}
	}
	return nil
}
