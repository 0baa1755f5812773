package clustertest_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"sluice/authapi/billing/usage"
	"sluice/node/nodetest"
)

// chatSettings has the prices of docs/sell/charges.md, and needs an upstream.
const chatSettings = `
routes = [{ name = "chat", path = "/chat", upstream = %q, rules = [{ methods = ["GET"] }] }]

[[limits.policies]]
name = "tokens"
by = ["owner"]
routes = ["chat"]
window = "month"
limit = 20_000_000
cost_fields = ["usage.completion_tokens"]
cost_per_million = [15_000_000]
cost_default = 4000
hold = 4000
`

// Ten streams of 1,500,000 units each begin in December, and end in January.
func TestPeriods_HaveTheWholeCostOfTheirRequests(t *testing.T) {
	t.Parallel()
	for name, nodes := range map[string]int{"one node": 1, "three nodes and a new leader": 3} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			december := time.Date(2040, time.December, 1, 0, 0, 0, 0, time.UTC)
			january := december.AddDate(0, 1, 0)
			var clock nodetest.Clock
			clock.Set(time.Until(january.Add(-2 * time.Minute)))
			withClock := nodetest.WithClock(func(int) func() time.Time { return clock.Now })
			c := nodetest.Start(t, nodes, withClock, nodetest.WithConfig(nodetest.Generous))
			leader := c.Leader()
			serving := []*nodetest.Member{c.Members[(leader+1)%nodes], c.Members[(leader+2)%nodes]}
			s, finish := sellStreams(t, serving, chatSettings)
			var streams []io.Reader
			for i := range 10 {
				streams = append(streams, s.beginStream(serving[i%2]))
			}

			clock.Set(time.Until(january.Add(10 * time.Second)))
			for _, m := range serving {
				s.awaitTime(m, january)
			}
			if nodes > 1 {
				c.Stop(leader)
			}
			finish()
			for _, stream := range streams {
				if _, err := io.Copy(io.Discard, stream); err != nil {
					t.Fatal(err)
				}
			}
			if nodes > 1 {
				nodetest.WaitOtherLeader(t, c, leader)
				c.Start(leader)
				c.WaitReady()
			}

			var page struct{ Data []lifeInvoice }
			nodetest.WaitFor(t, "December is closed", func() error {
				nodetest.Exchange(t, "GET", s.url("/usage/periods?organization_id=ORG"), "", nil, &page, 200)
				if len(page.Data) == 0 || !page.Data[0].Closed {
					return fmt.Errorf("got %+v", page.Data)
				}
				return nil
			})
			want := []lifeInvoice{{
				Owner: "acme", Policy: "tokens", From: utcText(december), Until: utcText(january), Limit: 20_000_000, Spent: 15_000_000, Closed: true,
			}}
			if !slices.Equal(page.Data, want) {
				t.Errorf("the invoices are %+v, want %+v", page.Data, want)
			}
			if got := [2]uint64{s.reported(december), s.reported(january)}; got != [2]uint64{15_000_000, 0} {
				t.Errorf("the reports of December and January have %v, want 15,000,000 and 0", got)
			}
			// Remaining leaves out the other nodes' allowances, of up to 1 % each.
			var left int
			_, figure, _ := strings.Cut(s.call("acme", "/chat", 200).Get("RateLimit"), `"tokens";r=`)
			if _, err := fmt.Sscanf(figure, "%d", &left); err != nil || left > 19_996_000 || left < 19_996_000-(nodes-1)*200_000 {
				t.Errorf("January's first request leaves %s, want the limit less one advance", figure)
			}
		})
	}
}

