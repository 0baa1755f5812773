package usage_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/apitest/authtest/issuertest"
	"sluice/authapi/billing/usage"
	"sluice/authapi/edge"
	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
	"sluice/authapi/traffic/meter"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

func TestUsage_EveryWayIn(t *testing.T) {
	t.Parallel()
	u := apitest.StartMetered(t, func(cfg *authapi.Config) {
		cfg.Limit.APIKey = apitest.Rule(7)
		cfg.Routes = []route.Route{
			{Name: "up", PathPrefix: "/up", Upstream: apitest.RawUpstream(t, "HTTP/1.1 429 No\r\nContent-Length: 0\r\nConnection: close\r\n\r\n")},
			{Name: "broken", PathPrefix: "/broken", Upstream: apitest.RawUpstream(t, "nonsense\r\n\r\n")},
		}
		for i := range cfg.Routes {
			cfg.Routes[i].Rules = []route.RouteRule{{Methods: []string{"GET"}, Scopes: []string{"events:read"}}}
		}
	})
	made := u.CreateKey(u.Ada.Token, u.Ada.Org, "events:read")
	id, key := made["id"].(string), made["key"].(string)
	for path, status := range map[string]int{
		apitest.CredentialCheck: 200, "/api/v1/auth/me": 200, "/up": 429, // admitted: the 429 is the upstream's
		"/api/v1/auth/verify?scope=events:write": 403, "/broken": 502,
	} {
		if a := u.Send("GET", path, key, nil); a.Status != status {
			t.Fatalf("%s: %d %s", path, a.Status, a.Body)
		}
	}
	if q := u.Report("?key=" + id).Quotas; len(q) != 1 || q[0].Limit != 7 || q[0].Remaining != 2 {
		t.Errorf("quotas after 5 of 7: %+v", q)
	}
	for _, status := range []int{200, 200, 429} {
		d := edge.Description{Method: "GET", Host: "example.com", Path: "/up", Headers: []web.HeaderPair{{Name: "x-api-key", Value: key}}}
		if a := u.Server.Edge.CheckDescribed(&d); a.Status != status {
			t.Fatalf("described: %d, want %d", a.Status, status)
		}
	}
	u.Want(u.Send("DELETE", apitest.KeysPath+id, u.Ada.Token, nil), 204, "")
	u.Want(u.Send("GET", apitest.CredentialCheck, key, nil), 401, "invalid_credential")
	u.WantCSV("?by=key,user", id+",,5,1,3,5,0,0", ","+u.Ada.ID+",3,0,0,0,0,0")
	row := `[{"key":"` + id + `","key_id":"` + id + `","admitted":5,"refused":1,"failed":3}]`
	if a := u.Get("/top?by=key&limit=1"); !strings.Contains(a.Body, `"complete":true,"busiest":`+row+`,"most_refused":`+row) {
		t.Errorf("top: %s", a.Body)
	}
}

func TestUsage_OfOwnersAndVerifications(t *testing.T) {
	t.Parallel()
	u := apitest.StartMetered(t, func(cfg *authapi.Config) { cfg.Limit.APIKey = apitest.Rule(100) })
	backend, made := u.CreateKey(u.Ada.Token, u.Ada.Org, "*")["key"].(string), u.CreateKey(u.Ada.Token, u.Ada.Org, "organizations:read")
	key := made["key"].(string)
	change := func(body object) {
		u.Want(u.Send("PATCH", apitest.KeysPath+made["id"].(string), u.Ada.Token, body), 200, "")
	}
	verify := func(checks ...object) {
		for _, check := range checks {
			check["credential"] = key
		}
		u.Want(u.Send("POST", "/api/v1/keys/verify-many", backend, object{"checks": checks}), 200, "")
	}
	change(object{"owner": "acme"})
	verify(object{"cost": 60}, object{"cost": 60}, object{"dry_run": true}, object{"scope": "events:read"})
	for _, call := range []string{"/usage", "/usage/top", "/usage/periods"} { // they would show other customers
		u.Want(u.Send("GET", apitest.OrganizationsPath+u.Ada.Org+call, key, nil), 403, "forbidden")
	}
	for _, body := range []object{{"owner": "elsewhere", "allowed_networks": []string{"192.0.2.0/24"}}, {"owner": "off", "enabled": false}} {
		change(body)
		verify(object{})
		u.Send("GET", apitest.CredentialCheck, key, nil)
	}
	u.WantCSV("?by=owner&key="+made["id"].(string), "acme,1,1,4,60,0,0", "elsewhere,0,0,2,0,0,0", "off,0,0,2,0,0,0")
}

