// Package impact counts the customers whom a change of the settings affects. Package effects says what happens to their requests.
//
// Start with [Change.Notes]. Records name plans, policies and routes, and no index leads back from those names. So the records
// are read, for a limited time (count.go, risks.go, selfservice.go). The callers of routes follow from the settings alone (routes.go).
package impact

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"sluice/authapi/policy"
	"sluice/limiter/quota"
	"sluice/raftfsm/state"
)

// State is the part of the replicated state that refers to the settings.
type State interface {
	quota.Reader
	Organization(id string) (*state.Organization, error)
	Organizations(after string, limit int) ([]state.Organization, error)
	Owners(organization, after string, limit, most int, match func(*state.Owner) bool) ([]state.Owner, string, error)
	Owner(organization, id string) (*state.Owner, error)
	Keys(organization, after string, limit int) ([]state.APIKey, error)
	MembersOf(organization, after string, limit int) ([]state.Membership, error)
}

// Change is a change of the settings.
type Change struct {
	// Before is nil if the previous settings are not known, as after a change of the files. Then every record that After does not
	// use counts as a loss.
	Before, After *policy.Settings

	State   State
	Limits  policy.Limits
	Now     time.Time
	Timeout time.Duration // for counting the losses; the search for risks takes up to a quarter more
}

// Notes returns a sentence for each consequence, without a full stop.
func (c *Change) Notes() ([]string, error) {
	routes := c.routes()
	n, err := c.count(routes)
	if err != nil {
		return nil, err
	}
	selfService, err := c.SelfServiceNotes()
	if err != nil {
		return nil, err
	}
	sellers, err := c.missingSellerNotes()
	if err != nil {
		return nil, err
	}
	notes := slices.Concat(sellers, c.planNotes(n), c.policyNotes(n), c.accessNotes(n, routes), c.riskNotes(), selfService)
	if n.partial && c.Before != nil {
		notes = append(notes, fmt.Sprintf("Not all customers could be read within %s, so the change may affect more of them", c.Timeout))
	}
	return notes, nil
}

// missingSellerNotes names each issuer whose seller does not exist. A check of the file cannot know that.
func (c *Change) missingSellerNotes() (notes []string, err error) {
	for _, a := range c.After.Audiences() {
		if a.Seller == "" || a.Seller == state.DefaultOrgID { // the default organization is stored only at its first use
			continue
		}
		org, err := c.State.Organization(a.Seller)
		if err != nil {
			return nil, fmt.Errorf("read the seller %s: %w", a.Seller, err)
		}
		if org == nil || org.DeletedAt != 0 {
			notes = append(notes, fmt.Sprintf("the seller %s of the issuer %s does not exist, so all tokens of that issuer get a 401. "+
				"Write an id from `sluice org list` as its seller", a.Seller, a.Issuer))
		}
	}
	return slices.Compact(notes), nil // an issuer can have several audiences
}

// loses reports whether the settings use a record before the change, and not after it.
func (c *Change) loses(uses func(*policy.Settings) bool) bool {
	return !uses(c.After) && (c.Before == nil || uses(c.Before))
}

func (c *Change) losesPlan(plan string) bool {
	return plan != "" && c.loses(func(set *policy.Settings) bool { return set.HasPlan(plan) })
}

// names returns the names under which the operator knows what is lost.
func (c *Change) names() policy.Names { return cmp.Or(c.Before, c.After).Names }

func renameHint(original string) string {
	return fmt.Sprintf(". If it has a new name, add original_name = %q to its entry", original)
}

func (c *Change) planNotes(n *counts) (notes []string) {
	lost := tallies{}
	for who, count := range n.customers {
		if c.losesPlan(who.plan) {
			lost.add(who.plan, who.kind, count)
		}
	}
	for _, plan := range slices.Sorted(maps.Keys(lost)) {
		notes = append(notes, fmt.Sprintf("plans.%s is removed: %s%s", c.names().PlanName(plan),
			n.phrase(lost[plan], "loses its plan", "lose their plan"), renameHint(plan)))
	}
	return notes
}

func (c *Change) policyNotes(n *counts) (notes []string) {
	for _, name := range slices.Sorted(maps.Keys(n.byPolicy)) {
		cause, hint := "has another window, algorithm or dimension", ""
		if p := c.After.Configured(name); p == nil {
			cause, hint = "is removed", renameHint(name)
		} else if p.Stored != name {
			cause = "has another original_name"
		}
		shown := c.names().PolicyName(name)
		if hint != "" && c.After.Configured(shown) != nil {
			cause = "has another original_name"
		}
		notes = append(notes, fmt.Sprintf("limits.policies.%s %s: %s%s", shown, cause,
			n.phrase(n.byPolicy[name], "loses its policy", "lose their policy"), hint))
	}
	for _, name := range slices.Sorted(maps.Keys(n.byRoute)) {
		notes = append(notes, fmt.Sprintf("the route %s is removed from quotas that count by route: %s. Under another name, a route gets new quotas",
			name, n.phrase(n.byRoute[name], "loses its route", "lose their route")))
	}
	for _, name := range slices.Sorted(maps.Keys(n.keptLowAt)) {
		p := c.After.Configured(name)
		notes = append(notes, fmt.Sprintf("limits.policies.%[1]s.low_at applies only to new balances: %[2]s. For each one that "+
			"`sluice balance list ORGANIZATION --policy %[1]s` shows, run `sluice balance create ORGANIZATION %[1]s --low-at %[3]d` with its "+
			"--owner, --key-id or --check-key", p.Name,
			n.phrase(n.keptLowAt[name], "keeps its threshold, or has none", "keep their thresholds, or have none"), p.LowAt))
	}
	return notes
}

// tallies counts things by a topic, and then by their noun.
type tallies map[string]map[string]int

func (t tallies) add(topic, noun string, n int) {
	if t[topic] == nil {
		t[topic] = map[string]int{}
	}
	t[topic][noun] += n
}

// phrase returns a text such as "1 organization and 2 owners lose their plan".
func (n *counts) phrase(things map[string]int, singular, plural string) string {
	var parts []string
	verb := singular
	for _, noun := range slices.Sorted(maps.Keys(things)) {
		part := fmt.Sprintf("%d %s", things[noun], noun)
		if things[noun] > 1 {
			part += "s"
		}
		if things[noun] > 1 || len(things) > 1 {
			verb = plural
		}
		parts = append(parts, part)
	}
	if n.partial {
		parts[0] = "at least " + parts[0]
	}
	return list(parts) + " " + verb
}

// list returns a text such as "a, b and c". It shortens a long list. parts must not be empty.
func list(parts []string) string {
	const most = 10
	if len(parts) > most {
		parts = append(parts[:most:most], fmt.Sprintf("%d more", len(parts)-most))
	}
	last := len(parts) - 1
	if last == 0 {
		return parts[0]
	}
	return strings.Join(parts[:last], ", ") + " and " + parts[last]
}
