package requestlog

import (
	"bytes"
	"encoding/json"
	"net/netip"
	"reflect"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"
	"unicode"
	"unicode/utf8"
)

var epoch = time.Date(2026, 3, 4, 5, 6, 7, 0, time.UTC)

// numbered returns the entry of the n-th request, which ends n milliseconds after epoch.
func numbered(n, status int) *Entry {
	at := epoch.Add(time.Duration(n) * time.Millisecond)
	return &Entry{Began: at, Ended: at, ID: []byte(strconv.Itoa(n)), Status: status, Path: bytes.Repeat([]byte("/a"), 60)}
}

func idsOf(records []Record) string {
	var ids []string
	for _, r := range records {
		ids = append(ids, r.RequestID)
	}
	return strings.Join(ids, " ")
}

func complete() *Entry {
	return &Entry{
		Began: epoch, Ended: epoch.Add(1050 * time.Microsecond), Client: netip.MustParseAddr("2001:db8::1"), Status: 429, Bytes: 7,
		ID: []byte("r1"), Method: []byte("GET"), Host: []byte("a.example:8080"), Path: []byte("/orders"),
		Route: "shop", Code: "rate_limit_exceeded", Upstream: "http://10.0.0.1", KeyID: "key_1", UserID: "usr_1", OrganizationID: "org_1", Owner: "Zoë",
		RefusedBy: []string{"a", "b"}, ShadowRefusedBy: []string{"c"},
		Costs: []Cost{{"a", 5, BasisFixed}, {"b", 0, BasisWaived}}, Setting: `a = "b"`,
	}
}

func TestTail_WritesEveryField(t *testing.T) {
	l := New(epoch)
	tail := l.Tail("node1")
	l.Add(complete())
	l.Add(&Entry{Began: epoch, Ended: epoch, Status: 200})
	got, _ := tail.AppendLines(nil, false)
	want := `{"time":"2026-03-04T05:06:07.000Z","node":"node1","status":200,"duration_ms":0.000}
{"time":"2026-03-04T05:06:07.001Z","request_id":"r1","node":"node1","client":"2001:db8::1","method":"GET","host":"a.example:8080",` +
		`"path":"/orders","route":"shop","status":429,"code":"rate_limit_exceeded","setting":"a = \"b\"",` +
		`"duration_ms":1.050,"bytes":7,"upstream":"http://10.0.0.1",` +
		`"key_id":"key_1","user_id":"usr_1","organization_id":"org_1","owner":"Zoë","refused_by":["a","b"],"shadow_refused_by":["c"],` +
		`"costs":[{"policy":"a","units":5,"basis":"fixed"},{"policy":"b","units":0,"basis":"waived"}]}
`
	if string(got) != want {
		t.Errorf("the lines are\n%s\nwant\n%s", got, want)
	}
}

// Whatever a caller sends, the access log has one printable line, and it says the same as Find.
func FuzzLine(f *testing.F) {
	for _, text := range []string{"/", "/\"}\n{\"client\":\"192.0.2.1\"", "/\x1b[2J\x7f\u009b", "/\xff\xfe\\", "/\u202e\u2028\U000e0001😀"} {
		f.Add(text, text)
	}
	l := New(epoch)
	tail, cursor := l.Tail(""), ""
	f.Fuzz(func(t *testing.T, sent, owner string) {
		e := complete()
		e.Method, e.Host, e.Path, e.Owner, e.UserID, e.Issuer = []byte(sent), []byte(sent), []byte(sent), owner, owner, owner
		l.Add(e)
		line, _ := tail.AppendLines(nil, false)
		line = bytes.TrimSuffix(line, []byte("\n"))
		if !utf8.Valid(line) || bytes.ContainsFunc(line, func(r rune) bool { return !unicode.IsPrint(r) }) {
			t.Fatalf("the line %q is not printable", line)
		}
		var got Record
		if err := json.Unmarshal(line, &got); err != nil {
			t.Fatalf("%s: %v", line, err)
		}
		page := l.Find(Filter{}, cursor, 1)
		want := page.Records[0]
		cursor, got.Nanos = page.Cursor, want.Nanos
		if !reflect.DeepEqual(got, want) {
			t.Errorf("the line has %+v, want %+v", got, want)
		}
	})
}

