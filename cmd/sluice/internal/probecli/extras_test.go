package probecli

import (
	"bufio"
	"context"
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"sluice/authapi/traffic/requestlog"
	"sluice/node/adminapi"
)

// refusedTrial returns a trial whose GET without a key has this record, with its extra requests.
func refusedTrial(t *testing.T, address string, record requestlog.ProbeRecord) *trial {
	t.Helper()
	u, err := url.Parse(address)
	if err != nil {
		t.Fatal(err)
	}
	trials, err := plan([]*url.URL{u}, nil, true)
	if err != nil {
		t.Fatal(err)
	}
	tr := trials[0]
	tr.keyless.Status, tr.keyless.Records = record.Status, []requestlog.ProbeRecord{record}
	tr.planExtras()
	for _, r := range tr.extras() {
		r.Status = record.Status
	}
	return tr
}

var unauthorized = requestlog.ProbeRecord{Status: 401, Client: "192.0.2.1"}

// verdict returns the codes of the findings, and "note" for each note.
func verdict(tr *trial, trusted ...string) string {
	findings, doubts := judgeExtras([]*trial{tr}, trusted)
	text := ""
	for _, f := range findings {
		text += f.Code + " "
	}
	return strings.TrimSpace(text + strings.Repeat("note ", len(doubts)))
}

func respond(r *request, status int, text string) {
	r.Status, r.body = status, readBody(strings.NewReader(text))
}

func TestOtherHosts(t *testing.T) {
	admitted := func(forwardAuth bool) []requestlog.ProbeRecord {
		return []requestlog.ProbeRecord{{Admitted: true, ForwardAuth: forwardAuth, Route: "www"}}
	}
	for _, tt := range []struct {
		name, body string
		status     int
		records    []requestlog.ProbeRecord
		want       string
	}{
		{"the guarded page", "orders", 200, admitted(true), "open_to_other_host"},
		{"the guarded page without a check", "orders", 200, nil, "open_to_other_host"},
		{"another page", "home", 200, admitted(true), "cannot tell"},
		{"another page's redirect", "", 302, admitted(true), "cannot tell"},
		{"an empty page", "", 200, nil, "cannot tell"},
		{"another upstream of the gateway", "home", 200, admitted(false), ""},
		{"a refusal", "", 403, []requestlog.ProbeRecord{{Status: 403}}, ""},
		{"a dropped connection", "", 0, nil, ""},
		{"a limit at the same route", "", 429, []requestlog.ProbeRecord{{Status: 429, Route: "api"}}, ""},
		{"a limit at another route", "", 429, []requestlog.ProbeRecord{{Status: 429, Route: "www"}}, incomplete},
	} {
		tr := refusedTrial(t, "http://api.example/orders", requestlog.ProbeRecord{Status: 401, Route: "api"})
		tr.planOtherHosts()
		respond(tr.keyed, 200, "orders")
		respond(tr.otherHosts[0], tt.status, tt.body)
		tr.otherHosts[0].Records = tt.records
		findings, doubts := judgeOtherHosts([]*trial{tr})
		if got := fmt.Sprint(findings, doubts); len(findings)+len(doubts) != min(len(tt.want), 1) || !strings.Contains(got, tt.want) {
			t.Errorf("%s: got %s, want %q", tt.name, got, tt.want)
		}
	}
}

func TestOtherHosts_ForgeTheHostAtAnOpenOne(t *testing.T) {
	for body, want := range map[string]int{"orders": 1, "home": 0} {
		tr := refusedTrial(t, "http://api.example/orders", requestlog.ProbeRecord{Status: 401, Route: "api"})
		tr.planOtherHosts()
		respond(tr.keyed, 200, "orders")
		respond(tr.otherHosts[0], 403, "")
		if forged := tr.planForgedHost(); forged != nil {
			t.Fatalf("got %v, want no request while every other host is refused", forged)
		}
		respond(tr.otherHosts[0], 200, "home")
		forged := tr.planForgedHost()[0]
		if sent := new(sender).build(forged, ""); sent.Host != unknownHost || sent.Header.Get("X-Forwarded-Host") != "api.example" {
			t.Errorf("got the host %s and the headers %v, want the guarded host only in X-Forwarded-Host", sent.Host, sent.Header)
		}
		respond(forged, 200, body)
		if findings, _ := judgeOtherHosts([]*trial{tr}); len(findings) != want {
			t.Errorf("with the body %q: got %v, want %d findings", body, findings, want)
		}
	}
}

