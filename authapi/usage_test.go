package authapi_test

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/authtest/issuertest"
	"sluice/authapi/meter"
	"sluice/authapi/usage"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// usageTest is a server with one user, and the server's meter.
type usageTest struct {
	*edge
	ada   person
	meter *meter.Meter
}

func newUsageTest(t *testing.T, change func(*authapi.Config)) *usageTest {
	u := new(usageTest)
	u.edge = newAccounts(t, func(cfg *authapi.Config) {
		if u.meter = cfg.Usage.Meter; change != nil {
			change(cfg)
		}
	})
	u.ada = u.register()
	return u
}

// used counts an admitted request of the past.
func (u *usageTest) used(owner, key, hour string) {
	at, err := time.Parse("2006-01-02T15", hour)
	if err != nil {
		u.t.Fatal(err)
	}
	u.meter.Count(meter.Who{Organization: u.ada.org, Owner: owner, Subject: key}, state.UsageAdmitted, at)
}

func (u *usageTest) get(query string, headers ...string) answer {
	u.t.Helper()
	return u.send("GET", organizationsPath+u.ada.org+"/usage"+query, u.ada.token, nil, headers...)
}

func (u *usageTest) report(query string) (r usage.Report) {
	u.t.Helper()
	a := u.get(query)
	if err := json.Unmarshal([]byte(a.body), &r); err != nil || a.status != 200 {
		u.t.Fatalf("%s: %d %s", query, a.status, a.body)
	}
	return r
}

// wantCSV compares the lines after the header.
func (u *usageTest) wantCSV(query string, want ...string) {
	u.t.Helper()
	a := u.get(query, "Accept", "text/csv")
	if got := strings.Split(strings.TrimSpace(a.body), "\n")[1:]; a.status != 200 || !slices.Equal(got, want) {
		u.t.Errorf("%s: %d\n%s\nwant %q", query, a.status, a.body, want)
	}
}

func TestUsage_EveryWayIn(t *testing.T) {
	t.Parallel()
	u := newUsageTest(t, func(cfg *authapi.Config) {
		cfg.Limit.APIKey = rule(7)
		cfg.Routes = []authapi.Route{
			{Name: "up", PathPrefix: "/up", Upstream: rawUpstream(t, "HTTP/1.1 429 No\r\nContent-Length: 0\r\nConnection: close\r\n\r\n")},
			{Name: "broken", PathPrefix: "/broken", Upstream: rawUpstream(t, "nonsense\r\n\r\n")},
		}
		for i := range cfg.Routes {
			cfg.Routes[i].Rules = []authapi.RouteRule{{Methods: []string{"GET"}, Scopes: []string{"events:read"}}}
		}
	})
	made := u.createKey(u.ada.token, u.ada.org, "events:read")
	id, key := made["id"].(string), made["key"].(string)
	for path, status := range map[string]int{
		"/api/v1/auth/verify": 200, "/api/v1/auth/me": 200, "/up": 429, // admitted: the 429 is the upstream's
		"/api/v1/auth/verify?scope=events:write": 403, "/broken": 502,
	} {
		if a := u.send("GET", path, key, nil); a.status != status {
			t.Fatalf("%s: %d %s", path, a.status, a.body)
		}
	}
	if q := u.report("?key=" + id).Quotas; len(q) != 1 || q[0].Limit != 7 || q[0].Remaining != 2 {
		t.Errorf("quotas after 5 of 7: %+v", q)
	}
	for _, status := range []int{200, 200, 429} {
		d := authapi.Description{Method: "GET", Host: "example.com", Path: "/up", Headers: []web.HeaderPair{{Name: "x-api-key", Value: key}}}
		if a := u.srv.CheckDescribed(&d); a.Status != status {
			t.Fatalf("described: %d, want %d", a.Status, status)
		}
	}
	u.want(u.send("DELETE", keysPath+id, u.ada.token, nil), 204, "")
	u.want(u.send("GET", "/api/v1/auth/verify", key, nil), 401, "invalid_credential")
	u.wantCSV("?by=key,user", id+",,5,1,3", ","+u.ada.id+",3,0,0")
	row := `[{"key":"` + id + `","admitted":5,"refused":1,"failed":3}]`
	if a := u.get("/top?by=key&limit=1"); !strings.Contains(a.body, `"complete":true,"busiest":`+row+`,"most_refused":`+row) {
		t.Errorf("top: %s", a.body)
	}
}

