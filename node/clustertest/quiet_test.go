package clustertest_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"runtime/debug"
	"strings"
	"sync"
	"testing"
	"time"

	"sluice/limiter/base/longtest"
	"sluice/limiter/quota"
	"sluice/node/nodetest"
)

// dailySettings sells credits at one route, and a daily quota at another. It needs an upstream.
const dailySettings = `
routes = [
  { name = "chat", path = "/chat", upstream = %[1]q, rules = [{ methods = ["GET"] }] },
  { name = "data", path = "/data", upstream = %[1]q, rules = [{ methods = ["GET"] }] },
]
limits.policies = [
  { name = "credits", by = ["owner"], routes = ["chat"], algorithm = "balance" },
  { name = "daily", by = ["owner"], routes = ["data"], window = "day", time_zone = "Europe/Berlin", limit = 1000 },
]
`

// dailyShop is a seller whose backend sends each call to the next node.
type dailyShop struct {
	*seller
	members []*nodetest.Member
	clock   *nodetest.Clock
	calls   int
	balance string // acme's path
}

func (s *dailyShop) api(method, path string, body map[string]any, out any, status int) {
	s.t.Helper()
	s.calls++
	var content any
	if body != nil {
		content = body
	}
	nodetest.Exchange(s.t, method, nodetest.PublicURL(s.members[s.calls%len(s.members)])+"/api/v1"+path, s.keys["backend"], content, out, status)
}

// openDailyShop gives acme a daily refill of 1,000.
func openDailyShop(t *testing.T, members []*nodetest.Member, clock *nodetest.Clock) *dailyShop {
	s := &dailyShop{members: members, clock: clock}
	s.seller, _ = sellStreams(t, members, dailySettings)
	var made struct{ ID string }
	refill := map[string]any{"amount": 1000, "window": "day", "time_zone": "Europe/Berlin"}
	s.api("POST", "/balances", map[string]any{"policy": "credits", "owner": "acme", "refill": refill}, &made, 201)
	s.balance = "/balances/" + made.ID
	return s
}

// inBerlin returns a time in 2041, when 31 March has 23 hours.
func inBerlin(t *testing.T, text string) time.Time {
	zone, err := time.LoadLocation("Europe/Berlin")
	if err != nil {
		t.Fatal(err)
	}
	at, err := time.ParseInLocation("2006 Jan 2 15:04", "2041 "+text, zone)
	if err != nil {
		t.Fatal(err)
	}
	return at
}

// skipTo moves the clock. It sends no command for quotas, so the log's time stays old.
func (s *dailyShop) skipTo(text string) {
	at := inBerlin(s.t, text)
	s.clock.Set(time.Until(at))
	for _, m := range s.members {
		s.awaitTime(m, at.Add(-time.Minute))
		nodetest.WaitFor(s.t, "the limiter decides again after the jump", func() error {
			status, _, body := nodetest.Send(s.t, "GET", nodetest.PublicURL(m)+"/api/v1/auth/me", s.keys["backend"], nil)
			if status != http.StatusOK || time.UnixMilli(m.Node.Rosters().Horizon).Before(at) {
				return fmt.Errorf("got %d %s", status, body)
			}
			return nil
		})
	}
}

func (s *dailyShop) holdBody(route string, units int) map[string]any {
	return map[string]any{"credential": s.keys["acme"], "route": route, "method": "GET", "hold": units, "ttl_seconds": 86400}
}

// hold returns the path of a new hold for a day.
func (s *dailyShop) hold(route string, units int) string {
	s.t.Helper()
	var got struct {
		Code string
		ID   string `json:"hold_id"`
	}
	s.api("POST", "/keys/verify", s.holdBody(route, units), &got, 200)
	if got.ID == "" {
		s.t.Fatalf("a hold of %d got %s", units, got.Code)
	}
	return "/holds/" + got.ID
}

