package replica_test

import (
	"fmt"
	"math/rand/v2"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/credential"
	"sluice/limiter"
	"sluice/raftfsm/state"
)

// flushIncidents writes the incidents that are due, as the server's timer does.
func flushIncidents(t *testing.T, srv *authapi.Server) {
	srv.Incidents.Flush(t.Context(), false)
}

// auditedIncidents are the events of a kind in the whole log, newest first.
func auditedIncidents(e *apitest.API, event string) []state.AuditEvent {
	e.T.Helper()
	list, _, err := e.Cluster.Audit(state.AuditFilter{Event: event}, "", 100_000)
	if err != nil {
		e.T.Fatal(err)
	}
	return list
}

func detail(e state.AuditEvent, name string) string {
	for _, p := range e.Detail {
		if p.Name == name {
			return p.Value
		}
	}
	return ""
}

func attempts(events []state.AuditEvent) (n int) {
	for _, e := range events {
		k, _ := strconv.Atoi(detail(e, "attempts"))
		n += k
	}
	return n
}

func TestCredentialFailed_IsAudited(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	made := func() (object, string) {
		k := e.CreateKey(p.Token, p.Org, "events:read")
		return k, k["key"].(string)
	}
	_, good := made()
	revoked, revokedSecret := made()
	e.Want(e.Send("DELETE", "/api/v1/api-keys/"+revoked["id"].(string), p.Token, nil), 204, "")
	replaced, replacedSecret := made()
	e.Want(e.Send("POST", "/api/v1/api-keys/"+replaced["id"].(string)+"/rotate", p.Token, nil), 200, "")
	a := e.Send("POST", "/api/v1/api-keys", p.Token, object{"name": "k", "organization_id": p.Org, "scopes": []string{"events:read"}, "expires_at": "2026-03-04T05:07:00Z"})
	expired := a.Object(t)
	unknown, _, _ := credential.NewKey("live")
	ended := e.Register()
	second := e.Login(ended)["token"].(string)
	e.Want(e.Send("POST", "/api/v1/auth/logout", ended.Token, nil), 204, "")
	e.Clock.Advance(time.Minute)
	for i, c := range []struct {
		why, credential, org, subject string
	}{
		{"mistyped", good[:len(good)-1] + "_", "", ""},
		{"unknown", unknown, "", ""},
		{"revoked", revokedSecret, p.Org, revoked["id"].(string)},
		{"replaced", replacedSecret, p.Org, replaced["id"].(string)},
		{"expired", expired["key"].(string), p.Org, expired["id"].(string)},
		{"invalid", p.Token[:len(p.Token)-5], "", ""},
		{"session_ended", ended.Token, ended.Org, ended.Session},
	} {
		source := fmt.Sprintf("2001:db8:0:%x::5", i+1)
		e.Want(e.Send("GET", "/api/v1/auth/me", c.credential, nil, "X-Forwarded-For", source, "User-Agent", "probe", "X-Request-Id", "req-"+c.why), 401, "invalid_credential")
		var got state.AuditEvent
		apitest.Eventually(t, c.why+" is audited", func() bool {
			for _, ev := range auditedIncidents(e, "credential.failed") {
				if ev.RequestID == "req-"+c.why {
					got = ev
					return true
				}
			}
			return false
		})
		gotEvent := object{
			"OrganizationID": got.OrganizationID, "SubjectID": got.SubjectID, "IP": got.IP, "UserAgent": got.UserAgent,
			"Result": got.Result, "ActorType": got.ActorType, "reason": detail(got, "reason"), "attempts": detail(got, "attempts"),
		}
		wantEvent := object{
			"OrganizationID": c.org, "SubjectID": c.subject, "IP": source, "UserAgent": "probe",
			"Result": "failure", "ActorType": "anonymous", "reason": c.why, "attempts": "1",
		}
		if diff := cmp.Diff(wantEvent, gotEvent); diff != "" {
			t.Errorf("%s (-want +got):\n%s", c.why, diff)
		}
	}
	// The owner sees those of the organization, and nobody else's.
	if got := apitest.EventNames(e.Events(p.Token, "?event=credential.failed&result=failure")); len(got) != 3 {
		t.Errorf("the owner sees %q", got)
	}
	for i, c := range []struct{ header, value, why string }{{"X-API-Key", "nonsense", "malformed"}, {"Authorization", "Basic eDp5", "malformed"}} {
		e.Want(e.Do("GET", "/api/v1/auth/verify", "", c.header, c.value, "X-Forwarded-For", fmt.Sprintf("192.0.2.%d", 50+i)), 401, "invalid_credential")
	}
	raw := ended.Refresh[:60] + strings.Map(func(r rune) rune { return map[bool]rune{true: 'B', false: 'A'}[r == 'A'] }, ended.Refresh[60:61]) + ended.Refresh[61:]
	e.Want(e.Send("POST", "/api/v1/auth/refresh", "", object{"refresh_token": raw}, "X-Forwarded-For", "192.0.2.60"), 401, "invalid_refresh_token")
	e.Want(e.Send("POST", "/api/v1/auth/refresh", "", object{"refresh_token": ended.Refresh}, "X-Forwarded-For", "192.0.2.61"), 401, "session_ended")
	apitest.Eventually(t, "the others are audited", func() bool { return len(auditedIncidents(e, "credential.failed")) == 11 })
	var why []string
	for _, ev := range auditedIncidents(e, "credential.failed")[:4] {
		why = append(why, detail(ev, "reason"))
	}
	slices.Sort(why)
	if !slices.Equal(why, []string{"malformed", "malformed", "refresh_invalid", "session_ended"}) {
		t.Errorf("reasons %q", why)
	}
	e.Want(e.Send("POST", "/api/v1/auth/refresh", "", object{"refresh_token": ended.Refresh}, "X-Forwarded-For", "192.0.2.61"), 401, "session_ended")
	// The second of one source comes a minute later, as a number.
	flushIncidents(t, e.Server)
	if n := len(auditedIncidents(e, "credential.failed")); n != 11 {
		t.Errorf("%d events before the minute is over", n)
	}
	e.Clock.Advance(61 * time.Second)
	apitest.Eventually(t, "the repetition is audited", func() bool { return len(auditedIncidents(e, "credential.failed")) == 12 })
	if ev := auditedIncidents(e, "credential.failed")[0]; ev.IP != "192.0.2.61" || ev.OrganizationID != ended.Org {
		t.Errorf("the repetition: %+v", ev)
	}
	e.Want(e.Send("GET", "/api/v1/auth/me", second, nil), 200, "")
	// Nothing of a credential is in the log.
	all, _, _ := e.Cluster.Audit(state.AuditFilter{}, "", 1000)
	for _, secret := range []string{revokedSecret, ended.Refresh, raw, ended.Token} {
		if strings.Contains(fmt.Sprint(all), secret) {
			t.Error("the audit log has a credential in it")
		}
	}
}

