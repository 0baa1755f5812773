package config

import (
	"cmp"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"sluice/authapi/edge"
	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
	"sluice/node/base/finding"
	"sluice/node/base/logging"
	"sluice/node/base/tomlfile"
	"sluice/node/config/routes"
)

// This file checks the policies that count or select by a value that the caller chooses, such as the host or a header.

// conditions returns the policy's when.
func (p *PolicyConfig) conditions() (when map[policy.Dimension][]string) {
	for what, values := range p.When {
		if when == nil {
			when = map[policy.Dimension][]string{}
		}
		when[policy.Dimension(what)] = slices.Clone(values)
	}
	return when
}

// byChoice reports whether the policy counts by such a value.
func (p *PolicyConfig) byChoice() bool {
	return slices.ContainsFunc(p.By, func(d string) bool { return policy.Dimension(d).Chosen() })
}

// normalBy returns the policy's dimensions, each in normal form.
func (p *PolicyConfig) normalBy() []string {
	by := make([]string, len(p.By))
	for i, d := range p.By {
		by[i] = string(policy.Dimension(d).Normal())
	}
	return by
}

// dimensions checks the words of a policy's by. [validator.chosen] checks the names in them.
func (v *validator) dimensions(key string, p *PolicyConfig) {
	by := p.normalBy()
	for i, d := range by {
		at := fmt.Sprintf("%s[%d]", key, i)
		switch {
		case !slices.Contains(policyDimensions, d) && !policy.Dimension(d).Chosen():
			v.fail(at, "want one of %s, not %s%s", strings.Join(policyDimensions, ", "), logging.Quote(d), tomlfile.Suggest(d, policyDimensions))
		case slices.Index(by, d) < i:
			v.fail(at, "%s is in the list twice", logging.Clip(p.By[i], 80))
		}
	}
}

// chosen checks the names of headers and segments in the policies' by.
func (v *validator) chosen(policies []policy.Policy, list []route.Route) {
	m, err := route.NewMatcher(list)
	if err != nil {
		return // the invalid route is reported separately
	}
	for i, p := range policies {
		for j, d := range slices.Concat(p.By, slices.Sorted(maps.Keys(p.When))) {
			key := fmt.Sprintf("limits.policies[%d].by[%d]", i, j)
			if j >= len(p.By) {
				key = fmt.Sprintf("limits.policies[%d].when", i)
			}
			if !d.Chosen() || j >= len(p.By) && route.Choice(d).Check() != nil { // reported with the policy's other mistakes
				continue
			}
			err := cmp.Or(p.CheckChosen(d, m.Routes()), route.Choice(d).CheckReserved(v.c.claimHeaders()))
			if err != nil {
				v.fail(key, "%v", err)
			}
		}
	}
}

// claimHeaders returns the names of the headers that issuers fill from claims.
func (c *Config) claimHeaders() (names []string) {
	for i := range c.Auth.Issuers {
		names = slices.AppendSeq(names, maps.Keys(c.Auth.Issuers[i].Settings().Headers))
	}
	return names
}

// plainDimension reports whether a choice names an identity header. If so, it returns the dimension that counts the same
// callers, or "" if there is none.
func (c *Config) plainDimension(choice route.Choice) (plain policy.Dimension, own bool) {
	h := c.IdentityHeaders.names()
	headers := map[string]policy.Dimension{
		edge.RealIPHeader: policy.ByAddress, h.Key: policy.ByKey, h.Owner: policy.ByOwner, h.Organization: policy.ByOrganization,
		h.User: policy.ByUser, h.Username: policy.ByUser, h.Email: policy.ByUser,
		h.Method: "", h.Scopes: "", h.Issuer: "", h.Metadata: "", h.Environment: "", h.Plan: "", h.Role: "",
	}
	for name, plain := range headers {
		if choice.Reads(name) {
			return plain, true
		}
	}
	return "", false
}