func (s *dailyShop) settle(hold string, cost int) {
	s.t.Helper()
	s.api("POST", hold+"/settle", map[string]any{"cost": cost}, nil, 200)
}

// wantCredits checks the debt, and what is left of each grant.
func (s *dailyShop) wantCredits(when, want string) {
	s.t.Helper()
	var b struct {
		Owed   int64
		Grants []struct{ Remaining int64 }
	}
	s.api("GET", s.balance, nil, &b, 200)
	if got := fmt.Sprintf("owed %d, grants %v", b.Owed, b.Grants); got != want {
		s.t.Errorf("%s: got %s, want %s", when, got, want)
	}
}

// settleAfterClosing settles a hold with 600, once a day with 7 is closed. That day must not change.
func (s *dailyShop) settleAfterClosing(hold, closedDay, nextDay string) {
	s.t.Helper()
	invoice := func(day string) lifeInvoice {
		var page struct{ Data []lifeInvoice }
		nodetest.Exchange(s.t, "GET", s.url("/usage/periods?organization_id=ORG"), "", nil, &page, 200)
		for _, row := range page.Data {
			if row.From == utcText(inBerlin(s.t, day+" 00:00")) {
				return row
			}
		}
		return lifeInvoice{}
	}
	longtest.WaitUntil(s.t, time.Minute, closedDay+" is closed", func() bool { return invoice(closedDay).Closed })
	before := invoice(closedDay).Spent
	s.settle(hold, 600)
	if after, next := invoice(closedDay).Spent, invoice(nextDay).Spent; after != before || next != 600 {
		s.t.Errorf("%s has gone from %d to %d, and %s has %d; want no change, and 600", closedDay, before, after, nextDay, next)
	}
}

func TestQuietCluster_BillsLikeABusyOne(t *testing.T) { playQuietWeek(t, 1) }

func TestQuietCluster_OfThreeNodes_Long(t *testing.T) {
	longtest.Skip(t)
	playQuietWeek(t, 3)
}

func playQuietWeek(t *testing.T, nodes int) {
	t.Parallel()
	var clock nodetest.Clock
	clock.Set(time.Until(inBerlin(t, "Mar 22 12:00")))
	withClock := nodetest.WithClock(func(int) func() time.Time { return clock.Now })
	s := openDailyShop(t, nodetest.Start(t, nodes, withClock, nodetest.WithConfig(nodetest.Generous)).Members, &clock)

	s.settle(s.hold("chat", 10), 2400)
	s.skipTo("Mar 25 12:00")
	s.wantCredits("two idle days have paid the debt", "owed 0, grants [{1000}]")
	s.api("POST", s.balance+"/grants", map[string]any{"amount": 5000, "reference": "pay_1"}, nil, 201)
	s.wantCredits("a purchase pays none of it", "owed 0, grants [{1000} {5000}]")

	s.skipTo("Mar 26 00:01")
	settled := s.hold("chat", 300)
	s.settle(settled, 300)
	s.wantCredits("the day's first hold", "owed 0, grants [{700} {5000}]")
	s.skipTo("Mar 26 12:00")
	longtest.WaitUntil(t, time.Minute, "the leader has forgotten the hold, so that it will not move the log's time", func() bool {
		id, _ := quota.ParseHoldID(strings.TrimPrefix(settled, "/holds/"))
		value, err := s.m.Node.State().Quota(quota.HoldKey(id))
		return err == nil && value == nil
	})

	s.skipTo("Mar 27 00:30")
	first := s.hold("data", 10) // with dates from the previous day
	s.settle(s.hold("data", 7), 7)
	s.skipTo("Mar 28 00:10")
	s.settleAfterClosing(first, "Mar 27", "Mar 28")

	renewed := s.hold("data", 10)
	s.skipTo("Mar 29 00:05")
	s.api("POST", renewed+"/renew", map[string]any{"ttl_seconds": 86400}, nil, 200)
	s.settle(s.hold("data", 7), 7)
	s.skipTo("Mar 30 00:02")
	s.settleAfterClosing(renewed, "Mar 29", "Mar 30")

	s.skipTo("Mar 30 23:45")
	s.settle(s.hold("data", 1), 0) // moves the log's time
	acrossShortDay := s.hold("data", 10)
	s.skipTo("Mar 31 12:00")
	s.settle(s.hold("data", 7), 7)
	s.skipTo("Apr 1 00:10")
	s.settleAfterClosing(acrossShortDay, "Mar 31", "Apr 1")
}