func TestAccessDenied_IsAudited(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, func(cfg *authapi.Config) { apitest.AddRoutes(cfg) })
	p, member, stranger := e.Register(), e.Register(), e.Register()
	e.Join(member, p.Org, state.RoleMember)
	reading := e.CreateKey(p.Token, p.Org, "events:read")
	foreign := e.CreateKey(stranger.Token, stranger.Org, "*")
	foreignID := foreign["id"].(string)
	for i, c := range []struct {
		name, method, path, credential string
		status                         int
		org, actor, subject, reason    string
	}{
		{"a key's scope", "GET", "/api/v1/api-keys", reading["key"].(string), 403, p.Org, reading["id"].(string), "GET /api/v1/api-keys", "insufficient_scope"},
		{"a role", "GET", "/api/v1/api-keys?organization_id=" + p.Org, member.Token, 403, member.Org, member.ID, "GET /api/v1/api-keys", "forbidden"},
		{"a foreign organization", "GET", "/api/v1/audit-logs?organization_id=" + stranger.Org, p.Token, 404, p.Org, p.ID, stranger.Org, "foreign"},
		{"a foreign organization by a key", "GET", "/api/v1/api-keys?organization_id=" + p.Org, foreign["key"].(string), 404, stranger.Org, foreignID, p.Org, "foreign"},
		{"a foreign key", "DELETE", "/api/v1/api-keys/" + foreignID, p.Token, 404, p.Org, p.ID, foreignID, "foreign"},
		{"a foreign session", "DELETE", "/api/v1/auth/sessions/" + stranger.Session, p.Token, 404, p.Org, p.ID, stranger.Session, "foreign"},
		{"a forward-auth check", "GET", "/api/v1/auth/verify?scope=triggers:write", reading["key"].(string), 403, p.Org, reading["id"].(string), "ANY /api/v1/auth/verify", "insufficient_scope"},
	} {
		e.Want(e.Send(c.method, c.path, c.credential, nil, "X-Request-Id", fmt.Sprint("denied-", i)), c.status, "")
		var got state.AuditEvent
		apitest.Eventually(t, c.name+" is audited", func() bool {
			for _, ev := range auditedIncidents(e, "access.denied") {
				if ev.RequestID == fmt.Sprint("denied-", i) {
					got = ev
					return true
				}
			}
			return false
		})
		if got.OrganizationID != c.org || got.ActorID != c.actor || got.SubjectID != c.subject || got.Result != "denied" || detail(got, "reason") != c.reason {
			t.Errorf("%s: %+v", c.name, got)
		}
	}
	if got := e.Events(p.Token, "?result=denied&subject="+url.QueryEscape("GET /api/v1/api-keys")); len(got) != 1 || got[0]["subject"].(object)["type"] != "endpoint" {
		t.Errorf("by subject: %v", got)
	}
	// A gateway's route is named as it is configured, whatever the method calls itself.
	e.Want(e.Do(strings.Repeat("X", 9000), "/api/v1/auth/verify", "", "X-API-Key", reading["key"].(string), "X-Forwarded-Method", "POST",
		"X-Forwarded-Uri", "/api/v1/events", "X-Forwarded-Host", "a.example"), 403, "insufficient_scope")
	flushIncidents(t, e.Server)
	apitest.Eventually(t, "the route is named", func() bool { return auditedIncidents(e, "access.denied")[0].SubjectID == "route events" })
	// What does not exist is not another's, and nobody was not denied anything.
	before := len(auditedIncidents(e, "access.denied"))
	e.Want(e.Send("GET", "/api/v1/api-keys/key_none", p.Token, nil), 404, "")
	e.Want(e.Send("GET", "/api/v1/organizations/org_none", p.Token, nil), 404, "")
	e.Want(e.Send("DELETE", "/api/v1/auth/sessions/ses_none", p.Token, nil), 404, "")
	e.Want(e.Send("GET", "/api/v1/api-keys", "", nil), 401, "")
	flushIncidents(t, e.Server)
	if got := len(auditedIncidents(e, "access.denied")); got != before {
		t.Errorf("%d events more", got-before)
	}
}