// unseenFindings says where the i-th policy needs a value that a node cannot see, so that requests are refused.
func (c *Config) unseenFindings(i int, p *policy.Policy, all []*route.CompiledRoute) (found []Finding) {
	var checked, sockets []string
	for _, r := range all {
		switch {
		case p.Shadow || !policy.HasRoute(p, r.Name):
		case r.Upstreams == nil:
			checked = append(checked, r.Name)
		case r.Settings.MaxWebSockets > 0 && (&route.Methods{Sent: []byte(http.MethodGet)}).Among(p.Methods):
			sockets = append(sockets, r.Name)
		}
	}
	for _, d := range p.Choices() {
		add := func(names []string, cause, cure string) {
			if len(names) > 0 {
				needs := fmt.Sprintf("limits.policies[%d] (%s) needs %s, so at %s ", i, p.Name, d, strings.Join(names[:min(len(names), 10)], ", "))
				found = append(found, finding.New(fmt.Sprintf("limits.policies[%d]", i), needs+cause, cure))
			}
		}
		const narrow = "leave such routes out of the policy's routes"
		_, own := c.plainDimension(route.Choice(d))
		selects := slices.ContainsFunc(slices.Collect(maps.Keys(p.When)), func(what policy.Dimension) bool { return what.Normal() == d })
		switch kind, _ := route.Choice(d).Cut(); {
		case kind == route.ChoiceJSON:
			add(checked, "every check is refused: only the gateway sees a body", "give them an upstream, or "+narrow)
			add(sockets, "every WebSocket is refused: Sluice does not read its messages", `set methods = ["POST"] in the policy to let them pass uncounted, or websocket = false in the route`)
		case kind == route.ChoiceQuery, selects && kind == route.ChoicePath:
			add(checked, "keys/verify refuses every request: it has no URL", "a proxy's check works; for services, "+narrow)
		case !selects, own, route.Choice(d).Reserved():
		case kind == route.ChoiceHeader:
			add(checked, "a check without that header is refused: a proxy may have hidden it", "let every client send it, or "+narrow)
		default:
			add(checked, "a check is refused unless its proxy names the site: a client can choose its Host", "send X-Forwarded-Site, or "+narrow)
		}
	}
	return found
}

// chosenFindings says where all requests may lack a policy's value, and so share one counter, and where the value is not the caller's.
func (c *Config) chosenFindings() (found []Finding) {
	limits, err := c.apiLimits()
	if err != nil {
		return nil
	}
	m, err := route.NewMatcher(routes.API(c.Routes))
	if err != nil {
		return nil
	}
	for i, p := range limits.Policies {
		found = append(found, c.unseenFindings(i, &p, m.Routes())...)
		for _, d := range p.By {
			add := func(cause, cure string) {
				counts := fmt.Sprintf("limits.policies[%d] (%s) counts by %s", i, p.Name, d)
				found = append(found, finding.New(fmt.Sprintf("limits.policies[%d].by", i), counts+cause, cure))
			}
			kind, name := route.Choice(d).Cut()
			switch plain, own := c.plainDimension(route.Choice(d)); {
			case plain != "":
				add(": Sluice sets that header, and counts its own value", fmt.Sprintf("it is simpler to count by %q", plain))
			case own:
				add(": Sluice sets that header, and counts its own value, so all callers with the same value share one counter", "")
			case slices.ContainsFunc(c.claimHeaders(), route.Choice(d).Reads):
				if !slices.Equal(c.Limits.Policies[i].Layers, []string{"user"}) {
					add(": only an issuer's tokens have that claim, so API keys and anonymous callers share one counter",
						`to leave them out, set layers = ["user"]`)
				}
			case kind != route.ChoiceHeader:
			case !c.Limits.Policies[i].tellsCallersApart():
				add(": all requests without that header share one counter, so such callers can lock each other out.",
					`To count them apart, add "address" to by.`)
			}
			_, lacking := p.RoutesBySegment(d, m.Routes())
			if len(lacking) > 0 {
				add(fmt.Sprintf(", and all requests to routes without {%s} share one counter (%s)", name, strings.Join(lacking[:min(len(lacking), 10)], ", ")),
					"to leave them out, list the other routes in the policy's routes")
			}
		}
	}
	return found
}