func TestAdd_HidesWhatMayBeASecret(t *testing.T) {
	const key = "sk_live_3kTz9Qw1LmN8pRs2VbX7cYd4FgH6jK0aZ1x2C3"
	for sent, want := range map[string]string{
		"/orders/17?key=secret":                                          "/orders/17",
		"/orders#token=secret":                                           "/orders",
		"/api/v1/api-keys/" + key + "/rotate":                            "/api/v1/api-keys/***/rotate",
		"/orders%3Fkey=" + key:                                           "/***",
		"/reset/MQ/c2x7ab-9f86d081884c7d659a2feaa0c55ad015/":             "/reset/MQ/***/",
		"/cart;jsessionid=9F86D081884C7D659A2FEAA0C55AD015":              "/***",
		"/confirm/q3-Vx_8kLm2-Nw9_Rt5-Yp7_Zc4-Bd6_Fh1-Js0_Ka":            "/confirm/***",
		"/t/eyJhbGciOiJFUzI1NiIsImtpZCI6ImEiLCJ0eXAiOiJKV1QifQ.e30.c2ln": "/t/***",
		"/reset/rc_mfrggzdfmztwq2lknnwg23tpob":                           "/reset/***",
		"/abcde-fg234-hijkl-567mn":                                       "/***",
		"/a/code%3Dabcdef-g234hi-jkl567-mnopqr%":                         "/a/***",
		"http://ada:password@a.example/orders":                           "",
		strings.Repeat("/a", 200):                                        strings.Repeat("/a", 128) + "...",
		"/a/" + strings.Repeat(".", 9000):                                "/a...",

		"/api/v1/api-keys/key_01jnf3v8y6c9q2m4x7k5t0w1zb": "/api/v1/api-keys/key_01jnf3v8y6c9q2m4x7k5t0w1zb",
		"/orders/123e4567-e89b-12d3-a456-426614174000/":   "/orders/123e4567-e89b-12d3-a456-426614174000/",
		"/wiki/List_of_Presidents_of_the_United_States":   "/wiki/List_of_Presidents_of_the_United_States",
		"/shop.Orders/ListOrdersOfCustomerByDate":         "/shop.Orders/ListOrdersOfCustomerByDate",
		"/blog/how-to-limit-requests-without-a-store":     "/blog/how-to-limit-requests-without-a-store",
	} {
		l := New(epoch)
		host := []string{"ada:password@a.example", key + ".example"}[len(sent)%2]
		l.Add(&Entry{Status: 200, Path: []byte(sent), Method: []byte(key), Host: []byte(host)})
		got := l.Find(Filter{}, "", 1).Records[0]
		if got.Path != want {
			t.Errorf("%.80s is recorded as %q, want %q", sent, got.Path, want)
		}
		if got.Method != "" || got.Host != "" {
			t.Fatalf("the record has the method %q and the host %q, want neither", got.Method, got.Host)
		}
	}
}

func TestFind_Filters(t *testing.T) {
	l := New(epoch)
	tail := l.Tail("")
	for n, change := range []func(*Entry){
		func(e *Entry) { e.KeyID, e.Owner, e.OrganizationID = "key_1", "acme", "org_1" },
		func(e *Entry) { e.KeyID, e.Status = "key_1", 429 },
		func(e *Entry) { e.UserID, e.Route = "usr_1", "shop" },
		func(e *Entry) { e.Route, e.Status = "shop", 502 },
		func(e *Entry) { e.Code = BrokenOff },
		func(e *Entry) { e.Code = ClientClosed },
	} {
		e := numbered(n, 200)
		change(e)
		l.Add(e)
	}
	for f, want := range map[Filter]string{
		{}: "5 4 3 2 1 0", {Request: "2"}: "2", {Key: "key_1"}: "1 0", {Owner: "acme"}: "0", {Organization: "org_1"}: "0",
		{Route: "shop"}: "3 2", {StatusFrom: 429, StatusTo: 429}: "1", {StatusFrom: 400}: "3 1", {StatusTo: 299}: "5 4 2 0",
		{User: "usr_1"}: "2", {Key: "key_1", Route: "shop"}: "", {StatusFrom: 400, OrBrokenOff: true}: "4 3 1",
	} {
		if got := idsOf(l.Find(f, "", 10).Records); got != want {
			t.Errorf("%+v finds %q, want %q", f, got, want)
		}
	}
	if lines, _ := tail.AppendLines(nil, true); strings.Count(string(lines), "\n") != 3 || !strings.Contains(string(lines), BrokenOff) {
		t.Errorf("the log of failed requests has %s, want the errors and the response that broke off", lines)
	}
}

