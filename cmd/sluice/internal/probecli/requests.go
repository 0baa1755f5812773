package probecli

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"sluice/authapi/policy/route"
	"sluice/authapi/requestlog"
	"sluice/cmd/sluice/internal/shell"
	"sluice/node/adminapi"
)

const (
	// maxRequests leaves a node room for two records of each request.
	maxRequests    = requestlog.MaxProbeRecords / 2
	parallel       = 4
	requestTimeout = 10 * time.Second
)

// keyChoice says which key a request carries.
type keyChoice string

const (
	noKey    keyChoice = "none"
	wrongKey keyChoice = "wrong"
	givenKey keyChoice = "given"
)

// madeUpKey begins like a key, so that a route that shares Authorization with the application takes it for one.
const madeUpKey = "sk_live_wrong"

// request is one GET of the probe, and what has become of it.
type request struct {
	URL     string                   `json:"url"` // without the query, which may have a secret
	Key     keyChoice                `json:"key"`
	Status  int                      `json:"status,omitempty"` // 0 if there was no response
	Error   string                   `json:"error,omitempty"`  // why there was none
	Records []requestlog.ProbeRecord `json:"records"`

	target
	location string // the path to which the response redirects, or ""
}

// target is a URL that the probe tries.
type target struct {
	url *url.URL
	// routePrefix means that the URL is the path of a route, and that the probe also tries a path below it.
	routePrefix bool
	credentials []string // of the route that covers the URL
}

// plan returns the requests for these URLs. All go to the scheme, host and port of one of them.
func plan(urls []*url.URL, routes []adminapi.ProbeRoute, withKey bool) ([]request, error) {
	list := make([]route.Route, len(routes))
	for i, r := range routes {
		list[i] = route.Route{Name: r.Name, Host: r.Host, PathPrefix: r.Path, Exact: r.Exact, Template: r.Template}
	}
	matcher, err := route.NewMatcher(list)
	if err != nil {
		return nil, fmt.Errorf("read the node's routes: %w", err)
	}
	keys := []keyChoice{noKey, wrongKey}
	if withKey {
		keys = append(keys, givenKey)
	}
	var requests []request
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
		for _, key := range keys {
			shown := t.url.Scheme + "://" + t.url.Host + t.url.EscapedPath()
			requests = append(requests, request{URL: shown, Key: key, Records: []requestlog.ProbeRecord{}, target: t})
		}
	}
	if len(requests) > maxRequests {
		return nil, shell.Usagef("these URLs and their routes need %d requests, and a probe sends at most %d: give fewer URLs, each with a path",
			len(requests), maxRequests)
	}
	return requests, nil
}

// targets returns the URLs, and then the routes of each host whose URL has no path.
func targets(urls []*url.URL, routes []adminapi.ProbeRoute) []target {
	var given, list []target
	for _, u := range urls {
		at := func(escaped string) *url.URL {
			path, _ := url.PathUnescape(escaped) // the parser or the node has checked the escapes
			return &url.URL{Scheme: u.Scheme, Host: u.Host, Path: path, RawPath: escaped, RawQuery: u.RawQuery}
		}
		own := cmp.Or(u.EscapedPath(), "/")
		given = append(given, target{url: at(own)})
		if own != "/" {
			continue
		}
		for _, r := range routes {
			if !route.HostCovers(strings.ToLower(r.Host), route.HostOnly([]byte(u.Host))) {
				continue
			}
			path := examplePath(r)
			list = append(list, target{url: at(cmp.Or(path, "/")), routePrefix: !r.Exact})
			// Proxies often treat /api/* differently from /api, and a file that does not exist differently from a directory.
			if !r.Exact {
				list = append(list, target{url: at(path + "/" + requestlog.ProbeParameter)})
			}
		}
	}
	return append(given, list...)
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

// sender sends the probe's requests to the site.
type sender struct {
	key string // "" without --key
	// transport is used without a client, so no redirect is followed. It uses no proxy, so only the site gets the key.
	transport http.RoundTripper
}

// newSender returns a sender that trusts roots, or the system's authorities if roots is nil.
func newSender(key string, roots *x509.CertPool) *sender {
	return &sender{key: key, transport: &http.Transport{
		TLSClientConfig:   &tls.Config{RootCAs: roots},
		ForceAttemptHTTP2: true,
		DisableKeepAlives: true, // Go repeats a GET if a reused connection breaks, and the nodes would count it twice
	}}
}

// sendAll sends the requests, and notes in each what came back.
func (s *sender) sendAll(ctx context.Context, id string, requests []request) {
	var group sync.WaitGroup
	running := make(chan struct{}, parallel)
	for i := range requests {
		running <- struct{}{}
		group.Go(func() {
			defer func() { <-running }()
			if err := s.send(ctx, &requests[i], requestlog.ProbeQuery(id, i)); err != nil {
				requests[i].Error = s.withoutKey(err.Error())
			}
		})
	}
	group.Wait()
}

func (s *sender) send(ctx context.Context, r *request, mark string) error {
	ctx, cancel := context.WithTimeoutCause(ctx, requestTimeout, errors.New("timeout after "+requestTimeout.String()))
	defer cancel()
	marked := *r.url
	marked.RawQuery = strings.TrimPrefix(marked.RawQuery+"&"+mark, "&")
	out := (&http.Request{Method: http.MethodGet, URL: &marked, Header: http.Header{"User-Agent": {requestlog.ProbeParameter}}}).WithContext(ctx)
	switch r.Key {
	case wrongKey:
		setKey(out, r.credentials, madeUpKey)
	case givenKey:
		setKey(out, r.credentials, s.key)
	}
	response, err := s.transport.RoundTrip(out)
	if err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	defer response.Body.Close() // unread, because it may be an endless stream
	r.Status = response.StatusCode
	if to, err := response.Location(); err == nil {
		r.location = to.Path
	}
	return nil
}

// withoutKey removes the key from an error's text. An error about a malformed response quotes it, and a server may echo the request.
func (s *sender) withoutKey(text string) string {
	if s.key == "" {
		return text
	}
	return strings.ReplaceAll(text, s.key, "***")
}

// setKey puts a key into the first header that a route's credentials name. It never uses the query, which proxies write to their logs.
func setKey(r *http.Request, credentials []string, key string) {
	for _, place := range credentials {
		switch kind, name, _ := strings.Cut(place, ":"); strings.ToLower(kind) {
		case "x-api-key":
			r.Header.Set("X-API-Key", key)
		case "authorization":
			r.Header.Set("Authorization", "Bearer "+key)
		case "scheme":
			r.Header.Set("Authorization", name+" "+key)
		case "basic":
			r.SetBasicAuth(requestlog.ProbeParameter, key)
		case "header":
			r.Header.Set(name, key)
		default:
			continue
		}
		return
	}
	r.Header.Set("X-API-Key", key)
}
