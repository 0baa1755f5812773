package gateway_test

import (
	"crypto/x509"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/policy/route"
)

// TestGateway_Redirects: no response leads clients to the address of an upstream.
func TestGateway_Redirects(t *testing.T) {
	t.Parallel()
	type row struct {
		header, from, to string // with UP for the upstream that responds and ELSE for the route's other one
	}
	same := func(header, value string) row { return row{header, value, value} }
	for _, tt := range []struct {
		name, base string
		strip      bool
		rows       []row
	}{
		{"plain", "", false, []row{
			{"Location", "http://UP/app/new", "/app/new"}, {"Location", "http://ELSE/app/new?a=b#c", "/app/new?a=b#c"}, {"Location", "HTTP://UP", "/"},
			{"Location", "http://UP?x", "/?x"}, {"Location", "//UP/app", "/app"}, {"Location", "https://UP/app", "/app"}, {"Location", "http://UP/a%20b%2f", "/a%20b%2f"},
			{"Content-Location", "http://UP/app/7", "/app/7"}, {"Refresh", "5; url=http://UP/app/new", "5; url=/app/new"}, {"Refresh", `0;URL='http://UP/app'`, `0;URL='/app'`},
			{"Refresh", `3, http://UP/app`, `3, /app`}, same("Refresh", "5"), same("Refresh", "5; url=https://example.com/"), same("Refresh", "5; url="), same("Refresh", "5;url"),
			same("Location", "/app/new"), same("Location", "new"), same("Location", "http://example.com/UP/"), same("Location", "http://UP.example.com/"),
			same("Location", "http://UP@example.com/"), same("Location", "ftp://UP/x"), same("Location", "?next=http://UP/x"), same("Link", "<http://UP/app>"),
			// What would lead to another host.
			same("Location", "http://UP//example.com/"), same("Location", `http://UP/\example.com/`), same("Content-Location", "http://UP/\t/example.com/"), same("Content-Location", `http://UP\example.com/`),
		}},
		{"a path of its own", "/v2", false, []row{
			{"Location", "http://UP/v2/app/new", "/app/new"}, {"Location", "http://ELSE/v2", "/"}, same("Location", "http://UP/v20/x"), same("Location", "http://UP/login"),
		}},
		{"the route's path taken off", "", true, []row{
			{"Location", "http://UP/new", "/app/new"}, {"Location", "http://UP", "/app"}, {"Location", "http://UP/?x", "/app/?x"}, {"Location", "http://UP//x", "/app//x"},
			{"Refresh", "1;url=http://UP/new", "1;url=/app/new"}, same("Location", "/new"), same("Location", "https://example.com/new"),
		}},
		{"both", "/v2", true, []row{{"Location", "http://UP/v2/new", "/app/new"}, {"Location", "http://ELSE/v2", "/app"}, same("Location", "http://UP/new")}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			var responses http.Header
			status := 302
			up := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				for name, lines := range responses {
					w.Header()[name] = lines
				}
				w.WriteHeader(status)
			}))
			t.Cleanup(up.Close)
			other := "localhost:9"
			e := newRoute(t, func(_ *authapi.Config, r *route.Route) { r.PathPrefix, r.StripPrefix = "/app", tt.strip }, up.URL+tt.base, "http://"+other+tt.base)
			place := strings.NewReplacer("UP", strings.TrimPrefix(up.URL, "http://"), "ELSE", other)
			for i, r := range tt.rows {
				status = []int{302, 201, 200, 404, 308}[i%5]
				responses = http.Header{r.header: {place.Replace(r.from)}}
				if a := e.Do("GET", "/app", ""); a.Status != status || a.Header.Get(r.header) != place.Replace(r.to) {
					t.Errorf("%d with %s: %s came through as %q, want %q", status, r.header, r.from, a.Header.Get(r.header), place.Replace(r.to))
				}
			}
		})
	}
}

// TestGateway_PreserveHost: the application sees the host that the client asked for, at every attempt, and https is still with the upstream's own.
func TestGateway_PreserveHost(t *testing.T) {
	t.Parallel()
	seen := make(chan string, 1)
	up := httptest.NewTLSServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { seen <- r.Host }))
	t.Cleanup(up.Close)
	pool := x509.NewCertPool()
	pool.AddCert(up.Certificate())
	for _, preserve := range []bool{true, false} {
		want := strings.TrimPrefix(up.URL, "https://")
		if preserve {
			want = "api.example.com:8443"
		}
		e := newRoute(t, func(_ *authapi.Config, r *route.Route) { r.PreserveHost, r.UpstreamCA = preserve, pool }, "http://"+deadAddress(t), up.URL)
		for range 3 {
			e.Want(e.Do("GET", "/x", "", "Host", "api.example.com:8443"), 200, "")
			if got := <-seen; got != want {
				t.Errorf("preserve_host %v: the application is asked for %q, want %q", preserve, got, want)
			}
		}
		if a, err := e.Raw("GET /x HTTP/1.0\r\n\r\n"); err != nil || a.Status != 200 {
			t.Errorf("without a host: %v, %v", a, err)
		} else if got := <-seen; got != strings.TrimPrefix(up.URL, "https://") {
			t.Errorf("without a host the application is asked for %q", got)
		}
	}
}

// TestGateway_ClientScheme: X-Forwarded-Proto is what the client used, through any number of trusted proxies.
func TestGateway_ClientScheme(t *testing.T) {
	t.Parallel()
	for _, forwarded := range []bool{false, true} {
		seen := make(chan []string, 1)
		e := apitest.StartGateway(t, func(_ http.ResponseWriter, r *http.Request) { seen <- r.Header.Values("X-Forwarded-Proto") },
			func(c *authapi.Config, _ *route.Route) { apitest.TrustLoopback(c); c.Forwarded = forwarded })
		rows := []struct {
			lines []string
			want  string
		}{
			{[]string{"https, http"}, "https"}, {[]string{"http, https"}, "http"}, {[]string{"HTTPS"}, "https"}, {[]string{"https", "http"}, "https"}, {[]string{" https ,http"}, "https"},
			{[]string{"wss"}, "https"}, {[]string{"WS, https"}, "http"}, {[]string{"", ", https"}, "https"}, {[]string{"ftp, https"}, "http"}, {[]string{"httpss"}, "http"},
			{[]string{"https://"}, "http"}, {nil, "http"},
		}
		if forwarded {
			rows = rows[:0]
			for _, r := range []struct{ line, want string }{
				{"for=192.0.2.1;proto=https, for=127.0.0.1;proto=http", "https"}, {"for=192.0.2.1;proto=HTTPS", "https"}, {`for=192.0.2.1;proto="wss"`, "https"},
				{"for=192.0.2.1;proto=ws", "http"}, {"for=192.0.2.1;proto=ftp", "http"}, {"for=192.0.2.1", "http"},
			} {
				rows = append(rows, struct {
					lines []string
					want  string
				}{[]string{r.line}, r.want})
			}
		}
		for _, r := range rows {
			var headers []string
			for _, line := range r.lines {
				headers = append(headers, map[bool]string{false: "X-Forwarded-Proto", true: "Forwarded"}[forwarded], line)
			}
			e.Want(e.Do("GET", "/api/v1/events", "", headers...), 200, "")
			if got := <-seen; len(got) != 1 || got[0] != r.want {
				t.Errorf("%q became %q, want %q", r.lines, got, r.want)
			}
		}
	}
}
