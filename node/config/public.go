package config

import (
	"fmt"
	"regexp"

	"sluice/node/base/finding"
	"sluice/node/base/logging"
	"sluice/node/config/routes"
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

func (v *validator) registration() {
	v.oneOf("auth.registration", v.c.Auth.Registration, "open", "closed")
}

// doorFindings returns what strangers can do by registering.
func (c *Config) doorFindings() (found []Finding) {
	if c.Auth.Registration != "open" {
		return found
	}
	if len(c.Limits.KeyCeiling.ExemptEnvironments) > 0 {
		found = append(found, finding.New("limits.key_ceiling.exempt_environments",
			"limits.key_ceiling.exempt_environments lets anybody who registers create a key with any limit",
			"use exempt_organizations if outsiders can reach the cluster (docs/operate/checklist.md#decide-who-may-come-in)"))
	}
	return found
}

// routeAt names a route by its position and its place.
func routeAt(i int, entry *routes.Entry) string {
	return fmt.Sprintf("routes[%d] (%s%s)", i, entry.Host, entry.Path)
}
