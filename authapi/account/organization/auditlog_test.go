package organization_test

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/raftfsm/state"
)

// beginExport takes a place for an audit log on its way to a client; end frees it.
func beginExport(srv *authapi.Server, organization string) (end func(), ok bool) {
	exports := srv.Exports
	return func() { exports.End(organization) }, exports.Begin(organization)
}

// exportsRunning returns how many audit logs are on their way to clients.
func exportsRunning(srv *authapi.Server) int64 { return srv.Exports.Count().Length }

// fill puts n events of an organization into the log.
func fill(e *apitest.API, org string, n int) {
	e.T.Helper()
	for i := 0; i < n; i += 100 {
		var events []state.AuditEvent
		for j := i; j < min(i+100, n); j++ {
			events = append(events, state.AuditEvent{ID: fmt.Sprintf("evt_z%06d", j), OrganizationID: org, Event: []string{"test.even", "test.odd"}[j%2],
				ActorType: "system", Result: "success", At: e.Clock.Now().UnixMilli(), Detail: []state.Pair{{Name: "text", Value: strings.Repeat("x", 200)}}})
		}
		if _, err := e.Cluster.Propose(e.T.Context(), [16]byte{byte(i >> 8), byte(i), 7}, state.AppendAudit{Events: events}); err != nil {
			e.T.Fatal(err)
		}
	}
}

func lines(t *testing.T, a apitest.Answer) (events []object) {
	t.Helper()
	if ct := a.Header.Get("Content-Type"); a.Status != 200 || ct != "application/x-ndjson" || a.Header.Get("Cache-Control") != "no-store" {
		t.Fatalf("%d %v %.200s", a.Status, a.Header, a.Body)
	}
	for line := range strings.Lines(a.Body) {
		var o object
		if err := json.Unmarshal([]byte(line), &o); err != nil || !strings.HasSuffix(line, "\n") {
			t.Fatalf("line %q: %v", line, err)
		}
		events = append(events, o)
	}
	return events
}

func TestAuditExport(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p, member := e.Register(), e.Register()
	e.Join(member, p.Org, state.RoleMember)
	const n = 1234
	fill(e, p.Org, n)
	path := "/api/v1/audit-logs?organization_id=" + p.Org
	a := e.Send("GET", path+"&format=ndjson", p.Token, nil)
	got := lines(t, a)
	apitest.WantHeaders(t, a)
	if len(got) != n+3 || got[0]["id"] != fmt.Sprintf("evt_z%06d", n-1) || got[n+2]["event"] != "user.registered" {
		t.Errorf("%d events, from %v to %v", len(got), got[0], got[len(got)-1])
	}
	// A line is what an element of a page is.
	page := e.Events(p.Token, "?limit=1&organization_id="+p.Org)
	if apitest.Encode(page[0]) != apitest.Encode(got[0]) {
		t.Errorf("a line %v, an element %v", got[0], page[0])
	}
	for _, accept := range []string{"application/x-ndjson", "text/html, application/x-ndjson;q=0.5, */*"} {
		if list := lines(t, e.Send("GET", path+"&event=test.odd&limit=1", p.Token, nil, "Accept", accept)); len(list) != n/2 {
			t.Errorf("%s: %d odd events, want %d", accept, len(list), n/2)
		}
	}
	first := e.Send("GET", path+"&limit=200", p.Token, nil).Object(t)
	rest := lines(t, e.Send("GET", path+"&format=ndjson&cursor="+first["next_cursor"].(string), p.Token, nil))
	if len(rest) != n+3-200 {
		t.Errorf("%d events after the first page", len(rest))
	}
	if list := lines(t, e.Send("GET", path+"&format=ndjson&event=nothing.happened", p.Token, nil)); len(list) != 0 {
		t.Errorf("%d events of nothing", len(list))
	}
	// Pages, where lines are not asked for, or turned down.
	for _, accept := range []string{"", "*/*", "application/json", "application/x-ndjson; q=0"} {
		if a := e.Send("GET", path, p.Token, nil, "Accept", accept); a.Header.Get("Content-Type") != "application/json" {
			t.Errorf("Accept %q: %v", accept, a.Header)
		}
	}
	if a := e.Send("GET", path+"&format=json", p.Token, nil, "Accept", "application/x-ndjson"); a.Header.Get("Content-Type") != "application/json" {
		t.Errorf("format=json: %v", a.Header)
	}
	if f := e.Fields(e.Send("GET", path+"&format=csv", p.Token, nil)); !f["format"] {
		t.Errorf("errors in %v", f)
	}
	if f := e.Fields(e.Send("GET", path+"&format=ndjson&result=good", p.Token, nil)); !f["result"] {
		t.Errorf("errors in %v", f)
	}
	e.Want(e.Send("GET", path+"&format=ndjson", member.Token, nil), 403, "forbidden")
	e.Want(e.Send("GET", path+"&format=ndjson", e.Register().Token, nil), 404, "not_found")
	head := e.Send("HEAD", path+"&format=ndjson", p.Token, nil)
	if head.Status != 200 || head.Header.Get("Content-Type") != "application/x-ndjson" {
		t.Errorf("HEAD: %d %v", head.Status, head.Header)
	}
	apitest.Eventually(t, "no export is left", func() bool { return exportsRunning(e.Server) == 0 })
}