// pausingClock stops a node when it is about to store a response for an Idempotency-Key. From then on, all that reads the clock waits.
type pausingClock struct {
	armed           chan struct{} // closed by the test
	paused, resumed chan struct{}
	pause           sync.Once
}

func (c *pausingClock) now() time.Time {
	select {
	case <-c.paused:
		<-c.resumed
	case <-c.armed:
		if strings.Contains(string(debug.Stack()), ".storeResponse(") {
			c.pause.Do(func() { close(c.paused) })
			<-c.resumed
		}
	default:
	}
	return time.Now()
}

func TestHold_OfAPausedNodeGoesToTheRetry(t *testing.T) {
	t.Parallel()
	clocks := make([]*pausingClock, 3)
	for i := range clocks {
		clocks[i] = &pausingClock{armed: make(chan struct{}), paused: make(chan struct{}), resumed: make(chan struct{})}
	}
	c := nodetest.Start(t, 3, nodetest.WithClock(func(i int) func() time.Time { return clocks[i].now }), nodetest.WithConfig(nodetest.Generous))
	s := openDailyShop(t, c.Members, nil)
	s.api("PATCH", s.balance, map[string]any{"refill": nil}, nil, 200) // a midnight must not change the figures
	s.api("POST", s.balance+"/grants", map[string]any{"amount": 1000, "reference": "pay_1"}, nil, 201)
	type answer struct {
		ID       string `json:"hold_id"`
		replayed string
	}
	send := func(node int) (a answer) {
		body, _ := json.Marshal(s.holdBody("chat", 300))
		req, _ := http.NewRequestWithContext(nodetest.Context(t), "POST", nodetest.PublicURL(c.Members[node])+"/api/v1/keys/verify", strings.NewReader(string(body)))
		req.Header = http.Header{"X-Api-Key": {s.keys["backend"]}, "Content-Type": {"application/json"}, "Idempotency-Key": {"once"}}
		req.Close = true
		res, err := http.DefaultClient.Do(req)
		if err == nil {
			defer res.Body.Close()
			a.replayed = res.Header.Get("Idempotency-Replayed")
			err = json.NewDecoder(res.Body).Decode(&a)
		}
		if err != nil {
			t.Error(err)
		}
		return a
	}
	followers := c.Followers()
	clock := clocks[followers[0]]
	resume := sync.OnceFunc(func() { close(clock.resumed) })
	defer resume()
	close(clock.armed)
	first := make(chan answer, 1)
	go func() { first <- send(followers[0]) }()
	select {
	case <-clock.paused:
	case a := <-first:
		t.Fatalf("the node has responded with %+v, and has not paused", a)
	}

	began := time.Now()
	retry := send(followers[1])
	if took := time.Since(began); retry.ID == "" || retry.replayed != "true" || took > 5*time.Second+longtest.Stall {
		t.Errorf("the retry got %+v after %v, want a replayed hold within 5s", retry, took)
	}
	resume()
	if a := <-first; a.ID != retry.ID {
		t.Fatalf("the first call got the hold %q, and the retry %q", a.ID, retry.ID)
	}
	s.members = []*nodetest.Member{c.Members[followers[1]]}
	s.settle("/holds/"+retry.ID, 120)
	var got struct{ Spent, Held int64 }
	s.api("GET", s.balance, nil, &got, 200)
	if got.Spent != 120 || got.Held != 0 {
		t.Errorf("got %+v, want 120 spent and nothing held", got)
	}
}
