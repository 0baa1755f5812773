package config

import (
	"fmt"
	"regexp"

	"sluice/node/logging"
)

// KeyCeilingConfig names the keys whose own limit may be above their plan.
type KeyCeilingConfig struct {
	ExemptEnvironments  []string `toml:"exempt_environments"`  // "live", "test"; only in organizations without a plan
	ExemptOrganizations []string `toml:"exempt_organizations"` // ids
}

var organizationID = regexp.MustCompile(`^org_[a-z0-9_]{1,60}$`)

// organizations checks a list of organizations' ids.
func (v *validator) organizations(key string, ids []string) {
	for i, id := range ids {
		if !organizationID.MatchString(id) {
			v.fail(fmt.Sprintf("%s[%d]", key, i), "want an organization's id (org_…) from `sluice org list`, not %s", logging.Quote(id))
		}
	}
}