func TestUsage_OfOtherIssuers(t *testing.T) {
	t.Parallel()
	i := issuertest.Start(t, issuertest.Okta)
	u := apitest.StartMetered(t, func(cfg *authapi.Config) { apitest.TrustIssuer(cfg, i) })
	u.Want(u.VerifyBearer(i.Token(object{"sub": "grace"})), 200, "")
	query := url.Values{"by": {"organization,user"}}
	r, _, err := u.Server.Usage.Report(t.Context(), usage.Request{Query: query.Get, Has: query.Has})
	if want := `[{"organization":"` + i.Name + `","organization_id":"` + i.Name + `","user":"grace","user_id":"grace","admitted":1,"refused":0,"failed":0,"units":1,"unstated":0,"unstated_units":0}]`; err != nil || !strings.Contains(apitest.Encode(r), want) {
		t.Errorf("operators see %s, %v", apitest.Encode(r), err)
	}
	u.WantCSV("?by=user")
}

func TestUsage_ExportEndsWithTheRight(t *testing.T) {
	t.Parallel()
	u := apitest.StartMetered(t, nil)
	for _, change := range []object{{"name": "harmless"}, {"enabled": false}, {"owner": "a"}, {"allowed_networks": []string{"2001:db8::/32"}}} {
		key := u.KeyWith(u.Ada.Token, u.Ada.Org, nil)
		h := apitest.NewHot(t, u.Server.Handler(), "GET "+apitest.OrganizationsPath+u.Ada.Org+"/usage?format=csv HTTP/1.1\r\nHost: a\r\nX-API-Key: "+apitest.SecretOf(key)+"\r\n\r\n")
		conn, _ := net.Pipe() // an export sets deadlines
		defer conn.Close()
		h.Ctx.Init2(conn, nil, false)
		h.Run()
		u.PatchKey(u.Ada.Token, key, change)
		if err := h.Ctx.Response.BodyWriteTo(io.Discard); (err == nil) != (change["name"] != nil) {
			t.Errorf("after %v: %v", change, err)
		}
	}
}

func TestUsage_ExportEndsWithASuspension(t *testing.T) {
	t.Parallel()
	u := apitest.StartMetered(t, nil)
	var exports []*apitest.Hot
	for _, credential := range []string{u.Ada.Token, apitest.SecretOf(u.KeyWith(u.Ada.Token, u.Ada.Org, nil))} {
		h := apitest.NewHot(t, u.Server.Handler(), "GET "+apitest.OrganizationsPath+u.Ada.Org+"/usage?format=csv HTTP/1.1\r\nHost: a\r\nAuthorization: Bearer "+credential+"\r\n\r\n")
		conn, _ := net.Pipe() // an export sets deadlines
		defer conn.Close()
		h.Ctx.Init2(conn, nil, false)
		h.Run()
		exports = append(exports, h)
	}
	if _, err := u.Server.Operator.DisableOrganization(t.Context(), apitest.Operator, u.Ada.Org, false, ""); err != nil {
		t.Fatal(err)
	}
	for i, h := range exports {
		if h.Ctx.Response.BodyWriteTo(io.Discard) == nil {
			t.Errorf("export %d has run to its end", i)
		}
	}
}

func TestUsage_GroupsAndFormats(t *testing.T) {
	t.Parallel()
	u := apitest.StartMetered(t, nil)
	u.Used("acme", "key_a", "2026-03-01T23")
	u.Used("acme", "key_a", "2026-03-02T00")
	u.Used("acme", "key_b", "2026-03-02T05")
	u.Used("acme2", "key_a", "2026-03-02T05") // the key has a new owner
	u.Used(`=1,"x"`, "key_c", "2026-03-03T01")
	const past = "?until=2026-03-04"
	u.WantCSV(past, "2026-03-01,key_a,1,0,0,1,0,0", "2026-03-02,key_a,2,0,0,2,0,0", "2026-03-02,key_b,1,0,0,1,0,0", "2026-03-03,key_c,1,0,0,1,0,0")
	u.WantCSV(past+"&by=owner", `"'=1,""x""",1,0,0,1,0,0`, "acme,3,0,0,3,0,0", "acme2,1,0,0,1,0,0")
	u.WantCSV(past+"&by=day&owner=acme", "2026-03-01,1,0,0,1,0,0", "2026-03-02,2,0,0,2,0,0")
	u.WantCSV("?by=hour&since=2026-03-02T00:30:00%2B01:00&until=2026-03-02T05:00:00Z", "2026-03-01T23:00:00Z,1,0,0,1,0,0", "2026-03-02T00:00:00Z,1,0,0,1,0,0")
	a := u.Get("?by=owner,key&since=2026-03-03&format=ndjson")
	if want := `{"owner":null,"key":null,"key_id":null,"admitted":4,"refused":0,"failed":0,"units":0,"unstated":0,"unstated_units":0}` + "\n" + `{"owner":"=1,\"x\"","key":"key_c","key_id":"key_c","admitted":1,"refused":0,"failed":0,"units":1,"unstated":0,"unstated_units":0}` + "\n"; a.Body != want || a.Header.Get("X-Usage-Complete-Until") == "" {
		t.Errorf("NDJSON: %s%v", a.Body, a.Header)
	}
	for _, query := range []string{"by=week", "by=day,", "since=yesterday", "until=2026-03-01&since=2026-03-01", "owner=", "key=", "key=sk_live_x", "limit=0", "format=xml", "cursor=abc", "key_id=x", "by=tag_id", "tag=", "route=", "policy=", "policy=misspelled"} {
		if field, _, _ := strings.Cut(query, "="); !u.Fields(u.Get("?" + query))[field] {
			t.Errorf("%s: the answer does not name the field", query)
		}
	}
}

