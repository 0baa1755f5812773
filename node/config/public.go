package config

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"sluice/node/config/routes"
	"sluice/node/internal/finding"
	"sluice/node/logging"
)

// KeyCeilingConfig names the keys whose own limit may be above their plan.
type KeyCeilingConfig struct {
	ExemptEnvironments  []string `toml:"exempt_environments" level:"1"`  // "live", "test"; only in organizations without a plan
	ExemptOrganizations []string `toml:"exempt_organizations" level:"1"` // ids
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
	passes, readable, writable := c.openToStrangers()
	if passes && len(c.Auth.Issuers) > 0 {
		found = append(found, finding.New("auth.registration",
			`auth.registration is "open" alongside auth.issuers, so anybody who registers passes rules without an account at an issuer`,
			"close the registration, or name a scope outside scopes.resources in each rule (docs/operate/checklist.md#decide-who-may-come-in)"))
	}
	var may []string
	if len(writable) > 0 {
		may = append(may, "write to "+strings.Join(writable, ", "))
	}
	if len(readable) > 0 {
		may = append(may, "read "+strings.Join(readable, ", "))
	}
	switch {
	case len(may) == 0:
	case c.Scopes.SelfService == nil:
		found = append(found, finding.New("auth.registration",
			`auth.registration is "open", and anybody who registers has every scope and may `+strings.Join(may, ", and "),
			`set auth.registration = "closed", or name plans in the rules, or set scopes.self_service (docs/operate/checklist.md#decide-who-may-come-in)`))
	default:
		found = append(found, finding.New("auth.registration",
			`auth.registration is "open", and a rule without scopes admits every account, so anybody who registers may `+strings.Join(may, ", and "),
			`set auth.registration = "closed", or name scopes or plans in the rules (docs/operate/checklist.md#decide-who-may-come-in)`))
	}
	if !c.Auth.Invitations {
		found = append(found, finding.New("auth.invitations", "whoever registers can add any user to an organization without asking that user",
			`set auth.invitations = true in each node's file, or auth.registration = "closed"`))
	}
	if len(c.Limits.KeyCeiling.ExemptEnvironments) > 0 {
		found = append(found, finding.New("limits.key_ceiling.exempt_environments",
			"limits.key_ceiling.exempt_environments lets anybody who registers create a key with any limit",
			"use exempt_organizations if outsiders can reach the cluster (docs/operate/checklist.md#decide-who-may-come-in)"))
	}
	return found
}

// openToStrangers reports whether a new account is enough for some request. It names the routes at which the account may only read,
// and those at which it may write. It does not name what scopes.self_service grants on purpose.
func (c *Config) openToStrangers() (passes bool, readable, writable []string) {
	lacks := c.accountLacks()
	opens := func(r routes.Rule) bool { return r.AdmitsStrangers(lacks) }
	admits := func(r routes.Rule) bool { return opens(r) && (c.Scopes.SelfService == nil || len(r.Scopes) == 0) }
	passes = len(c.Routes) == 0 || c.RoutesDefault == "allow"
	for i, entry := range c.Routes {
		passes = passes || slices.ContainsFunc(entry.Rules, opens)
		name := routeAt(i, &entry)
		switch {
		case slices.ContainsFunc(entry.Rules, func(r routes.Rule) bool { return admits(r) && r.Writes() }):
			writable = append(writable, name)
		case slices.ContainsFunc(entry.Rules, admits):
			readable = append(readable, name)
		}
	}
	return passes, readable, writable
}

// routeAt names a route by its position and its place.
func routeAt(i int, entry *routes.Entry) string {
	return fmt.Sprintf("routes[%d] (%s%s)", i, entry.Host, entry.Path)
}