// slowExport begins an export and reads its first line.
func slowExport(e *apitest.API, credential, org string) (*http.Response, *bufio.Reader) {
	e.T.Helper()
	req, err := http.NewRequest("GET", "http://"+e.Addr+"/api/v1/audit-logs?format=ndjson&organization_id="+org, nil)
	if err != nil {
		e.T.Fatal(err)
	}
	req.Header.Set("Authorization", "Bearer "+credential)
	resp, err := e.Client.Do(req)
	if err != nil {
		e.T.Fatal(err)
	}
	r := bufio.NewReader(resp.Body)
	if resp.StatusCode == 200 {
		if _, err := r.ReadString('\n'); err != nil {
			e.T.Fatal(err)
		}
	}
	return resp, r
}

// Whoever takes the log slowly costs a page and a place, both of which come back when he leaves; and a credential that is
// revoked meanwhile reads no further.
func TestAuditExport_SlowClients(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	fill(e, p.Org, 30_000) // some 12 MB: more than the sockets hold
	var open []*http.Response
	for range 2 {
		resp, _ := slowExport(e, p.Token, p.Org)
		open = append(open, resp)
	}
	resp, r := slowExport(e, p.Token, p.Org)
	body, err := io.ReadAll(r)
	if err := resp.Body.Close(); err != nil {
		t.Error(err)
	}
	if resp.StatusCode != 503 || err != nil || !strings.Contains(string(body), "overloaded") {
		t.Errorf("one more: %d %s %v", resp.StatusCode, body, err)
	}
	q := e.Register() // others have places of their own
	lines(t, e.Send("GET", "/api/v1/audit-logs?format=ndjson", q.Token, nil))
	for _, resp := range open {
		if err := resp.Body.Close(); err != nil {
			t.Error(err)
		}
	}
	apitest.Eventually(t, "all places are free", func() bool { return exportsRunning(e.Server) == 0 })

	key := e.CreateKey(p.Token, p.Org, "audit-logs:read")
	session := e.Login(p)["token"].(string)
	for _, c := range []struct {
		name, credential string
		end              func() apitest.Answer
	}{
		{"key", key["key"].(string), func() apitest.Answer { return e.Send("DELETE", "/api/v1/api-keys/"+key["id"].(string), p.Token, nil) }},
		{"session", session, func() apitest.Answer { return e.Send("POST", "/api/v1/auth/logout", session, nil) }},
	} {
		resp, r := slowExport(e, c.credential, p.Org)
		e.Want(c.end(), 204, "")
		n, err := io.Copy(io.Discard, r)
		if err == nil {
			t.Errorf("%s: the whole log after the credential's end, %d bytes", c.name, n)
		}
		if err := resp.Body.Close(); err != nil {
			t.Error(err)
		}
	}
	apitest.Eventually(t, "no export is left", func() bool { return exportsRunning(e.Server) == 0 })
	// One that only changes beside it goes on.
	resp, r = slowExport(e, p.Token, p.Org)
	e.CreateKey(p.Token, p.Org, "events:read")
	e.Clock.Advance(time.Second)
	count := 1
	for {
		if _, err := r.ReadString('\n'); err == io.EOF {
			break
		} else if err != nil {
			t.Fatal(err)
		}
		count++
	}
	if count < 30_000 {
		t.Errorf("%d lines", count)
	}
	if err := resp.Body.Close(); err != nil {
		t.Error(err)
	}
}

