package probecli

import (
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"testing"

	"sluice/authapi/traffic/requestlog"
	"sluice/node/adminapi"
)

func TestJudge(t *testing.T) {
	type (
		record  = requestlog.ProbeRecord
		records = []record
		gaps    = []adminapi.ProbeGaps
	)
	const sent = "/shop/caf%C3%A9"
	check := func(status int, path string) record {
		return record{ForwardAuth: true, Path: path, Admitted: status == 200, Status: status}
	}
	gateway := func(status int, path string) record { return record{Path: path, Admitted: true, Status: status} }
	admitted, refused := check(200, sent), check(401, sent)
	node2 := []string{"node2"}
	missing := gaps{{MissingNodes: node2}}
	longSecret := "/reset/" + strings.Repeat("a1", 20)
	for name, tt := range map[string]struct {
		path     string // "" for sent
		status   int
		location string
		prefix   bool
		records  records
		gaps     gaps
		want     string
	}{
		"admitted":                              {status: 200, records: records{admitted}},
		"admitted, and the application fails":   {status: 500, records: records{admitted}},
		"refused":                               {status: 401, records: records{refused}},
		"refused, with another error":           {status: 404, records: records{refused}},
		"refused, and sent to a login page":     {status: 302, location: "/login", records: records{refused}},
		"a fallback for the upstream's error":   {status: 200, records: records{gateway(404, sent)}},
		"a retry after 421 and 503":             {status: 200, records: records{check(421, ""), check(503, sent), admitted}},
		"no node can decide":                    {status: 503, records: records{check(503, ""), check(503, sent)}, want: "undecided"},
		"a blocked address":                     {status: 403, records: records{{ForwardAuth: true, Status: 403, Code: "address_blocked"}}},
		"other escapes":                         {status: 200, records: records{check(200, "/sh%6fp/caf%c3%a9")}},
		"a segment that records hide":           {path: longSecret, status: 200, records: records{check(200, "/reset/***")}},
		"a prefix removed before the gateway":   {status: 200, records: records{gateway(200, "/caf%C3%A9")}},
		"a route's path gets its slash":         {status: 301, location: "/shop/café/", prefix: true},
		"a given URL gets its slash":            {status: 301, location: "/shop/café/", want: "unchecked"},
		"a route's path redirects elsewhere":    {status: 301, location: "/login", prefix: true, want: "unchecked"},
		"unchecked success":                     {status: 200, want: "unchecked"},
		"unchecked 401":                         {status: 401, want: "unchecked"},
		"unchecked 404":                         {status: 404, want: "unchecked"},
		"unchecked 500":                         {status: 500, want: "unchecked"},
		"the proxy reaches no node":             {status: 503, want: "site_down"},
		"the proxy reaches no gateway":          {status: 502, want: "site_down"},
		"the proxy times out":                   {status: 504, want: "site_down"},
		"success after 401":                     {status: 200, records: records{refused}, want: "refusal_ignored"},
		"success after 429":                     {status: 204, records: records{check(429, sent)}, want: "refusal_ignored"},
		"success after 503":                     {status: 200, records: records{check(503, sent)}, want: "refusal_ignored undecided"},
		"a front controller":                    {status: 401, records: records{check(401, "/index.php")}, want: "other_path"},
		"a front controller and the gateway":    {status: 200, records: records{gateway(200, "/index.php"+sent)}},
		"a prefix removed before the check":     {status: 200, records: records{check(200, "/caf%C3%A9")}, want: "other_path"},
		"a check without a path":                {status: 200, records: records{check(200, "")}, want: "other_path"},
		"two checks":                            {status: 200, records: records{admitted, admitted}, want: "counted_twice"},
		"two refusals":                          {status: 401, records: records{refused, refused}, want: "counted_twice"},
		"a check and the gateway":               {status: 503, records: records{admitted, gateway(503, sent)}, want: "counted_twice"},
		"a second check after a rewrite":        {status: 200, records: records{admitted, check(200, "/index.php")}, want: "other_path counted_twice"},
		"an untrusted proxy":                    {status: 403, records: records{{ForwardAuth: true, Status: 403, UntrustedProxy: "::1"}}, want: "untrusted_proxy"},
		"a proxy that names no client":          {status: 401, records: records{{Status: 401, Client: "127.0.0.1"}}, want: "untrusted_proxy"},
		"a NAT":                                 {status: 401, records: records{{Status: 401, Client: "192.0.2.9"}}},
		"no response":                           {want: "no_response"},
		"no response after an admission":        {records: records{admitted}, want: "no_response"},
		"a missing node":                        {status: 200, records: records{admitted}, gaps: missing, want: "node_missing"},
		"a missing node may have checked":       {status: 200, gaps: missing, want: "node_missing"},
		"a missing node may have admitted":      {status: 200, records: records{check(503, sent)}, gaps: missing, want: "undecided node_missing"},
		"a missing node excuses no refusal":     {status: 200, records: records{refused}, gaps: missing, want: "refusal_ignored node_missing"},
		"a restart":                             {status: 200, gaps: gaps{{}, {IncompleteNodes: node2}}, want: "records_lost"},
		"a node that missed the announcement":   {status: 200, gaps: gaps{{MissingNodes: node2}, {IncompleteNodes: node2}}, want: "node_missing"},
		"a node that got the announcement late": {status: 200, gaps: gaps{{MissingNodes: node2}, {}}, want: "node_missing"},
	} {
		if tt.path == "" {
			tt.path = sent
		}
		u, err := url.Parse("https://a.example" + tt.path)
		if err != nil {
			t.Fatal(err)
		}
		r := request{URL: u.String(), Status: tt.status, Records: tt.records, location: tt.location, target: target{url: u, routePrefix: tt.prefix}}
		r.from = netip.MustParseAddr("192.0.2.1")
		if tt.status == 0 {
			r.Error = "connection refused"
		}
		var codes []string
		for _, f := range judge([]*request{&r}, tt.gaps...) {
			codes = append(codes, f.Code)
			if len(f.Cases) != 1 || f.Cure == "" {
				t.Errorf("%s: got %+v, want one case and a cure", name, f)
			}
		}
		if got := strings.Join(codes, " "); got != tt.want {
			t.Errorf("%s: got %q, want %q", name, got, tt.want)
		}
	}
}

