package config

import (
	"cmp"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
	"sluice/node/base/finding"
	"sluice/node/config/routes"
	"sluice/raftfsm/state"
)

// This part has the checks that compare the settings before and after a change.

// resourceFindings returns what the change from c to next means for resources that next does not list.
func (c *Config) resourceFindings(next *Config) []Finding {
	found := c.ownResourceFindings(next)
	scopes := next.catalog()
	foreign := slices.DeleteFunc(c.impliedResources(), func(resource string) bool { return !scopes.ForeignScope(resource + ":*") })
	if len(foreign) > 0 {
		found = append(found, finding.New("scopes.resources", "Only another issuer can now grant the scopes of "+strings.Join(foreign, ", ")+".",
			"To let Sluice's keys and users pass as before, list these resources in scopes.resources."))
	}
	return found
}

// ownResourceFindings returns a note if next no longer lists some of Sluice's own resources, because the change looks as if it removed them.
func (c *Config) ownResourceFindings(next *Config) []Finding {
	unlisted := slices.DeleteFunc(policy.FirstResources(), func(r string) bool {
		return !slices.Contains(c.Scopes.Resources, r) || slices.Contains(next.Scopes.Resources, r)
	})
	if len(unlisted) == 0 {
		return nil
	}
	note := fmt.Sprintf("Sluice's own resources (%s) still exist without an entry in scopes.resources.", strings.Join(unlisted, ", "))
	if len(next.Auth.Issuers) > 0 && len(next.Scopes.Resources) > 0 { // an empty list stands for Sluice's own resources
		note += " If a route's rule requires one of their scopes, only another issuer can now grant it."
	}
	return []Finding{finding.New("scopes.resources", note, "")}
}

// takeoverFindings returns what requests lose because a new route of next takes them from a route of c.
func (c *Config) takeoverFindings(next *Config) []Finding {
	return routes.Written{Routes: c.Routes, Origins: c.origins}.TakeoverFindings(routes.Written{Routes: next.Routes, Origins: next.origins})
}

// testKeyFindings names the routes that test keys still pass, if next is the first to reserve a rule for them.
func (c *Config) testKeyFindings(next *Config) []Finding {
	onlyForTests := func(rule routes.Rule) bool {
		return len(rule.Environments) > 0 && !slices.Contains(rule.Environments, state.EnvLive)
	}
	hasSuchRule := func(r routes.Entry) bool { return slices.ContainsFunc(r.Rules, onlyForTests) }
	if slices.ContainsFunc(c.Routes, hasSuchRule) || !slices.ContainsFunc(next.Routes, hasSuchRule) {
		return nil
	}
	set, err := next.Compile()
	if err != nil {
		return nil
	}
	var names []string
	var key, request string
	for _, r := range slices.Backward(set.Routes()) { // the broadest routes come first
		for _, rule := range next.Routes[r.Index].Rules {
			method := strings.Replace(rule.Methods[0], "*", http.MethodGet, 1)
			compiled := r.Requirement([]byte(method)).Rule
			if len(rule.Environments) > 0 || rule.Anonymous || compiled == nil || !compiled.AdmitsOwn() {
				continue
			}
			if names == nil {
				key, request = routes.Key(r.Index), method+" "+r.Host()+cmp.Or(r.Path, "/")
			}
			names = append(names, r.Name)
			break
		}
	}
	if names == nil {
		return nil
	}
	return []Finding{finding.New(key, fmt.Sprintf("Test keys still pass %s, as in %s.", policy.NameRoutes(names, mostRoutesNamed), request),
		`If they should not, write environments = ["live"] in the rules there.`)}
}

// mostRoutesNamed bounds the routes that a finding about a change names.
const mostRoutesNamed = 10

// unpaidRouteFindings names the routes that begin to serve an upstream for free, while others charge what its responses state.
func (c *Config) unpaidRouteFindings(next *Config) []Finding {
	unpaid := next.unpaidRoutes()
	if unpaid == nil {
		return nil
	}
	known := c.unpaidRoutes()
	unpaid = slices.DeleteFunc(unpaid, func(r *route.CompiledRoute) bool {
		return slices.ContainsFunc(known, func(old *route.CompiledRoute) bool { return old.Place == r.Place })
	})
	if len(unpaid) == 0 {
		return nil
	}
	var names []string
	for _, r := range unpaid {
		names = append(names, r.Name)
	}
	first := unpaid[0]
	return []Finding{finding.New(routes.Key(first.Index),
		fmt.Sprintf("Customers pay what an upstream's responses state, but POST %s/x reaches the same upstream for free, through %s.",
			first.Host()+strings.TrimSuffix(first.Path, "/"), policy.NameRoutes(names, mostRoutesNamed)),
		"If the upstream does costly work at other paths, such as /v1/completions, remove POST from the rules there, "+
			"or require a scope that customers lack.")}
}

// unpaidRoutes returns the results of [policy.UnpaidBesideStatedCosts] that are not exact, the broadest first. The author of an exact
// route has chosen its one path.
func (c *Config) unpaidRoutes() (unpaid []*route.CompiledRoute) {
	set, err := c.Compile()
	if err != nil {
		return nil
	}
	for _, r := range slices.Backward(policy.UnpaidBesideStatedCosts(set)) {
		if !c.Routes[r.Index].Exact {
			unpaid = append(unpaid, r)
		}
	}
	return unpaid
}