// Pages hold the rows of the whole answer, whatever order the groups have in the state.
func TestUsage_Pages(t *testing.T) {
	t.Parallel()
	u := apitest.StartMetered(t, nil)
	for i := range 300 {
		u.Used(strings.Repeat("𝄞", 199)+strconv.Itoa(i%7), "key_"+strconv.Itoa(i*i%41), fmt.Sprintf("2026-03-0%dT0%d", 1+i%3, i%4))
	}
	for _, by := range []string{"day", "hour", "key", "owner", "day,key", "hour,owner"} {
		read := func(limit string) (rows []usage.Row) {
			query := map[string]string{"since": "2026-03-01", "by": by, "limit": limit}
			for {
				r, _, err := u.Server.Usage.Report(t.Context(), usage.Request{Query: func(name string) string { return query[name] }, Has: func(string) bool { return false }})
				if err != nil {
					t.Fatal(err)
				}
				if rows = append(rows, r.Data...); r.NextCursor == nil {
					return rows
				}
				query["cursor"] = *r.NextCursor
			}
		}
		u.Server.Usage.Flush(t.Context())
		whole, sum := read(""), uint64(0)
		for _, row := range whole {
			sum += row.Admitted
		}
		if sum != 300 || !slices.Equal(read("1"), whole) || !slices.Equal(read("4"), whole) {
			t.Errorf("by %s: the sum is %d of 300, or the pages differ from the whole", by, sum)
		}
	}
}

func TestUsage_LosesItsKeysBeforeItsDays(t *testing.T) {
	t.Parallel()
	u := apitest.StartMetered(t, func(cfg *authapi.Config) { cfg.Usage.MaxBytes = 2000 })
	for _, hour := range []string{"2026-02-02T00", "2026-02-24T01", "2026-02-25T03"} {
		for key := range 2000 {
			u.Used(fmt.Sprint("owner", key%2), fmt.Sprint("key_", key), hour)
		}
		u.Server.Usage.Flush(t.Context())
	}
	if err := u.Server.Usage.Prune(t.Context()); err != nil {
		t.Fatal(err)
	}
	const query = "?since=2026-02-01&until=2026-03-01&by="
	u.WantCSV(query+"day", "2026-02-02,2000,0,0,2000,0,0", "2026-02-24,2000,0,0,2000,0,0", "2026-02-25,2000,0,0,2000,0,0")
	u.WantCSV(query+"owner", "owner0,3000,0,0,3000,0,0", "owner1,3000,0,0,3000,0,0")
	if gaps := u.Report(query + "key").Gaps; len(gaps) == 0 {
		t.Error("the report by key names no gap")
	}
}