func TestNotes_BlameOnlyAKeyThatWasRefused(t *testing.T) {
	for status, blamed := range map[int]bool{0: false, 503: false, 401: true, 403: true} {
		r := request{Key: givenKey}
		if status != 0 {
			r.Records = []requestlog.ProbeRecord{{Status: status}}
		}
		if got := notes([]*request{&r})[0]; strings.Contains(got, "Give a valid key") != blamed {
			t.Errorf("a node's status %d: got %q; the key should be blamed: %t", status, got, blamed)
		}
	}
}

func TestNotes_NameTheAddressThatTheNodesSaw(t *testing.T) {
	r := request{Records: []requestlog.ProbeRecord{{Client: "10.0.0.6"}, {Client: "10.0.0.5"}, {Client: "10.0.0.6"}, {}}}
	const want = "The nodes have taken 10.0.0.5 and 10.0.0.6 for the probe's address."
	if got := strings.Join(notes([]*request{&r}), "\n"); !strings.Contains(got, want) {
		t.Errorf("got %q, want %q in it", got, want)
	}
}

func TestPlan_TriesTheRoutesOfTheHost(t *testing.T) {
	routes := []adminapi.ProbeRoute{
		{Path: "/api"},
		{Path: "/users/{id}/caf%C3%A9", Template: true, Exact: true},
		{Host: "*.Example.com", Path: "/"},
		{Host: "other.test", Path: "/other", Exact: true},
	}
	const common = "/ /api /api/sluice-probe /users/1/caf%C3%A9"
	for arguments, want := range map[string]string{
		"https://a.example.com:8443":                    common + " /sluice-probe",
		"http://OTHER.test/?token=secret#top":           common + " /other",
		"http://[::1] http://[::1]/api":                 common,
		"http://other.test/a%2Fb?token=secret":          "/a%2Fb",
		"http://other.test/api http://other.test/api/7": "/api /api/7",
	} {
		urls, err := parseURLs(strings.Fields(arguments))
		if err != nil {
			t.Fatal(err)
		}
		trials, err := plan(urls, routes, true)
		if err != nil {
			t.Fatal(err)
		}
		var paths []string
		for _, trial := range trials {
			three := trial.requests()
			if keys := []keyChoice{three[0].Key, three[1].Key, three[2].Key}; !slices.Equal(keys, []keyChoice{noKey, wrongKey, givenKey}) {
				t.Errorf("%s: the keys are %v", three[0].URL, keys)
			}
			paths = append(paths, strings.TrimPrefix(three[0].URL, urls[0].Scheme+"://"+urls[0].Host))
		}
		if got := strings.Join(paths, " "); got != want {
			t.Errorf("%s: got %s, want %s", arguments, got, want)
		}
	}
}