// Audit logs that some organizations read slowly keep nobody else from reading theirs.
func TestAuditExport_EachOrganizationHasAPlace(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	for i := range 16 {
		for j := range 2 {
			end, ok := beginExport(e.Server, fmt.Sprint("org_", i))
			if !ok {
				t.Fatalf("organization %d, export %d: no place", i, j)
			}
			defer end()
		}
	}
	p := e.Register()
	lines(t, e.Send("GET", "/api/v1/audit-logs?format=ndjson", p.Token, nil))
}

func TestAuditLog_AboutAnOwnerOrAUser(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	for _, owner := range []string{"acme", "globex"} {
		e.Want(e.Send("DELETE", apitest.PathOf(e.KeyWith(p.Token, p.Org, object{"owner": owner})), p.Token, nil), 204, "")
	}
	for about, want := range map[string]int{"acme": 2, "hooli": 0, p.ID: 7} {
		if got := apitest.EventNames(e.Events(p.Token, "?about="+about)); len(got) != want {
			t.Errorf("%s: got %v, want %d events", about, got, want)
		}
	}
}

func TestAuditLog_Filters(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	e.Clock.Advance(time.Minute)
	key := e.CreateKey(p.Token, p.Org, "api-keys:manage", "audit-logs:read")
	e.Clock.Advance(time.Minute)
	made := e.CreateKey(key["key"].(string), p.Org, "audit-logs:read")
	e.Clock.Advance(time.Minute)
	e.Want(e.Send("DELETE", "/api/v1/api-keys/"+made["id"].(string), key["key"].(string), nil), 204, "")
	for query, want := range map[string]string{
		"":                 "api_key.revoked api_key.created api_key.created session.created organization.created user.registered",
		"?event=api_key.*": "api_key.revoked api_key.created api_key.created",
		"?event=api_key.created&actor=" + key["id"].(string): "api_key.created",
		"?actor=" + p.ID:                                                   "api_key.created session.created organization.created user.registered",
		"?since=2026-03-04T05:08:07Z":                                      "api_key.revoked api_key.created",
		"?until=2026-03-04T05:08:07Z":                                      "api_key.created session.created organization.created user.registered",
		"?since=2026-03-04T05:07:07Z&until=2026-03-04T05:08:07Z":           "api_key.created",
		"?since=2026-03-04T06:07:07%2B01:00&until=2026-03-04T05:08:07.00Z": "api_key.created",
		"?event=nothing.happened":                                          "",
		"?actor=usr_none":                                                  "",
	} {
		if got := strings.Join(apitest.EventNames(e.Events(key["key"].(string), query)), " "); got != want {
			t.Errorf("%s: %q, want %q", query, got, want)
		}
	}
	for _, bad := range []string{"?since=yesterday", "?until=1", "?event=x", "?event=*", "?event=a.b.c", "?event=A.b", "?limit=x"} {
		e.Want(e.Send("GET", "/api/v1/audit-logs"+bad, p.Token, nil), 422, "invalid_input")
	}
	ev := e.Events(p.Token, "?event=api_key.revoked")[0]
	gotEvent := object{
		"actor.type": ev["actor"].(object)["type"], "actor.id": ev["actor"].(object)["id"], "subject.id": ev["subject"].(object)["id"], "ip": ev["ip"],
		"result": ev["result"], "at": ev["at"], "organization_id": ev["organization_id"],
	}
	wantEvent := object{
		"actor.type": "api_key", "actor.id": key["id"], "subject.id": made["id"], "ip": "127.0.0.1",
		"result": "success", "at": "2026-03-04T05:09:07Z", "organization_id": p.Org,
	}
	if diff := cmp.Diff(wantEvent, gotEvent); diff != "" {
		t.Errorf("event (-want +got):\n%s", diff)
	}
	if ev["request_id"] == nil {
		t.Error("event: got no request_id, want one")
	}
	// Pages.
	var got []string
	cursor := ""
	for range 5 {
		a := e.Send("GET", "/api/v1/audit-logs?limit=4"+cursor, p.Token, nil)
		for _, o := range a.Object(t)["data"].([]any) {
			got = append(got, o.(object)["event"].(string))
		}
		next, ok := a.Object(t)["next_cursor"].(string)
		if !ok {
			break
		}
		cursor = "&cursor=" + next
	}
	if len(got) != 6 {
		t.Errorf("pages gave %q", got)
	}
}