// On each of two nodes, two streams of 1,500,000 credits begin in December and one in January. All end in January.
func TestRefills_PayForTheStreamsThatTheyHaveAdmitted(t *testing.T) {
	t.Parallel()
	january := time.Date(2041, time.January, 1, 0, 0, 0, 0, time.UTC)
	var clock nodetest.Clock
	clock.Set(time.Until(january.Add(-2 * time.Minute)))
	withClock := nodetest.WithClock(func(int) func() time.Time { return clock.Now })
	members := nodetest.Start(t, 3, withClock, nodetest.WithConfig(nodetest.Generous)).Members
	serving := members[:2]
	s, finish := sellStreams(t, serving, strings.Replace(chatSettings, "window = \"month\"\nlimit = 20_000_000", `algorithm = "balance"`, 1))
	balances := nodetest.PublicURL(s.m) + "/api/v1/balances"
	var made struct{ ID string }
	nodetest.Exchange(t, "POST", balances, s.keys["backend"],
		map[string]any{"policy": "tokens", "owner": "acme", "refill": map[string]any{"amount": 20_000_000, "window": "month"}}, &made, 201)
	var streams []io.Reader
	for _, m := range serving {
		streams = append(streams, s.beginStream(m), s.beginStream(m))
	}
	awaitEntry := func(kind string, amount int64, count int) {
		nodetest.WaitFor(t, "the balance's history", func() error {
			type entry struct {
				Kind   string
				Amount int64
			}
			var page struct{ Data []entry }
			nodetest.Exchange(t, "GET", balances+"/"+made.ID+"/entries", s.keys["backend"], nil, &page, 200)
			others := slices.DeleteFunc(slices.Clone(page.Data), func(e entry) bool { return e == entry{kind, amount} })
			if len(page.Data)-len(others) != count {
				return fmt.Errorf("got %+v, want %d times %s with %d", page.Data, count, kind, amount)
			}
			return nil
		})
	}

	clock.Set(time.Until(january.Add(10 * time.Second)))
	for _, m := range members {
		s.awaitTime(m, january)
		nodetest.WaitFor(t, "the limiter decides again after the jump", func() error {
			if status, _, body := nodetest.Send(t, "GET", nodetest.PublicURL(m)+"/api/v1/auth/me", s.keys["backend"], nil); status != http.StatusOK {
				return fmt.Errorf("got %d %s", status, body)
			}
			return nil
		})
	}
	awaitEntry("refilled", 20_000_000, 2)
	for _, m := range serving {
		streams = append(streams, s.beginStream(m))
	}
	finish()
	if _, err := io.Copy(io.Discard, io.MultiReader(streams...)); err != nil {
		t.Fatal(err)
	}

	type figures struct{ Spent, Expired, Remaining, Held, Owed int64 }
	var got figures
	nodetest.Exchange(t, "GET", balances+"/"+made.ID, s.keys["backend"], nil, &got, 200)
	if want := (figures{Spent: 9_000_000, Expired: 14_000_000, Remaining: 17_000_000}); got != want {
		t.Fatalf("got %+v, want %+v", got, want)
	}
	awaitEntry("expired", 14_000_000, 1)
}

// sellStreams returns a seller with the customer acme. Its upstream states the cost of a stream only after finish.
func sellStreams(t *testing.T, members []*nodetest.Member, settings string) (s *seller, finish func()) {
	running, finish := context.WithCancel(t.Context())
	upstream := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/event-stream")
		io.WriteString(w, "data: {}\n\n")
		http.NewResponseController(w).Flush()
		<-running.Done()
		io.WriteString(w, `data: {"usage":{"completion_tokens":100000}}`+"\n\n")
	}))
	t.Cleanup(upstream.Close)
	anna := nodetest.SignUp(t, members[0], "anna")
	s = &seller{t: t, m: members[0], org: anna.Org, text: fmt.Sprintf(settings, upstream.URL)}
	s.apply()
	s.post("/organizations/ORG/seller", map[string]any{"seller": true})
	var made struct{ Key string }
	nodetest.Exchange(t, "POST", nodetest.PublicURL(s.m)+"/api/v1/api-keys", anna.Token,
		map[string]any{"name": "k", "organization_id": s.org, "owner": "acme"}, &made, 201)
	s.keys = map[string]string{"acme": made.Key}
	nodetest.Exchange(t, "POST", nodetest.PublicURL(s.m)+"/api/v1/api-keys", anna.Token,
		map[string]any{"name": "backend", "organization_id": s.org, "scopes": []string{"*"}}, &made, 201)
	s.keys["backend"] = made.Key
	for _, m := range members {
		nodetest.WaitFor(t, "the node has the route", func() error {
			if status, _, body := nodetest.Send(t, "GET", nodetest.PublicURL(m)+"/chat", "", nil); status != http.StatusUnauthorized {
				return fmt.Errorf("got %d %s", status, body)
			}
			return nil
		})
	}
	return s, finish
}

// beginStream returns the body of a response that is still running.
func (s *seller) beginStream(m *nodetest.Member) io.Reader {
	s.t.Helper()
	req, _ := http.NewRequestWithContext(nodetest.Context(s.t), "GET", nodetest.PublicURL(m)+"/chat", nil)
	req.Header.Set("X-API-Key", s.keys["acme"])
	req.Close = true
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { res.Body.Close() })
	if res.StatusCode != http.StatusOK {
		s.t.Fatalf("got %s, want 200", res.Status)
	}
	return res.Body
}

// awaitTime waits until a node has followed a jump of its clock, to a whole minute or beyond it.
func (s *seller) awaitTime(m *nodetest.Member, at time.Time) {
	nodetest.WaitFor(s.t, "the node has the new time", func() error {
		var top struct{ Since time.Time } // the previous minute
		nodetest.Exchange(s.t, "GET", nodetest.AdminURL(m)+"/usage/top", "", nil, &top, 200)
		if top.Since.Before(at.Add(-time.Minute)) {
			return fmt.Errorf("its previous minute is %v", top.Since)
		}
		return nil
	})
}

// reported returns the units in the usage report of a month.
func (s *seller) reported(month time.Time) (units uint64) {
	var report usage.Report
	span := "&since=" + utcText(month) + "&until=" + utcText(month.AddDate(0, 1, 0))
	nodetest.Exchange(s.t, "GET", s.url("/usage?organization_id=ORG&owner=acme&policy=tokens"+span), "", nil, &report, 200)
	for _, row := range report.Data {
		units += row.Units
	}
	return units
}
