package edge_test

import (
	"net/http"
	"net/netip"
	"slices"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/edge"
	"sluice/authapi/policy/route"
	"sluice/authapi/traffic/requestlog"
	"sluice/authapi/web"
)

const probeID = "LBQ2YV7K4MZXW3TD6HRJ5NCFPA"

var probeQuery = "?page=2&" + requestlog.ProbeQuery(probeID, 3)

// probed returns the records of a probe that runs during send.
func probed(e *apitest.API, send func()) []requestlog.ProbeRecord {
	e.Server.Edge.RequestLog().Probes.Begin(probeID)
	send()
	records, _ := e.Server.Edge.RequestLog().Probes.End(probeID)
	return records
}

func TestProbe_IsRecordedOnEveryWay(t *testing.T) {
	t.Parallel()
	e := apitest.StartGateway(t, func(http.ResponseWriter, *http.Request) {}, func(c *authapi.Config, _ *route.Route) { apitest.TrustLoopback(c) })
	for key, want := range map[string]requestlog.ProbeRecord{
		"":              {Admitted: true, Status: 200},
		"sk_live_wrong": {Status: 401, Code: "invalid_credential"},
	} {
		want.Request, want.Path, want.Route = 3, "/api/v1/events/7", "events"
		var headers []string
		if key != "" {
			headers = []string{"X-API-Key", key}
		}
		ways, checks := 0, 0
		records := probed(e, func() {
			ways = len(e.EveryWay("GET", want.Path+probeQuery, headers...))
			e.EveryWay("GET", want.Path+"?"+requestlog.ProbeQuery("A"+probeID, 3), headers...)
		})
		for _, got := range records {
			if got.ForwardAuth {
				checks++
			}
			got.RequestID, got.ForwardAuth, got.Client, got.TrustedProxy = "", false, "", ""
			if got != want {
				t.Errorf("a record is %+v, want %+v", got, want)
			}
		}
		if len(records) != ways || checks != ways-1 {
			t.Errorf("%d requests have left %d records, %d of them of checks", ways, len(records), checks)
		}
	}
}

// The upstream's error does not undo the admission, and the record does not wait for the end of the response.
func TestProbe_RecordsARunningStream(t *testing.T) {
	t.Parallel()
	e := apitest.StartGateway(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "text/event-stream")
		w.WriteHeader(http.StatusNotFound)
		w.Write([]byte("data: 1\n\n"))
		w.(http.Flusher).Flush()
		<-r.Context().Done()
	}, nil)
	records := probed(e, func() {
		res, err := (&http.Client{Timeout: apitest.ServerTimeout}).Get("http://" + e.Addr + "/api/v1/events" + probeQuery)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { res.Body.Close() })
	})
	if len(records) != 1 || !records[0].Admitted || records[0].Status != http.StatusNotFound {
		t.Errorf("got %+v, want one admitted request with the upstream's 404", records)
	}
}

func TestProbe_NamesTheClientAndItsProxy(t *testing.T) {
	t.Parallel()
	for want, trust := range map[[2]string]func(*authapi.Config){
		{"127.0.0.1", ""}:          func(*authapi.Config) {},
		{"192.0.2.1", "127.0.0.1"}: apitest.TrustLoopback,
	} {
		e := apitest.Start(t, trust)
		records := probed(e, func() { e.Send("GET", "/a"+probeQuery, "", nil, "X-Forwarded-For", "192.0.2.1") })
		if len(records) != 1 {
			t.Fatalf("got %+v, want one record", records)
		}
		if got := [2]string{records[0].Client, records[0].TrustedProxy}; got != want {
			t.Errorf("the client and the proxy are %q, want %q", got, want)
		}
	}
}