func TestUsage_OfOwnersAndVerifications(t *testing.T) {
	t.Parallel()
	u := newUsageTest(t, func(cfg *authapi.Config) { cfg.Limit.APIKey = rule(100) })
	backend, made := u.createKey(u.ada.token, u.ada.org, "*")["key"].(string), u.createKey(u.ada.token, u.ada.org, "organizations:read")
	key := made["key"].(string)
	change := func(body object) { u.want(u.send("PATCH", keysPath+made["id"].(string), u.ada.token, body), 200, "") }
	verify := func(checks ...object) {
		for _, check := range checks {
			check["credential"] = key
		}
		u.want(u.send("POST", "/api/v1/keys/verify-many", backend, object{"checks": checks}), 200, "")
	}
	change(object{"owner": "acme"})
	verify(object{"cost": 60}, object{"cost": 60}, object{"dry_run": true}, object{"scope": "events:read"})
	for _, call := range []string{"/usage", "/usage/top"} { // they would show other customers
		u.want(u.send("GET", organizationsPath+u.ada.org+call, key, nil), 403, "forbidden")
	}
	for _, body := range []object{{"owner": "elsewhere", "allowed_networks": []string{"192.0.2.0/24"}}, {"owner": "off", "enabled": false}} {
		change(body)
		verify(object{})
		u.send("GET", "/api/v1/auth/verify", key, nil)
	}
	u.wantCSV("?by=owner&key="+made["id"].(string), "acme,1,1,3", "elsewhere,0,0,2", "off,0,0,2")
}

func TestUsage_OfOtherIssuers(t *testing.T) {
	t.Parallel()
	i := issuertest.Start(t, issuertest.Okta)
	u := newUsageTest(t, func(cfg *authapi.Config) { trustIssuer(cfg, i) })
	u.want(u.verifyBearer(i.Token(object{"sub": "grace"})), 200, "")
	query := url.Values{"by": {"organization,user"}}
	r, _, err := u.srv.Usage().Report(t.Context(), usage.Request{Query: query.Get, Has: query.Has})
	if want := `[{"organization":"` + i.Name + `","user":"grace","admitted":1,"refused":0,"failed":0}]`; err != nil || !strings.Contains(encode(r), want) {
		t.Errorf("operators see %s, %v", encode(r), err)
	}
	u.wantCSV("?by=user")
}

func TestUsage_ExportEndsWithTheRight(t *testing.T) {
	t.Parallel()
	u := newUsageTest(t, nil)
	for _, change := range []object{{"name": "harmless"}, {"enabled": false}, {"owner": "a"}, {"allowed_networks": []string{"2001:db8::/32"}}} {
		key := u.keyWith(u.ada.token, u.ada.org, nil)
		h := newHot(t, u.srv.Handler(), "GET "+organizationsPath+u.ada.org+"/usage?format=csv HTTP/1.1\r\nHost: a\r\nX-API-Key: "+secretOf(key)+"\r\n\r\n")
		conn, _ := net.Pipe() // an export sets deadlines
		defer conn.Close()
		h.ctx.Init2(conn, nil, false)
		h.run()
		u.patchKey(u.ada.token, key, change)
		if err := h.ctx.Response.BodyWriteTo(io.Discard); (err == nil) != (change["name"] != nil) {
			t.Errorf("after %v: %v", change, err)
		}
	}
}