func TestFind_FollowsWithACursor(t *testing.T) {
	l := New(epoch)
	cursor := New(epoch).Find(Filter{}, "", 1).Cursor // of an earlier process
	next := func(limit int, want string, missed bool) {
		t.Helper()
		page := l.Find(Filter{}, cursor, limit)
		if got := idsOf(page.Records); got != want || page.Missed != missed {
			t.Errorf("got %q and missed = %v, want %q and %v", got, page.Missed, want, missed)
		}
		cursor = page.Cursor
	}
	l.Add(numbered(1, 200))
	l.Add(numbered(2, 404))
	next(10, "2 1", false)
	next(10, "", false)
	l.Add(numbered(3, 200))
	l.Add(numbered(4, 200))
	next(1, "4", true)
	next(10, "", false)
	for n := 5; n <= 99; n++ {
		l.Add(numbered(n, 200+n%2*200))
	}
	next(3, "99 98 97", true)
}

func TestLog_ForgetsTheOldestAndSaysSo(t *testing.T) {
	const requests = 50_000
	l := New(epoch)
	tail, failures := l.Tail(""), Filter{StatusFrom: 400}
	l.Add(numbered(0, 500))
	for n := 1; n <= requests; n++ {
		l.Add(numbered(n, 200))
	}
	page := l.Find(Filter{StatusTo: 299}, "", requests)
	since := int(page.Since - epoch.UnixMilli())
	if kept := requests - since; kept < 15_000 || len(page.Records) >= requests {
		t.Errorf("the log has %d records, and promises the last %d; want 15,000 or more, but not all", len(page.Records), kept)
	}
	for i := range requests - since {
		if got, want := page.Records[i].RequestID, strconv.Itoa(requests-i); got != want {
			t.Fatalf("the log has all records after %d, it says, but %s is missing", since, want)
		}
	}
	if got := l.Find(failures, "", 10); idsOf(got.Records) != "0" || got.Since != epoch.UnixMilli() {
		t.Errorf("the failures are %+v, want the first request, and the start of the log", got)
	}
	lines, lost := tail.AppendLines(nil, false)
	if written := bytes.Count(lines, []byte("\n")); lost == 0 || written+int(lost) != requests+1 {
		t.Errorf("the tail has written %d lines and lost %d, want %d in all", written, lost, requests+1)
	}
}

func TestTail_ReadsEachRecordOnceWhileRequestsEnd(t *testing.T) {
	const writers, each = 4, 2000
	l := New(epoch)
	tail := l.Tail("")
	var group sync.WaitGroup
	for w := range writers {
		group.Go(func() {
			for n := range each {
				l.Add(numbered(w*each+n, 200+n%2*200))
			}
		})
	}
	done := make(chan struct{})
	go func() { group.Wait(); close(done) }()
	seen := map[string]int{}
	for last := false; !last; {
		select {
		case <-done:
			last = true
		case <-tail.Filling():
		}
		lines, _ := tail.AppendLines(nil, true)
		for line := range bytes.Lines(lines) {
			if seen[string(line)]++; seen[string(line)] > 1 || !bytes.Contains(line, []byte(`"status":400`)) {
				t.Fatalf("%s is repeated, or has not failed", line)
			}
		}
	}
	if len(seen) != writers*each/2 {
		t.Errorf("got %d lines, want %d", len(seen), writers*each/2)
	}
}

func TestLog_AllocatesNothing(t *testing.T) {
	l, filled := New(epoch), complete()
	filled.Path = []byte("/reset/9f86d081884c7d659a2feaa0c55ad015/done")
	tail := l.Tail("node1")
	var lines []byte
	allocations := testing.AllocsPerRun(200, func() {
		l.Add(filled)
		lines, _ = tail.AppendLines(lines[:0], false)
	})
	if allocations != 0 {
		t.Errorf("a record and its line take %v allocations, want 0", allocations)
	}
}