// counterIdentity is what a limit's counters depend on, besides its original name. So does a balance.
type counterIdentity struct{ window, algorithm, by string }

// counters describes those of one limit.
type counters struct {
	counterIdentity
	key    string // of the setting
	stored bool   // the log has them: they are an enforced quota's periods, or balances
}

// counters returns those of each limit, by the key with its original name.
func (c *Config) counters() map[string]counters {
	all := map[string]counters{}
	for _, p := range c.policies() {
		key := p.key
		if strings.HasPrefix(key, "plans.") && p.rule.OriginalName != "" {
			key = "plans." + p.rule.OriginalName
		}
		rule, err := p.rule.rule()
		all[key] = counters{counterIdentity{p.rule.windowName(), p.rule.Algorithm, ""}, p.key, err == nil && rule.IsQuota(p.account)}
	}
	for i, p := range c.Limits.Policies {
		byIndex := fmt.Sprintf("limits.policies[%d]", i)
		stored := !p.Shadow && (all[byIndex].stored || p.Algorithm == "balance")
		delete(all, byIndex)
		by := p.normalBy()
		slices.Sort(by)
		identity := counterIdentity{p.windowName(), p.Algorithm, strings.Join(by, " ")}
		all["limits.policies."+cmp.Or(p.OriginalName, p.Name)] = counters{identity, "limits.policies." + p.Name, stored}
	}
	return all
}

// bucketFindings returns a note for each rate whose counters restart at zero after the change from c to next, and for each policy whose
// balances change.
func (c *Config) bucketFindings(next *Config) (found []Finding) {
	before, after := c.counters(), next.counters()
	for _, key := range slices.Sorted(maps.Keys(before)) {
		if before[key].algorithm == "balance" && before[key].counterIdentity != after[key].counterIdentity {
			shown := cmp.Or(after[key].key, before[key].key)
			found = append(found, finding.New(shown,
				"Requests no longer spend the balances of "+shown+". They keep their units, which a policy with another name or dimension does not get.", ""))
		}
	}
	for _, key := range slices.Sorted(maps.Keys(after)) {
		shown := after[key].key
		switch old, ok := before[key]; {
		case old.counterIdentity == after[key].counterIdentity, !ok && c.lacksRoutesOf(next, shown):
		case after[key].algorithm == "balance":
			found = append(found, finding.New(shown, shown+" refuses a customer's requests until that customer has credits",
				"give them with `sluice balance create`, and its --refill and --window, or with `sluice balance grant`"))
		case ok && !old.stored: // otherwise it is a Removal
			found = append(found, finding.New(shown,
				"The counters of "+shown+" restart at zero. In the current window, a client may get both the old limit and the new one.", ""))
		}
	}
	if c.Limits.IPv6Prefix != next.Limits.IPv6Prefix {
		found = append(found, finding.New("limits.ipv6_prefix",
			"The counters of IPv6 addresses may restart at zero. In the current window, such a client may get its limits twice.", ""))
	}
	return found
}

// lacksRoutesOf reports whether a policy of next names only routes that are new with it. Its author then has no customers to lose.
func (c *Config) lacksRoutesOf(next *Config, key string) bool {
	i := slices.IndexFunc(next.Limits.Policies, func(p PolicyConfig) bool { return "limits.policies."+p.Name == key })
	if i < 0 || len(next.Limits.Policies[i].Routes) == 0 {
		return false
	}
	named := next.Limits.Policies[i].Routes
	return !slices.ContainsFunc(next.Routes, func(r routes.Entry) bool {
		existed := slices.ContainsFunc(c.Routes, func(old routes.Entry) bool { return old.Path == r.Path })
		return existed && slices.Contains(named, cmp.Or(r.Name, r.Path))
	})
}

// stickyFindings says what share of a sticky route's callers a changed list of upstreams moves.
func (c *Config) stickyFindings(next *Config) (found []Finding) {
	upstreamsOf := func(r routes.Entry) []string {
		return slices.DeleteFunc(append([]string{r.Upstream}, r.Upstreams...), func(url string) bool { return url == "" })
	}
	for i, r := range next.Routes {
		name := cmp.Or(r.Name, r.Path)
		at := slices.IndexFunc(c.Routes, func(old routes.Entry) bool { return cmp.Or(old.Name, old.Path) == name && old.Host == r.Host })
		if !r.Sticky || at < 0 || !c.Routes[at].Sticky {
			continue
		}
		// Each caller ranks all upstreams. It stays if its first choice among both lists is in both.
		before, after := upstreamsOf(c.Routes[at]), upstreamsOf(r)
		either := len(slices.Compact(slices.Sorted(slices.Values(slices.Concat(before, after)))))
		if kept := len(before) + len(after) - either; kept < either {
			found = append(found, finding.New(routes.Key(i)+".upstreams",
				fmt.Sprintf("About %d %% of the callers of the sticky route %s move to another upstream.", (100*(either-kept)+either/2)/either, name),
				"They lose what the previous one keeps for them, such as sessions."))
		}
	}
	return found
}