func TestProbe_NamesAnUntrustedProxy(t *testing.T) {
	t.Parallel()
	nobody := func(*authapi.Config) {}
	forwarded := func(c *authapi.Config) { apitest.TrustLoopback(c); c.Forwarded = true }
	proxyProtocol := func(c *authapi.Config) { apitest.TrustLoopback(c); c.ProxyProtocol = true }
	get := "GET /a" + probeQuery + " HTTP/1.1\r\nHost: a\r\n"
	check := "GET /api/v1/auth/verify HTTP/1.1\r\nHost: a\r\n"
	const fromClient = "PROXY TCP4 192.0.2.1 127.0.0.1 4711 8080\r\n"
	for name, tt := range map[string]struct {
		trust                func(*authapi.Config)
		request, proxy, path string
	}{
		"no proxy":                      {nobody, get, "", "/a"},
		"on the client's machine":       {nobody, get + "X-Forwarded-For: 127.0.0.1\r\n", "127.0.0.1", "/a"},
		"only X-Real-IP":                {nobody, get + "X-Real-IP: 192.0.2.1\r\n", "127.0.0.1", "/a"},
		"a check":                       {nobody, check + "X-Forwarded-Uri: /a" + probeQuery + "\r\n", "127.0.0.1", ""},
		"a check in another dialect":    {apitest.TrustLoopback, check + "X-Original-URI: /a" + probeQuery + "\r\n", "", ""},
		"trusted":                       {apitest.TrustLoopback, get + "X-Forwarded-For: 192.0.2.1\r\n", "", "/a"},
		"two trusted":                   {apitest.TrustLoopback, get + "X-Forwarded-For: 192.0.2.1, 127.0.0.2\r\n", "", "/a"},
		"the client twice":              {apitest.TrustLoopback, get + "X-Forwarded-For: 192.0.2.1, 192.0.2.1\r\n", "", "/a"},
		"a CDN":                         {apitest.TrustLoopback, get + "X-Forwarded-For: 192.0.2.1, 192.0.2.9\r\n", "192.0.2.9", "/a"},
		"a CDN in Forwarded":            {forwarded, get + "Forwarded: for=192.0.2.1\r\nForwarded: for=192.0.2.9\r\n", "192.0.2.9", "/a"},
		"the PROXY protocol and a list": {proxyProtocol, fromClient + get + "X-Forwarded-For: 192.0.2.1\r\n", "", "/a"},
		"the PROXY protocol and a CDN":  {proxyProtocol, fromClient + get + "X-Forwarded-For: 192.0.2.7\r\n", "192.0.2.1", "/a"},
	} {
		e := apitest.Start(t, tt.trust)
		records := probed(e, func() {
			if _, err := e.Raw(tt.request + "\r\n"); err != nil {
				t.Fatal(err)
			}
		})
		if len(records) != 1 || records[0].UntrustedProxy != tt.proxy || records[0].Path != tt.path {
			t.Errorf("%s: got %+v, want the proxy %q and the path %q", name, records, tt.proxy, tt.path)
		}
	}
	for header, want := range map[string]string{"X-Forwarded-For": "127.0.0.1", "X-Real-IP": "127.0.0.1", "X-Other": ""} {
		e := apitest.Start(t, apitest.HTTPS)
		records := probed(e, func() {
			r, _ := http.NewRequest(http.MethodGet, "https://localhost/a"+probeQuery, nil)
			r.Header.Set(header, "127.0.0.1")
			response, err := apitest.DialHTTP2(t, e.Addr, 0, nil).RoundTrip(r)
			if err != nil {
				t.Fatal(err)
			}
			response.Body.Close()
		})
		if len(records) != 1 || records[0].UntrustedProxy != want {
			t.Errorf("HTTP/2 with %s: got %+v, want the proxy %q", header, records, want)
		}
	}
	// Envoy names its own peer, and has appended that to the list.
	e := apitest.Start(t, nobody)
	for list, want := range map[string]string{"192.0.2.9": "", "192.0.2.1,192.0.2.9": "192.0.2.9"} {
		records := probed(e, func() {
			e.Server.Edge.CheckDescribed(&edge.Description{
				Method: "GET", Host: "a", Path: "/a" + probeQuery, Source: netip.MustParseAddr("192.0.2.9"),
				Headers: []web.HeaderPair{{Name: "x-forwarded-for", Value: list}},
			})
		})
		if len(records) != 1 || records[0].UntrustedProxy != want {
			t.Errorf("gRPC with %s: got %+v, want the proxy %q", list, records, want)
		}
	}
}

// A balancer removes the probe's marker with the path. The record then has the id that the client gets.
func TestProbe_RecordsChecksWithoutAPath(t *testing.T) {
	t.Parallel()
	e := apitest.StartGateway(t, func(http.ResponseWriter, *http.Request) {}, func(c *authapi.Config, _ *route.Route) { apitest.TrustLoopback(c) })
	key := e.PutKey(nil)
	var want, got []string
	records := probed(e, func() {
		for _, a := range []apitest.Answer{
			e.Do("GET", "/api/v1/auth/verify?described=1", "", "X-API-Key", key), e.Verify("X-API-Key", "sk_live_wrong"), e.Verify(),
		} {
			want = append(want, a.Header.Get("X-Request-Id"))
		}
		e.Want(e.Verify("X-API-Key", key), 200, "")
		e.Want(e.Described("GET", "/api/v1/events"), 200, "")
	})
	for _, r := range records {
		if r.Request != requestlog.UnmarkedRequest || r.Path != "" {
			t.Errorf("a record is %+v, want no number and no path", r)
		}
		got = append(got, r.RequestID)
	}
	if !slices.Equal(got, want) {
		t.Errorf("the records have the ids %q, want %q", got, want)
	}
}