// An attack from very many addresses makes few events, of which none is lost in number, and does not hide what concerns
// an organization.
func TestIncidents_AFloodIsBounded(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, func(cfg *authapi.Config) {
		cfg.Limit.Anonymous = limiter.Rule{Limit: 1e9, Window: 60, Algorithm: limiter.SlidingWindow}
	})
	p := e.Register()
	k := e.CreateKey(p.Token, p.Org, "events:read")
	e.Want(e.Send("DELETE", "/api/v1/api-keys/"+k["id"].(string), p.Token, nil), 204, "")
	flushIncidents(t, e.Server)
	before := e.Cluster.Index()
	const sources, each = 1500, 2
	send := func(i int) {
		e.Do("GET", "/api/v1/auth/verify", "", "X-API-Key", "sk_live_x", "X-Forwarded-For", fmt.Sprintf("10.0.%d.%d", i/250, i%250))
	}
	for range each {
		for i := range sources {
			send(i)
		}
	}
	e.Want(e.Do("GET", "/api/v1/auth/verify", "", "X-API-Key", k["key"].(string), "X-Forwarded-For", "192.0.2.1"), 401, "")
	apitest.Eventually(t, "the organization's event", func() bool { return len(e.Events(p.Token, "?event=credential.failed")) == 1 })
	flushIncidents(t, e.Server)
	if got := len(auditedIncidents(e, "credential.failed")); got > 16+1 {
		t.Errorf("%d events in the first minute", got)
	}
	if got := e.Cluster.Index() - before; got > 70 {
		t.Errorf("%d log entries in the first minute", got)
	}
	for range 2 {
		e.Clock.Advance(61 * time.Second)
		flushIncidents(t, e.Server)
	}
	list := auditedIncidents(e, "credential.failed")
	if got := attempts(list); got != sources*each+1 {
		t.Errorf("%d attempts counted, want %d", got, sources*each+1)
	}
	if got := len(list); got > 2*16+1+2 {
		t.Errorf("%d events in three minutes", got)
	}
	if !slices.ContainsFunc(list, func(ev state.AuditEvent) bool { return detail(ev, "reason") == "others" && ev.OrganizationID == "" }) {
		t.Error("no event sums up the others")
	}
	// And the next minute is like the first.
	for i := range 40 {
		send(i)
	}
	flushIncidents(t, e.Server)
	if got := len(auditedIncidents(e, "credential.failed")) - len(list); got != 16 {
		t.Errorf("%d events in another minute, want 16", got)
	}
}