func TestUsage_GroupsAndFormats(t *testing.T) {
	t.Parallel()
	u := newUsageTest(t, nil)
	u.used("acme", "key_a", "2026-03-01T23")
	u.used("acme", "key_a", "2026-03-02T00")
	u.used("acme", "key_b", "2026-03-02T05")
	u.used("acme2", "key_a", "2026-03-02T05") // the key has a new owner
	u.used(`=1,"x"`, "key_c", "2026-03-03T01")
	const past = "?until=2026-03-04"
	u.wantCSV(past, "2026-03-01,key_a,1,0,0", "2026-03-02,key_a,2,0,0", "2026-03-02,key_b,1,0,0", "2026-03-03,key_c,1,0,0")
	u.wantCSV(past+"&by=owner", `"'=1,""x""",1,0,0`, "acme,3,0,0", "acme2,1,0,0")
	u.wantCSV(past+"&by=day&owner=acme", "2026-03-01,1,0,0", "2026-03-02,2,0,0")
	u.wantCSV("?by=hour&since=2026-03-02T00:30:00%2B01:00&until=2026-03-02T05:00:00Z", "2026-03-01T23:00:00Z,1,0,0", "2026-03-02T00:00:00Z,1,0,0")
	a := u.get("?by=owner,key&since=2026-03-03&format=ndjson")
	if want := `{"owner":null,"key":null,"admitted":4,"refused":0,"failed":0}` + "\n" + `{"owner":"=1,\"x\"","key":"key_c","admitted":1,"refused":0,"failed":0}` + "\n"; a.body != want || a.header.Get("X-Usage-Complete-Until") == "" {
		t.Errorf("NDJSON: %s%v", a.body, a.header)
	}
	for _, query := range []string{"by=week", "by=day,", "since=yesterday", "until=2026-03-01&since=2026-03-01", "owner=", "key=", "key=sk_live_x", "limit=0", "format=xml", "cursor=abc", "key_id=x"} {
		if field, _, _ := strings.Cut(query, "="); !u.fields(u.get("?" + query))[field] {
			t.Errorf("%s: the answer does not name the field", query)
		}
	}
}

// Pages hold the rows of the whole answer, whatever order the groups have in the state.
func TestUsage_Pages(t *testing.T) {
	t.Parallel()
	u := newUsageTest(t, nil)
	for i := range 300 {
		u.used(strings.Repeat("𝄞", 199)+itoa(i%7), "key_"+itoa(i*i%41), fmt.Sprintf("2026-03-0%dT0%d", 1+i%3, i%4))
	}
	for _, by := range []string{"day", "hour", "key", "owner", "day,key", "hour,owner"} {
		read := func(limit string) (rows []usage.Row) {
			query := map[string]string{"since": "2026-03-01", "by": by, "limit": limit}
			for {
				r, _, err := u.srv.Usage().Report(t.Context(), usage.Request{Query: func(name string) string { return query[name] }, Has: func(string) bool { return false }})
				if err != nil {
					t.Fatal(err)
				}
				if rows = append(rows, r.Data...); r.NextCursor == nil {
					return rows
				}
				query["cursor"] = *r.NextCursor
			}
		}
		u.srv.Usage().Flush(t.Context())
		whole, sum := read(""), uint64(0)
		for _, row := range whole {
			sum += row.Admitted
		}
		if sum != 300 || !slices.Equal(read("1"), whole) || !slices.Equal(read("4"), whole) {
			t.Errorf("by %s: the sum is %d of 300, or the pages differ from the whole", by, sum)
		}
	}
}

func TestUsage_OldDays(t *testing.T) {
	t.Parallel()
	for maxBytes, want := range map[int64][]string{0: {"2026-02-02,1,0,0", "2026-02-24,2,0,0", "2026-02-25,1,0,0"}, 70: {"2026-02-25,1,0,0"}} {
		u := newUsageTest(t, func(cfg *authapi.Config) { cfg.Usage.Retention, cfg.Usage.MaxBytes = 30*24*time.Hour, maxBytes })
		for _, hour := range []string{"2026-02-01T23", "2026-02-02T00", "2026-02-24T01", "2026-02-24T23", "2026-02-25T03"} {
			u.used("", "key_a", hour)
		}
		u.srv.Usage().Flush(t.Context())
		u.srv.Usage().Prune(t.Context())
		index := u.cluster.Index()
		if err := u.srv.Usage().Prune(t.Context()); err != nil || u.cluster.Index() != index {
			t.Errorf("with nothing due: %v, and %d entries", err, u.cluster.Index()-index)
		}
		const query = "?since=2026-01-01&until=2026-03-01&by="
		u.wantCSV(query+"day", want...)
		u.wantCSV(query+"hour", "2026-02-25T03:00:00Z,1,0,0")
		if since := u.report(query + "day").Since; since[:10] != want[0][:10] {
			t.Errorf("since is %s, want the first day that is kept", since)
		}
	}
}