func TestOtherHosts_AreThoseWithARouteForThePath(t *testing.T) {
	trials, err := plan([]*url.URL{{Scheme: "http", Host: "api.example:8000", Path: "/orders"}}, []adminapi.ProbeRoute{
		{Name: "a", Host: "api.example", Path: "/"}, {Name: "b", Host: "www.example", Path: "/"}, {Name: "c", Host: "www.example", Path: "/orders"},
		{Name: "d", Host: "*.shops.example", Path: "/"}, {Name: "e", Host: "docs.example", Path: "/manual"}, {Name: "f", Path: "/"},
	}, false)
	if err != nil {
		t.Fatal(err)
	}
	if got, want := strings.Join(trials[0].hosts, " "), "sluice-probe.invalid www.example sluice-probe.shops.example"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// TestComparison crosses paths, pages for unknown paths, their lengths and their statuses, each with and without a hole.
func TestComparison(t *testing.T) {
	pages := []string{"", "<html>app", `<script nonce="NONCE">`, `<link href='PATH'>`, `{"path":"PATH","token":"NONCE"}`, "<p>NONCE</p> PATH is unknown"}
	for _, path := range []string{"/", "/api", "/api/orders/", "/caf%C3%A9/a%2Fb?page=2"} {
		for _, page := range pages {
			for _, padding := range []int{0, maxBody} {
				for _, tt := range []struct {
					hole   bool
					status int
					want   string
				}{
					{false, 200, ""}, {false, 404, ""}, {false, 302, ""}, {false, 429, "note"}, {false, 503, "note"}, {false, 0, "note"},
					{true, 200, "open_below_index_php"}, {true, 404, "open_below_index_php"}, {true, 429, "note"}, {true, 502, "note"},
				} {
					tr := refusedTrial(t, "https://a.example"+path, unauthorized)
					tr.belowIndex.send(func(r *request) {
						if !strings.HasPrefix(r.url.Path, "/index.php/") {
							t.Errorf("got a request for %s, want one below /index.php", r.URL)
						}
						nonce := make([]byte, 16)
						rand.Read(nonce)
						text := strings.NewReplacer("NONCE", base64.StdEncoding.EncodeToString(nonce), "PATH", r.url.RequestURI()).Replace(page)
						respond(r, tt.status, text+strings.Repeat("<br>", padding/4))
						if tt.hole && r.url.RequestURI() == "/index.php"+path {
							respond(r, 200, `{"orders":[7]}`)
						}
					})
					if got := verdict(tr); got != tt.want {
						t.Errorf("%s, the page %q with %d more bytes, %+v: got %q", path, page, padding, tt, got)
					}
				}
			}
		}
	}
}

func TestPreflight(t *testing.T) {
	for _, tt := range []struct {
		status                 int
		keyed, preflight, want string
	}{
		{200, "orders", "orders", "open_to_preflight"},
		{200, "orders", "", ""},
		{200, "", "", ""},
		{404, "not found", "not found", ""},
		{200, "orders at 12:00", "orders at 12:01", "note"},
		{200, "orders", "orders and more", "note"},
		{429, "wait", "wait", "note"},
	} {
		tr := refusedTrial(t, "https://a.example/orders", unauthorized)
		respond(tr.keyed, tt.status, tt.keyed)
		respond(tr.preflight, tt.status, tt.preflight)
		if got := verdict(tr); got != tt.want {
			t.Errorf("%+v: got %q", tt, got)
		}
	}
}

func TestInventedAddress(t *testing.T) {
	const proxy, outside = "10.0.0.1", "192.0.2.1"
	for name, tt := range map[string]struct{ from, usual, withHeader, want string }{
		"the proxy appends":               {outside, outside, outside, ""},
		"the proxy passes the header":     {outside, proxy, inventedAddress, "forged_address"},
		"the proxy prefers the header":    {outside, outside, inventedAddress, "forged_address"},
		"the probe is trusted":            {proxy, proxy, inventedAddress, "note"},
		"the probe's NAT is trusted":      {outside, "10.0.0.9", inventedAddress, "note"},
		"trusted only inside its own NAT": {"10.0.0.9", outside, inventedAddress, "forged_address"},
	} {
		tr := refusedTrial(t, "https://a.example/orders", requestlog.ProbeRecord{Status: 401, Client: tt.usual, TrustedProxy: proxy})
		tr.invented.from, tr.invented.Records = netip.MustParseAddr(tt.from), []requestlog.ProbeRecord{{Client: tt.withHeader}}
		if got := verdict(tr, "10.0.0.0/8"); got != tt.want {
			t.Errorf("%s: got %q, want %q", name, got, tt.want)
		}
	}
}

func TestPlanExtras_RepeatsOnlyRefusals(t *testing.T) {
	for record, want := range map[requestlog.ProbeRecord]int{
		{Status: 401}: 3, {Status: 403}: 3, {Status: 429}: 0, {Status: 503}: 0, {Status: 200, Admitted: true}: 0, {Status: 401, Admitted: true}: 0,
	} {
		if got := len(refusedTrial(t, "https://a.example/orders", record).extras()); got != want {
			t.Errorf("%+v: got %d extra requests, want %d", record, got, want)
		}
	}
}

func TestSend_BoundsTheRead(t *testing.T) {
	for _, sent := range []int{0, 10, 3 * maxBody} {
		t.Run(fmt.Sprint(sent), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				client, site := net.Pipe()
				go func() {
					defer site.Close()
					http.ReadRequest(bufio.NewReader(site))
					io.WriteString(site, "HTTP/1.1 200 OK\r\n\r\n"+strings.Repeat("a", sent))
					io.Copy(io.Discard, site) // the body never ends
				}()
				s := newSender("key", nil)
				s.transport.(*http.Transport).DialContext = func(context.Context, string, string) (net.Conn, error) { return client, nil }
				r, begun := refusedTrial(t, "http://a.example", unauthorized).keyed, time.Now()
				s.send(t.Context(), r, "")
				if took := time.Since(begun); took > bodyTimeout {
					t.Errorf("the request took %v, want %v at most", took, bodyTimeout)
				}
				if got, want := len(r.body.text), min(sent, maxBody); got != want {
					t.Errorf("read %d bytes, want %d", got, want)
				}
				if r.Error != "" {
					t.Errorf("got the error %q, want none for a stream", r.Error)
				}
			})
		})
	}
}