func TestIncidents_SurviveAnOutage(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	e.Cluster.SetUnavailable(state.ErrUnavailable)
	fail := func() {
		t.Helper()
		e.Want(e.Do("GET", "/api/v1/auth/verify", "", "X-API-Key", "sk_live_x"), 401, "invalid_credential")
	}
	fail()
	flushIncidents(t, e.Server)
	for range 3 {
		fail()
		e.Clock.Advance(2 * time.Minute)
		flushIncidents(t, e.Server)
	}
	e.Cluster.SetUnavailable(nil)
	flushIncidents(t, e.Server)
	flushIncidents(t, e.Server)
	list := auditedIncidents(e, "credential.failed")
	if attempts(list) != 4 || len(list) != 2 {
		t.Errorf("%d attempts in %d events after the outage: %+v", attempts(list), len(list), list)
	}
	if ev := list[0]; detail(ev, "first_at") == "" || detail(ev, "last_at") == "" || detail(ev, "first_at") == detail(ev, "last_at") {
		t.Errorf("the event for several: %+v", ev)
	}
	// An entry whose outcome is unknown does not make an event twice.
	tries := 0
	e.Cluster.SetOnPropose(func(cmd state.Command) (bool, error) {
		if _, ok := cmd.(state.AppendAudit); ok && tries == 0 {
			tries++
			return true, state.ErrUnavailable // what a leader may say that did it all the same
		}
		return false, nil
	})
	e.Want(e.Do("GET", "/api/v1/auth/verify", "", "X-API-Key", "sk_live_x", "X-Forwarded-For", "192.0.2.8"), 401, "")
	flushIncidents(t, e.Server)
	flushIncidents(t, e.Server)
	ids := map[string]bool{}
	for _, ev := range auditedIncidents(e, "credential.failed") {
		ids[ev.ID] = true
	}
	if len(ids) != 3 {
		t.Errorf("%d events, want 3", len(ids))
	}
}

