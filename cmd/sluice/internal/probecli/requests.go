package probecli

import (
	"cmp"
	"fmt"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"sluice/authapi/policy/route"
	"sluice/authapi/traffic/requestlog"
	"sluice/cmd/sluice/internal/shell"
	"sluice/node/adminapi"
)

// maxRequests bounds the requests without the extra ones. It leaves a node room for two records of each.
const maxRequests = requestlog.MaxProbeRecords / 2

// keyChoice says which key a request carries.
type keyChoice string

const (
	noKey    keyChoice = "none"
	wrongKey keyChoice = "wrong"
	givenKey keyChoice = "given"
)

// madeUpKey begins like a key, so that a route that shares Authorization with the application takes it for one.
const madeUpKey = "sk_live_wrong"

// request is one request of the probe, and what has become of it.
type request struct {
	URL     string                   `json:"url"` // without the query, which may have a secret
	Key     keyChoice                `json:"key"`
	Variant variant                  `json:"variant,omitempty"` // only of an extra request
	Host    string                   `json:"host,omitempty"`    // only if the header Host is not that of the URL
	Status  int                      `json:"status,omitempty"`  // 0 if there was no response
	Error   string                   `json:"error,omitempty"`   // why there was none
	Records []requestlog.ProbeRecord `json:"records"`

	target
	location string // the path to which the response redirects, or ""
	id       string // the response's X-Request-Id, or ""
	body     body
	from     netip.Addr // the probe's end of the connection
	pathLost bool       // a node has got a check about this URL without the URL
}

func newRequest(t target, key keyChoice, v variant) *request {
	shown := t.url.Scheme + "://" + t.url.Host + t.url.EscapedPath()
	return &request{URL: shown, Key: key, Variant: v, Records: []requestlog.ProbeRecord{}, target: t}
}

func (r *request) succeeded() bool { return r.Status/100 == 2 }

// trial has all requests for one target. Those that were not sent are nil.
type trial struct {
	keyless, wrong, keyed *request

	unmarked, belowIndex comparison
	preflight, invented  *request

	hosts      []string   // under which a client could ask for the URL
	otherHosts []*request // for the first of hosts
}

// requests returns the requests that are judged by the nodes' records.
func (t *trial) requests() []*request { return present(t.keyless, t.wrong, t.keyed) }

// extras returns the other requests.
func (t *trial) extras() []*request { return append(t.compared(), present(t.invented)...) }

// compared returns the extra requests that are judged by their bodies.
func (t *trial) compared() []*request {
	return slices.Concat(t.unmarked, t.belowIndex, present(t.preflight))
}

func present(list ...*request) []*request {
	return slices.DeleteFunc(list, func(r *request) bool { return r == nil })
}

// target is a URL that the probe tries.
type target struct {
	url *url.URL
	// routePrefix means that the URL is the path of a route, and that the probe also tries a path below it.
	routePrefix bool
	credentials []string // of the route that covers the URL
}

// plan returns the trials for these URLs. All go to the scheme, host and port of one of them.
func plan(urls []*url.URL, routes []adminapi.ProbeRoute, withKey bool) ([]*trial, error) {
	list := make([]route.Route, len(routes))
	for i, r := range routes {
		list[i] = route.Route{Name: r.Name, Host: r.Host, PathPrefix: r.Path, Exact: r.Exact, Template: r.Template}
	}
	matcher, err := route.NewMatcher(list)
	if err != nil {
		return nil, fmt.Errorf("read the node's routes: %w", err)
	}
	var trials []*trial
	count := 0
	seen := map[string]bool{}
	for _, t := range targets(urls, routes) {
		if seen[t.url.String()] {
			continue
		}
		seen[t.url.String()] = true
		covers := func(r *route.CompiledRoute) bool { return r.Includes([]byte(t.url.Host), []byte(t.url.EscapedPath())) }
		if i := slices.IndexFunc(matcher.Routes(), covers); i >= 0 {
			t.credentials = routes[matcher.Routes()[i].Index].Credentials
		}
		next := &trial{keyless: newRequest(t, noKey, ""), wrong: newRequest(t, wrongKey, ""), hosts: otherHostsOf(t.url, matcher)}
		if withKey {
			next.keyed = newRequest(t, givenKey, "")
		}
		trials, count = append(trials, next), count+len(next.requests())
	}
	if count > maxRequests {
		return nil, shell.Usagef("these URLs and their routes need %d requests, and a probe sends at most %d: give fewer URLs, each with a path",
			count, maxRequests)
	}
	return trials, nil
}

// targets returns the URLs, and then the routes of each host whose URL has no path.
func targets(urls []*url.URL, routes []adminapi.ProbeRoute) []target {
	var given, list []target
	for _, u := range urls {
		own := cmp.Or(u.EscapedPath(), "/")
		given = append(given, target{url: withPath(u, own)})
		if own != "/" {
			continue
		}
		for _, r := range routes {
			if !route.HostCovers(strings.ToLower(r.Host), route.HostOnly([]byte(u.Host))) {
				continue
			}
			path := examplePath(r)
			list = append(list, target{url: withPath(u, cmp.Or(path, "/")), routePrefix: !r.Exact})
			// Proxies often treat /api/* differently from /api, and a file that does not exist differently from a directory.
			if !r.Exact {
				list = append(list, target{url: withPath(u, path+"/"+requestlog.ProbeParameter)})
			}
		}
	}
	return append(given, list...)
}

// withPath returns u with another path.
func withPath(u *url.URL, escaped string) *url.URL {
	path, _ := url.PathUnescape(escaped) // the parser or the node has checked the escapes
	return &url.URL{Scheme: u.Scheme, Host: u.Host, Path: path, RawPath: escaped, RawQuery: u.RawQuery}
}

// examplePath returns a path that a route covers, without a slash at its end.
func examplePath(r adminapi.ProbeRoute) string {
	segments := strings.Split(strings.TrimSuffix(r.Path, "/"), "/")
	for i, segment := range segments {
		if r.Template && route.IsTemplate(segment) {
			segments[i] = "1"
		}
	}
	return strings.Join(segments, "/")
}