func TestUsage_SaysWhatIsMissing(t *testing.T) {
	t.Parallel()
	silent := newUsageTest(t, func(cfg *authapi.Config) {
		cfg.Usage.AskOthers = func(context.Context, usage.Question) []*usage.Answer { return []*usage.Answer{nil} }
	})
	if silent.report("").CompleteUntil != nil || silent.get("/top").object(t)["complete"] != false {
		t.Error("complete although a member does not answer")
	}
	u := newUsageTest(t, nil)
	u.cluster.SetLevel(3)
	u.used("", "key_a", "2026-03-02T05")
	if r := u.report(""); len(r.Data) != 0 || *r.CompleteUntil != "2026-03-02T05:00:00Z" {
		t.Errorf("beside older members: %+v, complete until %s", r.Data, *r.CompleteUntil)
	}
	u.cluster.SetLevel(4)
	u.wantCSV("?until=2026-03-03", "2026-03-02,key_a,1,0,0")
}

// Two organizations have an owner of the same name. Only the stranger's requests were refused.
func TestUsage_ShowsNoOtherOrganization(t *testing.T) {
	t.Parallel()
	u := newUsageTest(t, func(cfg *authapi.Config) {
		cfg.Routes = []authapi.Route{{Name: "all", PathPrefix: "/all", Rules: []authapi.RouteRule{{Methods: []string{"GET"}, Anonymous: true}}}}
		cfg.Limit.Policies = []authapi.Policy{{Name: "everybody", Rule: rule(1000), By: []authapi.Dimension{authapi.ByRoute}}}
	})
	stranger := u.register()
	own, foreign := u.createKey(u.ada.token, u.ada.org, "*"), u.createKey(stranger.token, stranger.org, "*")["id"].(string)
	u.used("acme", own["id"].(string), "2026-03-04T05")
	for _, org := range []string{stranger.org, u.ada.org + "x", u.ada.org[:20]} {
		u.meter.Count(meter.Who{Organization: org, Owner: "acme", Subject: foreign}, state.UsageRefused, start)
	}
	cursor := u.send("GET", organizationsPath+stranger.org+"/usage?limit=1", stranger.token, nil).object(t)["next_cursor"].(string)
	u.fields(u.get("?cursor=" + cursor))
	u.fields(u.get("?organization_id=" + stranger.org))

	calls := []string{"/top?by=owner", "/top?by=organization,key,user"}
	for _, by := range []string{"day", "hour,owner", "organization,key,user"} {
		for _, filter := range []string{"", "&owner=acme", "&key=" + own["id"].(string)} {
			for _, format := range []string{"json", "csv", "ndjson"} {
				calls = append(calls, "?by="+by+filter+"&format="+format)
			}
		}
	}
	u.cluster.SetLevel(3) // so that the calls below do not wait to record each other
	for _, caller := range []string{u.ada.token, own["key"].(string)} {
		u.want(u.send("GET", organizationsPath+u.ada.org+"/usage?key="+foreign, caller, nil), 404, "not_found")
		for _, call := range calls {
			u.want(u.send("GET", organizationsPath+stranger.org+"/usage"+call, caller, nil), 404, "not_found")
			a := u.send("GET", organizationsPath+u.ada.org+"/usage"+call, caller, nil)
			rows := usageRefused.FindAllStringSubmatch(a.body, -1)
			if a.status != http.StatusOK || len(rows) == 0 || slices.ContainsFunc(rows, func(m []string) bool { return m[1]+m[2] != "0" }) ||
				slices.ContainsFunc([]string{stranger.org, stranger.id, foreign, "everybody"}, func(s string) bool { return strings.Contains(a.body, s) }) {
				t.Errorf("%s: %d %s", call, a.status, a.body)
			}
		}
	}
}

// usageRefused finds the refused requests of each row, in JSON or CSV.
var usageRefused = regexp.MustCompile(`"refused":(\d+)|,(\d+),\d+\n`)