// A guessed key fails by its checksum: the node does not ask the leader about it.
func TestKeyGuessing_IsRefusedWithoutCatchingUp(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	good := e.CreateKey(p.Token, p.Org, "events:read")["key"].(string)
	before := e.Cluster.CatchUps()
	const digits = "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz"
	random := rand.New(rand.NewPCG(1, 2))
	for i := range 2000 {
		guess := []byte(good)
		switch i % 3 {
		case 0: // anything
			for j := len("sk_live_"); j < len(guess); j++ {
				guess[j] = digits[random.IntN(62)]
			}
		case 1: // one character off a good one
			j := len("sk_live_") + random.IntN(len(guess)-len("sk_live_"))
			guess[j] = digits[(strings.IndexByte(digits, guess[j])+1+random.IntN(61))%62]
		case 2: // two exchanged, or the other environment
			if i, j := 8+random.IntN(38), 8+random.IntN(38); guess[i] != guess[j] {
				guess[i], guess[j] = guess[j], guess[i]
			} else {
				copy(guess, "sk_test_")
			}
		}
		a := e.Do("GET", "/api/v1/auth/verify", "", "X-API-Key", string(guess))
		if a.Status != 401 || a.Problem(t).Code != "invalid_credential" {
			t.Fatalf("%s: %d %s", guess, a.Status, a.Body)
		}
	}
	if got := e.Cluster.CatchUps(); got != before {
		t.Errorf("%d catch-ups", got-before)
	}
	flushIncidents(t, e.Server)
	if list := auditedIncidents(e, "credential.failed"); len(list) == 0 || detail(list[0], "reason") != "mistyped" {
		t.Errorf("events %+v", list)
	}
}

// What a customer does with its own credentials keeps nothing out of another's log, whatever kind of incident it is; and
// what finds no place is summed up in the log that it belongs to.
func TestIncidents_NoCustomerHidesAnothers(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	from := func(customer, i int) string { return fmt.Sprintf("2001:db8:%x:%x::1", customer, i) }
	type customer struct {
		apitest.Person
		revoked, weak string
	}
	newCustomer := func() customer {
		p := e.Register()
		k := e.CreateKey(p.Token, p.Org, "events:read")
		e.Want(e.Send("DELETE", "/api/v1/api-keys/"+k["id"].(string), p.Token, nil), 204, "")
		return customer{p, k["key"].(string), e.CreateKey(p.Token, p.Org, "events:read")["key"].(string)}
	}
	incidents := []struct {
		event string
		do    func(c customer, source string)
	}{
		{"credential.failed", func(c customer, source string) {
			e.Want(e.Do("GET", "/api/v1/auth/verify", "", "X-API-Key", c.revoked, "X-Forwarded-For", source), 401, "")
		}},
		{"access.denied", func(c customer, source string) {
			e.Want(e.Do("GET", "/api/v1/api-keys", "", "X-API-Key", c.weak, "X-Forwarded-For", source), 403, "")
		}},
		{"session.failed", func(c customer, source string) {
			e.Want(e.Send("POST", "/api/v1/auth/login", "", object{"username": c.Name, "password": "not the password"}, "X-Forwarded-For", source), 401, "")
		}},
	}
	loud, quiet := []customer{newCustomer(), newCustomer()}, newCustomer()
	const sources = 60
	for _, in := range incidents {
		n := sources
		if in.event == "session.failed" {
			n = 30 // each takes a hash
		}
		for c := range loud {
			for i := range n {
				in.do(loud[c], from(c, i))
			}
		}
		flushIncidents(t, e.Server)
		in.do(quiet, from(9, 1))
		flushIncidents(t, e.Server)
		if got := e.Events(quiet.Token, "?event="+in.event); len(got) != 1 {
			t.Errorf("%s: the quiet customer's log has %d events, want 1", in.event, len(got))
		}
	}
	for range 2 {
		e.Clock.Advance(61 * time.Second)
		flushIncidents(t, e.Server)
	}
	for c := range loud {
		var own []state.AuditEvent
		for _, ev := range auditedIncidents(e, "credential.failed") {
			if ev.OrganizationID == loud[c].Org {
				own = append(own, ev)
			}
		}
		if got := attempts(own); got != sources || len(own) >= sources {
			t.Errorf("the log of loud customer %d counts %d attempts in %d events, want %d in fewer", c, got, len(own), sources)
		}
	}
}
