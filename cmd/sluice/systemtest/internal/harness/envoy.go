package harness

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/pb33f/go-yaml"
)

// Envoy cannot be had on every machine. What stands here sends Sluice what Envoy sends, and does with the answer what Envoy does, by the
// settings of its example in deploy/forward-auth. It says nothing about retries and health checks.

// readEnvoy reads the example, with the line for routes with cookies.
func readEnvoy(t *testing.T) (bootstrap envoyBootstrap) {
	t.Helper()
	text := string(ReadFile(t, filepath.Join(Repository, "deploy", "forward-auth", "envoy.yaml")))
	if err := yaml.Unmarshal([]byte(strings.ReplaceAll(text, "# - { exact: cookie", "- { exact: cookie")), &bootstrap); err != nil {
		t.Fatalf("envoy.yaml: %v", err)
	}
	return bootstrap
}

// toApp passes requests on as they were sent.
func toApp(address string, change func(header http.Header)) http.Handler {
	return &httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		r.Out.URL = &url.URL{Scheme: "http", Host: address, Opaque: rawTarget(r.In)}
		r.Out.Host = r.In.Host
		r.Out.Header["X-Forwarded-For"] = r.In.Header["X-Forwarded-For"]
		r.Out.Header["X-Forwarded-Host"] = r.In.Header["X-Forwarded-Host"]
		change(r.Out.Header)
	}}
}

// rawTarget is a request's path and query as they were sent.
func rawTarget(r *http.Request) string {
	target := r.RequestURI
	if !strings.HasPrefix(target, "/") {
		if _, rest, ok := strings.Cut(target, "://"); ok {
			if i := strings.IndexByte(rest, '/'); i >= 0 {
				return rest[i:]
			}
			return "/"
		}
	}
	return target
}

// copyAnswer passes an answer on whole.
func copyAnswer(w http.ResponseWriter, res *http.Response) {
	defer res.Body.Close()
	for name, lines := range res.Header {
		if name != "Connection" && name != "Content-Length" {
			w.Header()[name] = lines
		}
	}
	w.WriteHeader(res.StatusCode)
	io.Copy(w, res.Body) // a client that went away is its own concern
}

// envoyMatchers is a ListStringMatcher.
type envoyMatchers struct {
	Patterns []struct {
		Exact, Prefix string
		IgnoreCase    bool `yaml:"ignore_case"`
	}
}

func (m envoyMatchers) match(name string) bool {
	for _, p := range m.Patterns {
		if strings.EqualFold(name, p.Exact) || p.Prefix != "" && strings.HasPrefix(strings.ToLower(name), p.Prefix) {
			return true
		}
	}
	return false
}

// envoyBootstrap is what the stand-in knows of Envoy's example. All of it is checked against Envoy's own definitions in deploy/check.
type envoyBootstrap struct {
	StaticResources struct {
		Listeners []struct {
			FilterChains []struct {
				Filters []struct {
					TypedConfig struct {
						UseRemoteAddress bool `yaml:"use_remote_address"`
						EarlyMutations   []struct {
							TypedConfig struct {
								Mutations []struct {
									Remove        string
									RemoveOnMatch struct {
										Key struct {
											Regex struct{ Regex string } `yaml:"safe_regex"`
										} `yaml:"key_matcher"`
									} `yaml:"remove_on_match"`
								}
							} `yaml:"typed_config"`
						} `yaml:"early_header_mutation_extensions"`
						RouteConfig struct {
							Remove []string                                       `yaml:"request_headers_to_remove"`
							Add    []struct{ Header struct{ Key, Value string } } `yaml:"request_headers_to_add"`
						} `yaml:"route_config"`
						HTTPFilters []struct {
							TypedConfig struct {
								FailureModeAllow bool `yaml:"failure_mode_allow"`
								StatusOnError    struct{ Code string }
								AllowedHeaders   envoyMatchers `yaml:"allowed_headers"`
								HTTPService      struct {
									PathPrefix string `yaml:"path_prefix"`
									Request    struct {
										Add []struct{ Key, Value string } `yaml:"headers_to_add"`
									} `yaml:"authorization_request"`
									Response struct {
										Upstream envoyMatchers `yaml:"allowed_upstream_headers"`
										Success  envoyMatchers `yaml:"allowed_client_headers_on_success"`
									} `yaml:"authorization_response"`
								} `yaml:"http_service"`
							} `yaml:"typed_config"`
						} `yaml:"http_filters"`
					} `yaml:"typed_config"`
				}
			} `yaml:"filter_chains"`
		}
	} `yaml:"static_resources"`
}

