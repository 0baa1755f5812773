package harness

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"
)

// App is an application behind a proxy: it answers everything, remembers what it got, and finds what it never may get.
type App struct {
	Address string

	Mu      sync.Mutex // guards what follows
	Got     map[string]Seen
	Reached map[string]int // requests by their X-Test-Id, where that has a slash: its part before it
	Wrong   []string
}

// Seen is one request as the application got it.
type Seen struct {
	Method, host, URI string
	Header            http.Header
	Body              int64
	Times             int // how often it arrived
}

// IdentityHeaders are those that only Sluice may set.
var IdentityHeaders = []string{"X-Auth-Method", "X-Auth-User", "X-Auth-Organization", "X-Auth-Key", "X-Auth-Scopes", "X-Auth-Issuer", "X-Auth-Owner", "X-Auth-Metadata", "X-Auth-Environment", "X-Auth-Plan"}

func StartApp(t *testing.T) *App {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	a := &App{Address: listener.Addr().String(), Got: make(map[string]Seen), Reached: make(map[string]int)}
	server := &http.Server{Handler: a, ReadHeaderTimeout: 10 * time.Second}
	go server.Serve(listener) // ends with Close
	t.Cleanup(func() { server.Close() })
	return a
}

func (a *App) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	n, err := io.Copy(io.Discard, r.Body)
	if err != nil {
		http.Error(w, "the body broke off", http.StatusBadRequest)
		return
	}
	id := r.Header.Get("X-Test-Id")
	kind, _, many := strings.Cut(id, "/")
	a.Mu.Lock()
	if many {
		a.Reached[kind]++
	} else {
		a.Got[id] = Seen{r.Method, r.Host, r.RequestURI, r.Header.Clone(), n, a.Got[id].Times + 1}
	}
	if problem := misuse(r); problem != "" && len(a.Wrong) < 20 {
		a.Wrong = append(a.Wrong, fmt.Sprintf("%s %s %s from %s: %s", id, r.Method, r.RequestURI, r.Header.Get("X-Forwarded-For"), problem))
	}
	a.Mu.Unlock()
	status := http.StatusOK
	if rest, ok := strings.CutPrefix(r.URL.Path, "/open/status/"); ok {
		if n, err := strconv.Atoi(rest); err == nil {
			status = n
		}
	}
	w.Header().Set("X-App", "yes")
	w.WriteHeader(status)
	fmt.Fprintf(w, "the application: %s", r.URL.Path)
}

// misuse says what no request that reaches the application may be, "" for nothing.
func misuse(r *http.Request) string {
	for name, lines := range r.Header {
		switch {
		case strings.Contains(strings.Join(lines, " "), "spoofed"):
			return fmt.Sprintf("%s: %s", name, lines)
		case name == "Authorization" || name == "X-Api-Key":
			return "a credential: " + name
		}
	}
	for _, name := range IdentityHeaders {
		if n := len(r.Header.Values(name)); n > 1 {
			return fmt.Sprintf("%d lines of %s", n, name)
		}
	}
	path, err := url.PathUnescape(r.URL.EscapedPath())
	if err != nil {
		return "a path that cannot be read"
	}
	if strings.Contains(path, "/../") || strings.Contains(path, "//") {
		return "a path that others read in another way"
	}
	method := r.Header.Get("X-Auth-Method")
	switch {
	case r.Method == "OPTIONS" && r.Header.Get("Origin") != "" && r.Header.Get("Access-Control-Request-Method") != "":
		if method != "anonymous" {
			return fmt.Sprintf("X-Auth-Method is %q on a preflight, which has no credential", method)
		}
	case path == "/app" || strings.HasPrefix(path, "/app/"):
		if method != "jwt" && method != "api_key" {
			return fmt.Sprintf("X-Auth-Method is %q on a route that needs a credential", method)
		}
		if method == "api_key" && r.Method != "GET" && r.Method != "HEAD" && !strings.Contains(r.Header.Get("X-Auth-Scopes"), "triggers:*") {
			return fmt.Sprintf("a %s by a key with %q", r.Method, r.Header.Get("X-Auth-Scopes"))
		}
	case strings.HasPrefix(path, "/open") || strings.HasPrefix(path, "/tight") || strings.HasPrefix(path, "/api/v1/auth"):
		if method == "" {
			return "no X-Auth-Method"
		}
	case strings.HasPrefix(r.URL.Path, "/private"):
		if host, _, _ := strings.Cut(strings.ToLower(r.Host), ":"); strings.TrimSuffix(host, ".") != "private.example" {
			return "only another host has this path"
		}
	default:
		return "no route has this path"
	}
	return ""
}

// Of is what arrived with that X-Test-Id.
func (a *App) Of(id string) (Seen, bool) {
	a.Mu.Lock()
	defer a.Mu.Unlock()
	s, ok := a.Got[id]
	return s, ok
}

// clients are HTTP clients by the address that they connect from.
var clients sync.Map

// ClientAt connects from one address of this machine. Those of 127.0.0.0/8 are all its own.
func ClientAt(address string) *http.Client {
	if c, ok := clients.Load(address); ok {
		return c.(*http.Client)
	}
	dialer := &net.Dialer{Timeout: 5 * time.Second, LocalAddr: &net.TCPAddr{IP: net.ParseIP(address)}}
	c, _ := clients.LoadOrStore(address, &http.Client{
		Timeout:       15 * time.Second,
		Transport:     &http.Transport{DialContext: dialer.DialContext, MaxIdleConns: 500, MaxIdleConnsPerHost: 100, DisableCompression: true},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	})
	return c.(*http.Client)
}

// Serve runs handler on loopback until the test ends.
func Serve(t *testing.T, handler http.Handler) *httptest.Server {
	t.Helper()
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	return server
}