func TestUsage_OldDays(t *testing.T) {
	t.Parallel()
	for maxBytes, want := range map[int64][]string{0: {"2026-02-02,1,0,0,1,0,0", "2026-02-24,2,0,0,2,0,0", "2026-02-25,1,0,0,1,0,0"}, 120: {"2026-02-25,1,0,0,1,0,0"}} {
		u := apitest.StartMetered(t, func(cfg *authapi.Config) { cfg.Usage.Retention, cfg.Usage.MaxBytes = 30*24*time.Hour, maxBytes })
		for _, hour := range []string{"2026-02-01T23", "2026-02-02T00", "2026-02-24T01", "2026-02-24T23", "2026-02-25T03"} {
			u.Used("", "key_a", hour)
		}
		u.Server.Usage.Flush(t.Context())
		u.Server.Usage.Prune(t.Context())
		index := u.Cluster.Index()
		if err := u.Server.Usage.Prune(t.Context()); err != nil || u.Cluster.Index() != index {
			t.Errorf("with nothing due: %v, and %d entries", err, u.Cluster.Index()-index)
		}
		const query = "?since=2026-01-01&until=2026-03-01&by="
		u.WantCSV(query+"day", want...)
		u.WantCSV(query+"hour", "2026-02-25T03:00:00Z,1,0,0,1,0,0")
		if r := u.Report(query + "day"); r.Since[:10] != want[0][:10] || !slices.Equal(r.Gaps, []usage.Gap{{From: "2026-01-01T00:00:00Z", Until: r.Since, Reason: "dropped"}}) {
			t.Errorf("since is %s after the gaps %v, want the first day that is kept", r.Since, r.Gaps)
		}
		// A month in Los Angeles begins at 08:00 in UTC, and those hours are gone.
		day := want[0][:10]
		gap := usage.Gap{From: day + "T00:00:00Z", Until: day + "T08:00:00Z", Reason: "rounded"}
		if r := u.Report("?until=2026-03-01&since=" + gap.Until); day < "2026-02-25" && !slices.Equal(r.Gaps, []usage.Gap{gap}) {
			t.Errorf("the gaps are %v, want %v", r.Gaps, gap)
		}
	}
}

func TestUsage_SaysWhatIsMissing(t *testing.T) {
	t.Parallel()
	silent := apitest.StartMetered(t, func(cfg *authapi.Config) {
		cfg.Usage.AskOthers = func(context.Context, usage.Question) []*usage.Answer { return []*usage.Answer{nil} }
	})
	if silent.Report("").CompleteUntil != nil || silent.Get("/top").Object(t)["complete"] != false {
		t.Error("complete although a member does not answer")
	}
}

// Two organizations have an owner of the same name. Only the stranger's requests were refused.
func TestUsage_ShowsNoOtherOrganization(t *testing.T) {
	t.Parallel()
	u := apitest.StartMetered(t, func(cfg *authapi.Config) {
		cfg.Routes = []route.Route{{Name: "all", PathPrefix: "/all", Rules: []route.RouteRule{{Methods: []string{"GET"}, Anonymous: true}}}}
		cfg.Limit.Policies = []policy.Policy{{Name: "everybody", Rule: apitest.Rule(1000), By: []policy.Dimension{policy.ByRoute}}}
	})
	stranger := u.Register()
	own, foreign := u.CreateKey(u.Ada.Token, u.Ada.Org, "*"), u.CreateKey(stranger.Token, stranger.Org, "*")["id"].(string)
	u.Used("acme", own["id"].(string), "2026-03-04T05")
	for _, org := range []string{stranger.Org, u.Ada.Org + "x", u.Ada.Org[:20]} {
		u.Meter.Count(meter.Who{Organization: org, Owner: "acme", Subject: foreign}, state.UsageRefused, apitest.Epoch, meter.Use{})
	}
	cursor := u.Send("GET", apitest.OrganizationsPath+stranger.Org+"/usage?limit=1", stranger.Token, nil).Object(t)["next_cursor"].(string)
	u.Fields(u.Get("?cursor=" + cursor))
	u.Fields(u.Get("?organization_id=" + stranger.Org))

	calls := []string{"/top?by=owner", "/top?by=organization,key,user"}
	for _, by := range []string{"day", "hour,owner", "organization,key,user"} {
		for _, filter := range []string{"", "&owner=acme", "&key=" + own["id"].(string)} {
			for _, format := range []string{"json", "csv", "ndjson"} {
				calls = append(calls, "?by="+by+filter+"&format="+format)
			}
		}
	}
	for _, caller := range []string{u.Ada.Token, own["key"].(string)} {
		u.Want(u.Send("GET", apitest.OrganizationsPath+u.Ada.Org+"/usage?key="+foreign, caller, nil), 404, "not_found")
		for _, call := range calls {
			u.Want(u.Send("GET", apitest.OrganizationsPath+stranger.Org+"/usage"+call, caller, nil), 404, "not_found")
			a := u.Send("GET", apitest.OrganizationsPath+u.Ada.Org+"/usage"+call, caller, nil)
			rows := usageRefused.FindAllStringSubmatch(a.Body, -1)
			if a.Status != http.StatusOK || len(rows) == 0 || slices.ContainsFunc(rows, func(m []string) bool { return m[1]+m[2] != "0" }) ||
				slices.ContainsFunc([]string{stranger.Org, stranger.ID, foreign, "everybody"}, func(s string) bool { return strings.Contains(a.Body, s) }) {
				t.Errorf("%s: %d %s", call, a.Status, a.Body)
			}
		}
	}
}

// usageRefused finds the refused requests of each row, in JSON or CSV.
var usageRefused = regexp.MustCompile(`"refused":(\d+)|,(\d+)(?:,\d+){4}\n`)
