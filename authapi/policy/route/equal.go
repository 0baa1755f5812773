package route

import (
	"context"
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"strings"
)

// This file finds the equal routes and hosts when the settings are compiled. Requests never run this code; see site.go.

// CompareSites returns the comparison of the routes by their hosts, or nil if no route has one. noPreflights is as in [Request]. counting
// returns a text that two routes have in common if they have the same issuers, policies and prices.
func (m *Matcher) CompareSites(noPreflights bool, counting func(*CompiledRoute) string) *Sites {
	if !m.byHost {
		return nil
	}
	s := &Sites{matcher: m, class: make([]int, len(m.routes)+1), groupOf: make([]*hostGroup, len(m.routes)+1)}
	classes := map[string]int{}
	for _, r := range m.routes {
		terms := r.checkTerms(noPreflights) + counting(r)
		if classes[terms] == 0 {
			classes[terms] = r.slot
		}
		s.class[r.slot] = classes[terms]
	}
	byRoutes, byHost := map[string]*hostGroup{}, map[string]*hostGroup{}
	for _, r := range newSampler(m.routes).routes {
		if r.ServesMetadata() {
			continue // proxies ask no node about these paths
		}
		if byHost[r.host] == nil {
			routes := s.routesText(r.sampleHost)
			if byRoutes[routes] == nil {
				byRoutes[routes] = &hostGroup{sample: r.sampleHost, partial: r.host == "" && !s.replacesGuard()}
				s.groups = append(s.groups, byRoutes[routes])
			}
			byHost[r.host] = byRoutes[routes]
			if r.host != "" {
				byHost[r.host].hosts = append(byHost[r.host].hosts, r.host)
			}
		}
		if r.hostRank == rankOneHost {
			s.groupOf[r.slot] = byHost[r.host]
		}
	}
	return s
}

// checkTerms returns a text that two routes have in common if a check treats their requests alike. The order of a list does not matter.
func (r *CompiledRoute) checkTerms(noPreflights bool) string {
	methods := []string{http.MethodHead}
	for i := range r.rules {
		methods = append(methods, r.rules[i].methods...)
	}
	unnamed := r.rule([]byte("*")).terms()
	b := fmt.Appendln(nil, unnamed)
	for _, method := range sortedSet(methods) {
		terms := r.rule([]byte(method)).terms()
		if terms != unnamed {
			b = fmt.Appendln(b, method, terms)
		}
	}
	if n := r.access.Networks; n != nil {
		b = fmt.Appendln(b, slices.Compact(slices.SortedFunc(slices.Values(n.list), netip.Prefix.Compare)))
	}
	places := Places{apiKey: true, authorization: true}
	if r.Places != nil {
		places = *r.Places
	}
	b = fmt.Appendln(b, places.apiKey, places.authorization, sortedSet(places.headers), sortedSet(places.parameters), sortedSet(places.schemes))
	waivesPreflights := r.PreflightsOff(noPreflights) == "" && !r.names(http.MethodOptions)
	return string(fmt.Appendln(b, r.rules[0].cookies, r.access.ForwardsToken, waivesPreflights, r.AnonymousLimit, r.NoBasicLimit))
}

// terms returns a text that two rules have in common if they differ only in their methods. r may be nil.
func (r *Rule) terms() string {
	if r == nil {
		return ""
	}
	var requires []string
	for _, require := range r.Require {
		var tables []string
		for _, table := range require {
			b := fmt.Appendf(nil, "%q %q", table.Issuer.Values, table.Audience.Values)
			for _, claim := range table.Others {
				b = fmt.Appendf(b, " %q %q", claim.Name, claim.Values)
			}
			tables = append(tables, string(b))
		}
		requires = append(requires, fmt.Sprint(sortedSet(tables)))
	}
	return fmt.Sprintf("%t %d %q %q %q %q", r.Anonymous, r.Cost, sortedSet(r.Scopes), r.plans, r.environments, sortedSet(requires))
}

func sortedSet(list []string) []string { return slices.Compact(slices.Sorted(slices.Values(list))) }

// routesText returns a text that two hosts have in common if each request gets equal routes at both.
func (s *Sites) routesText(host []byte) string {
	var text strings.Builder
	for _, r := range s.matcher.routes {
		if r.serves(host) {
			fmt.Fprintln(&text, r.hostRank, r.Place[len(r.host):], r.caseSensitive, r.scriptAt, s.class[r.slot])
		}
	}
	return text.String()
}

// replacesGuard reports whether some host has other rules for the paths of a guarded route without a host. The routes without a host
// then seem to be another application's. Otherwise they only add paths to each site, as that of a health check does.
func (s *Sites) replacesGuard() bool {
	routes := s.matcher.routes
	return slices.ContainsFunc(routes, func(r *CompiledRoute) bool {
		guarded := r.access.Networks != nil || slices.ContainsFunc(r.rules, func(rule Rule) bool { return !rule.Anonymous })
		replaces := func(other *CompiledRoute) bool {
			return other.host != "" && s.class[other.slot] != s.class[r.slot] && other.shape.overlaps(r.shape, true)
		}
		return r.host == "" && guarded && slices.ContainsFunc(routes, replaces)
	})
}

// Inequality is a path for which two hosts have unequal routes. A check about it is refused unless it names its site.
type Inequality struct {
	Path  string
	Hosts [2]string // "" stands for the hosts that no route names
	// Route is that of the first host.
	Route *CompiledRoute
}

// Inequalities returns one for each host that has a route which another host lacks. s may be nil.
func (s *Sites) Inequalities() (found []Inequality) {
	if s == nil || len(s.groups) < 2 {
		return nil
	}
	areas, _ := Areas(context.Background(), s.matcher.routes)
	shown := map[string]bool{}
	for _, a := range areas {
		if shown[a.Host] {
			continue
		}
		q := &Request{Path: []byte(a.SamplePath)}
		own, _ := s.matcher.locate(q, []byte(a.SampleHost))
		if own.route == nil || own.route.ServesMetadata() {
			continue
		}
		for _, g := range s.groups {
			there, _ := s.matcher.locate(q, g.sample)
			if s.differs(&own, g, &there) {
				unequal := Inequality{Path: a.SamplePath, Hosts: [2]string{a.Host}, Route: own.route}
				copy(unequal.Hosts[1:], g.hosts)
				found, shown[a.Host] = append(found, unequal), true
				break
			}
		}
	}
	return found
}