func startAuthEnvoy(t *testing.T, p *Protected, _ bool) string {
	t.Helper()
	bootstrap := readEnvoy(t)
	manager := bootstrap.StaticResources.Listeners[0].FilterChains[0].Filters[0].TypedConfig
	filter := manager.HTTPFilters[0].TypedConfig
	if filter.FailureModeAllow || !manager.UseRemoteAddress || filter.HTTPService.PathPrefix == "" {
		t.Fatalf("the example is another than expected: %+v", bootstrap)
	}
	var turn atomic.Int64
	transport := &http.Transport{MaxIdleConnsPerHost: 64}
	t.Cleanup(transport.CloseIdleConnections)
	application := toApp(p.App.Address, func(h http.Header) {
		for _, name := range manager.RouteConfig.Remove {
			h.Del(name)
		}
	})
	var unwanted []*regexp.Regexp // names of headers, in lower case as Envoy has them all
	for _, m := range manager.EarlyMutations[0].TypedConfig.Mutations {
		pattern := m.RemoveOnMatch.Key.Regex.Regex
		if m.Remove != "" {
			pattern = regexp.QuoteMeta(m.Remove)
		}
		unwanted = append(unwanted, regexp.MustCompile("^(?:"+pattern+")$"))
	}
	for _, name := range []string{":method", ":path", ":authority", ":scheme", "host", "x-forwarded-for"} {
		if slices.ContainsFunc(unwanted, func(r *regexp.Regexp) bool { return r.MatchString(name) }) {
			t.Fatalf("the example takes %s off all requests", name)
		}
	}
	return Serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		for name := range r.Header {
			if slices.ContainsFunc(unwanted, func(r *regexp.Regexp) bool { return r.MatchString(strings.ToLower(name)) }) {
				delete(r.Header, name)
			}
		}
		r.Header.Del("Connection")
		host, _, _ := net.SplitHostPort(r.RemoteAddr)
		r.Header.Set("X-Forwarded-For", strings.Join(append(r.Header["X-Forwarded-For"], host), ","))
		r.Header.Set("X-Forwarded-Proto", "http")
		r.Header.Set("X-Request-Id", fmt.Sprintf("envoy-%d", names.Add(1)))

		check := &http.Request{Method: r.Method, URL: &url.URL{Opaque: filter.HTTPService.PathPrefix + rawTarget(r)}, Host: r.Host, Header: http.Header{}, Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1}
		check = check.WithContext(r.Context())
		for name, lines := range r.Header {
			if name == "Authorization" || filter.AllowedHeaders.match(name) {
				check.Header[name] = lines
			}
		}
		for _, added := range filter.HTTPService.Request.Add {
			check.Header.Set(added.Key, added.Value)
		}
		check.Header.Set("User-Agent", "")
		// Its HTTP client adds the address that Envoy itself has.
		check.Header.Set("X-Forwarded-For", r.Header.Get("X-Forwarded-For")+","+ProxyAddress)
		check.URL.Scheme, check.URL.Host = "http", strings.TrimPrefix(p.Cluster.URLs[int(turn.Add(1))%len(p.Cluster.URLs)], "http://")
		res, err := transport.RoundTrip(check)
		if err != nil {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		if res.StatusCode != http.StatusOK {
			copyAnswer(w, res)
			return
		}
		res.Body.Close()
		for name, lines := range res.Header {
			if filter.HTTPService.Response.Upstream.match(name) {
				r.Header[name] = lines
			}
			if filter.HTTPService.Response.Success.match(name) {
				w.Header()[name] = lines
			}
		}
		for _, added := range manager.RouteConfig.Add {
			r.Header.Set(added.Header.Key, strings.ReplaceAll(added.Header.Value, "%REQ(:AUTHORITY)%", r.Host))
		}
		application.ServeHTTP(w, r)
	})).URL
}
