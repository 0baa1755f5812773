package routes

import (
	"fmt"
	"slices"
	"strings"

	"sluice/authapi"
	"sluice/authapi/policy/route"
)

// below reports whether p is prefix or in it, by whole segments.
func below(p, prefix string) bool {
	rest, ok := strings.CutPrefix(p, prefix)
	return ok && (rest == "" || rest[0] == '/' || strings.HasSuffix(prefix, "/"))
}

// everywherePaths are answered on every host: balancers ask for health by address, and a check comes with the host that it is about.
var everywherePaths = []string{"/livez", "/readyz", "/api/v1/auth/verify"}

// ownHost reports whether the API itself would answer every request for one of its paths on host. "" means any host.
func ownHost(apiHosts []string, host, path string) bool {
	return len(apiHosts) == 0 || slices.Contains(apiHosts, host) ||
		slices.ContainsFunc(everywherePaths, func(own string) bool { return below(path, own) })
}

// Notes says what in valid routes may surprise.
func Notes(list []Entry, apiHosts []string) []string {
	var notes []string
	byHost := false
	for i, r := range list {
		if r.Host != "" && !byHost {
			byHost = true
			notes = append(notes, fmt.Sprintf("routes[%d].host: rules differ by host, so a proxy that asks Sluice has to name the host that it uses itself, as nginx does "+
				"with $host and not with $http_host: docs/protect/proxies.md", i))
		}
		if slices.ContainsFunc(r.Credentials, func(place string) bool { return strings.HasPrefix(place, "query:") }) {
			notes = append(notes, fmt.Sprintf("routes[%d].credentials takes keys from the query, and proxies log queries: "+
				"keep the query out of their logs, and move clients to a header", i))
		}
		if hidden := r.hiddenPaths(apiHosts); len(hidden) > 0 {
			notes = append(notes, fmt.Sprintf("routes[%d].path is %s, and Sluice itself answers below %s: if the upstream has such paths, "+
				"name the hosts of Sluice's API in api_hosts", i, r.Path, strings.Join(hidden, ", ")))
		}
		for j, other := range list[:i] {
			if other.Host == r.Host && other.Path != r.Path && strings.EqualFold(other.Path, r.Path) && !other.CaseSensitive && !r.CaseSensitive {
				notes = append(notes, fmt.Sprintf("routes[%d].path and routes[%d].path differ in case alone, so requests have to meet the rules of both: "+
					"if the application tells them apart, set case_sensitive in both", j, i))
			}
		}
	}
	return append(notes, hiddenCallNotes(list, apiHosts)...)
}

// hiddenPaths are those of the API that a route covers and that its upstream never gets.
func (r *Entry) hiddenPaths(apiHosts []string) []string {
	if !r.gateway() || len(apiHosts) > 0 && !slices.Contains(apiHosts, r.Host) {
		return nil
	}
	alone, err := route.NewMatcher(API([]Entry{*r}))
	if err != nil {
		return nil
	}
	var hidden []string
	for _, own := range route.OwnPrefixes {
		if alone.Covering(r.Host, own) != nil {
			hidden = append(hidden, own)
		}
	}
	return hidden
}

// hiddenCallNotes names Sluice's calls that go to an upstream instead.
func hiddenCallNotes(list []Entry, apiHosts []string) (notes []string) {
	m, err := route.NewMatcher(API(list))
	if err != nil || len(apiHosts) > 0 {
		return nil
	}
	for i, r := range list {
		var hidden []string
		for _, path := range route.YieldingPaths {
			if found := m.Covering(r.Host, path); found != nil && found.Index == i && r.gateway() {
				hidden = append(hidden, path)
			}
		}
		if len(hidden) > 0 {
			notes = append(notes, fmt.Sprintf("routes[%d] (%s%s) hides Sluice's calls at %s: the upstream gets them, "+
				"unless you name the hosts of Sluice's API in api_hosts", i, r.Host, r.Path, strings.Join(hidden, ", ")))
		}
	}
	return notes
}

// ConsoleNotes says where the routes turn the users' console off.
func ConsoleNotes(list []Entry, apiHosts []string, console authapi.ConsoleConfig) []string {
	m, err := route.NewMatcher(API(list))
	if err != nil || console.Off || console.Host != "" {
		return nil
	}
	const why = "because the application's scripts could act as a signed-in user: " +
		"give the console its own host name in console.host, or set console.public = false"
	if len(apiHosts) == 0 && console.Rival(m.Routes(), nil, false) != nil {
		return []string{"gateway routes turn the users' console (/console) off, " + why}
	}
	for _, host := range apiHosts {
		if r := console.Rival(m.Routes(), []byte(host), true); r != nil {
			return []string{fmt.Sprintf("routes[%d] lets browsers open pages on %s, and turns the users' console (/console) off there, %s",
				r.Index, host, why)}
		}
	}
	return nil
}
