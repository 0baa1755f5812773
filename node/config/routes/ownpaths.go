package routes

import (
	"fmt"
	"slices"
	"strings"

	"sluice/authapi"
	"sluice/authapi/policy/route"
	"sluice/node/base/finding"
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

// Findings says what in valid routes may surprise.
func Findings(list []Entry, apiHosts []string) (found []finding.Finding) {
	for i, r := range list {
		key := Key(i)
		if slices.ContainsFunc(r.Credentials, func(place string) bool { return strings.HasPrefix(place, "query:") }) {
			found = append(found, finding.New(key+".credentials", key+".credentials takes keys from the query, and proxies log queries",
				"keep the query out of their logs, and move clients to a header"))
		}
		found = append(found, r.modelFindings(key)...)
		if hidden := r.hiddenPaths(apiHosts); len(hidden) > 0 {
			found = append(found, finding.New(key+".path",
				fmt.Sprintf("%s.path is %s, and Sluice itself serves paths below %s", key, r.Path, strings.Join(hidden, ", ")),
				"if the upstream has such paths, "+r.ownPathCure(apiHosts)))
		}
		if hosts := r.blockedHosts(apiHosts); hosts != "" {
			found = append(found, finding.New(key+".path",
				fmt.Sprintf("%s (%s) never gets requests for Sluice's own endpoints at %s on %s, because Sluice handles them first", key, r.Name, r.Path, hosts),
				r.ownPathCure(apiHosts)))
		}
		for j, other := range list[:i] {
			if other.Host == r.Host && other.Path != r.Path && strings.EqualFold(other.Path, r.Path) && !other.CaseSensitive && !r.CaseSensitive {
				found = append(found, finding.New(key+".path",
					fmt.Sprintf("%s.path and %s.path differ only in case, so requests have to meet the rules of both", Key(j), key),
					"if the application tells them apart, set case_sensitive in both"))
			}
		}
	}
	return slices.Concat(found, preflightFindings(list), headFindings(list), hiddenCallFindings(list, apiHosts))
}

// keyCallPaths are Sluice's on every host that serves the API. They are newer than [route.OwnPrefixes], so nothing below them is.
var keyCallPaths = []string{"/api/v1/keys/verify", "/api/v1/keys/verify-many", "/api/v1/keys/leaks"}

// APIHostPaths returns the paths at or below which routes lose requests on a host, once that host is in api_hosts.
func APIHostPaths() (paths []string) {
	for _, pattern := range slices.Concat(route.OwnPrefixes, keyCallPaths, route.YieldingPaths) {
		path, _, _ := strings.Cut(pattern, "/{")
		if !slices.Contains(everywherePaths, path) {
			paths = append(paths, path)
		}
	}
	slices.Sort(paths)
	return slices.Compact(paths)
}

// blockedHosts names the hosts on which Sluice itself answers at the path of a gateway route. It returns "" if there are none.
func (r *Entry) blockedHosts(apiHosts []string) string {
	always := route.OwnPrefix(r.Path) != "" || slices.Contains(keyCallPaths, r.Path)
	onListedHosts := always || slices.Contains(route.YieldingPaths, r.Path) || below(r.Path, route.MetadataPath)
	switch {
	case !r.gateway():
		return ""
	case len(apiHosts) == 0 && always:
		return "any host"
	case onListedHosts:
		return strings.Join(r.hostsAmong(apiHosts), ", ")
	}
	return ""
}

// hostsAmong returns those of the hosts that the route covers.
func (r *Entry) hostsAmong(hosts []string) []string {
	return slices.DeleteFunc(slices.Clone(hosts), func(host string) bool { return !route.HostCovers(r.Host, []byte(host)) })
}

// ownPathCure says how the route's upstream can get paths that Sluice has too.
func (r *Entry) ownPathCure(apiHosts []string) string {
	switch {
	case len(apiHosts) == 0:
		return "name the hosts of Sluice's API in api_hosts"
	case r.Host == "":
		return "set the route's host to the application's host name, and keep that name out of api_hosts"
	}
	return "give Sluice its own host name, and remove " + strings.Join(r.hostsAmong(apiHosts), ", ") + " from api_hosts"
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

// hiddenCallFindings names Sluice's calls that go to an upstream instead.
func hiddenCallFindings(list []Entry, apiHosts []string) (found []finding.Finding) {
	m, err := route.NewMatcher(API(list))
	if err != nil || len(apiHosts) > 0 {
		return nil
	}
	for i, r := range list {
		var hidden []string
		for _, path := range route.YieldingPaths {
			if winner := m.Covering(r.Host, path); winner != nil && winner.Index == i && r.gateway() {
				hidden = append(hidden, path)
			}
		}
		if len(hidden) > 0 {
			found = append(found, finding.New(Key(i)+".path",
				fmt.Sprintf("routes[%d] (%s%s) hides Sluice's endpoints at %s", i, r.Host, r.Path, strings.Join(hidden, ", ")),
				"the upstream gets their requests, unless you name the hosts of Sluice's API in api_hosts"))
		}
	}
	return found
}

// HidesConsole reports whether a route turns the users' console off on a host. listed says whether that host is in api_hosts.
func HidesConsole(list []Entry, host string, listed bool) bool {
	m, err := route.NewMatcher(API(list))
	return err == nil && new(authapi.ConsoleConfig).Rival(m.Routes(), []byte(host), listed) != nil
}

// ConsoleFindings says where the routes turn the users' console off.
func ConsoleFindings(list []Entry, apiHosts []string, console authapi.ConsoleConfig) []finding.Finding {
	m, err := route.NewMatcher(API(list))
	if err != nil || console.Off || console.Host != "" {
		return nil
	}
	const why = "A script from your application could otherwise act as a user who is signed in there."
	const cure = "If your users need it, give it its own host name with console.host in each node's file"
	if len(apiHosts) == 0 && console.Rival(m.Routes(), nil, false) != nil {
		return []finding.Finding{finding.New("console.host", "The users' console (/console) is off, because gateway routes share its host name. "+why, cure)}
	}
	for _, host := range apiHosts {
		if r := console.Rival(m.Routes(), []byte(host), true); r != nil {
			cause := fmt.Sprintf("The users' console (/console) is off on %s, because a browser can get responses of the route %s there. %s", host, r.Name, why)
			return []finding.Finding{finding.New("console.host", cause, cure)}
		}
	}
	return nil
}
