package gateway_test

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"sluice/authapi/apitest"
	"sluice/authapi/edge"
	"sluice/authapi/policy"
	"sluice/authapi/traffic/requestlog"
	"sluice/authapi/web"
	"sluice/limiter"
)

// These amounts all differ, so a wrong one shows where it came from.
const (
	routeCost   = 5
	eventCost   = 7
	openingCost = 10 // that a stream's first event states
	statedCost  = 30
	advance     = 200
	defaultCost = 400
	highCost    = 700

	countedCost = openingCost + eventCost // of a stream with one event of output
)

// bill is what a request has spent. The priced policies read a cost from the response.
type bill struct{ rate, quota, balance, pricedRate, pricedQuota, pricedBalance, slots int64 }

// served returns the bill of a request that an upstream has handled.
func served(cost int64) bill { return bill{routeCost, routeCost, routeCost, cost, cost, cost, 0} }

// stated returns the bill of a request whose cost a service has stated.
func stated(cost int64) bill { return bill{routeCost, routeCost, cost, cost, cost, cost, 0} }

var onlyRates = bill{rate: routeCost, pricedRate: routeCost}

// ending is a row of endings.
type ending struct {
	name    string // as in the manual, if its table has the ending
	run     func(*billingFixture)
	outcome string // in the usage row
	want    bill
}

const (
	opening = "data: {\"type\":\"message_start\",\"n\":10}\n\n"
	output  = "data: {\"text\":\"a\"}\n\n"
	closing = "data: {\"type\":\"message_delta\",\"n\":30}\n\n"
)

// failure returns the event of an error with this type.
func failure(kind string) string { return fmt.Sprintf("data: {\"error\":{\"type\":%q}}\n\n", kind) }

// endings has each way in which a request can end, by its way in.
var endings = map[string][]ending{
	"gateway": append(refusals((*billingFixture).send),
		ending{"The response states its final cost", responds(200, events(opening+output+closing)), "admitted", served(statedCost)},
		ending{"A [subscription](streams.md) ends, and has stated no cost", leavesSubscription(confirmation), "admitted", served(routeCost)},
		ending{"a subscription has stated a cost", leavesSubscription(confirmation + opening), "admitted", served(openingCost)},
		ending{"the events of a subscription are free", perEvent(leavesSubscription(confirmation + output)), "admitted", served(routeCost)},
		ending{"the client leaves before the confirmation", (*billingFixture).leaveBeforeConfirmation, "admitted", served(routeCost)},
		ending{"a subscription is compressed", (*billingFixture).leaveCompressedSubscription, "admitted", served(routeCost)},
		ending{"a subscription is priced by tag", (*billingFixture).leaveSubscriptionPricedByTag, "admitted", served(defaultCost)},
		ending{"the client has not asked to subscribe", responds(200, events(confirmation)), "admitted", served(defaultCost)},
		ending{"a cost above the advance", responds(200, costing("700")), "admitted", served(highCost)},
		ending{"a cost of 0", responds(200, costing("0")), "admitted", served(0)},
		ending{"The policy's `refund` lists the upstream's status, or the gateway's own 502 or 504", responds(500, status(500)), "admitted", bill{}},
		ending{"The upstream returns another error status, and states no cost", responds(400, status(400)), "admitted", served(routeCost)},
		ending{"A finished response states no cost", responds(200, status(200)), "admitted", served(defaultCost)},
		ending{"The response is unfinished for any other reason", responds(200, events(opening+output), hangUp), "admitted", served(defaultCost)},
		ending{"it breaks off behind a relay", responds(200, events(opening+output)), "admitted", served(defaultCost)},
		ending{"a stream fails before any output", responds(200, events("event: error\ndata: {}\n\n")), "admitted", served(routeCost)},
		ending{"A stream ends with a provider error", responds(200, events(opening+output+failure("overloaded_error"))), "admitted", served(openingCost)},
		ending{"the provider then hangs up", responds(200, events(opening+output+failure("api_error")), hangUp), "admitted", served(openingCost)},
		ending{"the provider fails before it states a cost", responds(200, events(output+failure("server_error"))), "admitted", served(0)},
		ending{"a stream ends with another error", responds(200, events(opening+output+failure("invalid_request_error"))), "admitted", served(defaultCost)},
		ending{"the default cost is below the advance", (*billingFixture).sendWithHighAdvance, "admitted", served(defaultCost)},
		ending{"The upstream times out", afterTimeout(events(opening + output)), "failed", served(openingCost)},
		ending{"a whole response comes after the timeout", afterTimeout(costing("30")), "failed", served(statedCost)},
		ending{"a response without a cost comes after the timeout", afterTimeout(status(200)), "failed", served(0)},
		ending{"the upstream hangs up after the timeout", afterTimeout(hangUp), "failed", served(0)},
		ending{"a HEAD times out", timesOut("HEAD"), "failed", served(routeCost)},
		ending{"The upstream closes the connection before its header", responds(502, hangUp), "failed", served(0)},
		ending{"its header is too long", responds(502, closes("A: "+strings.Repeat("b", 20_000), "")), "failed", served(defaultCost)},
		ending{"a fixed price outlasts a closed connection", (*billingFixture).crashAtFixedPrice, "failed", served(highCost)},
		ending{"it closes a reused connection", reloads("POST", 502), "failed", bill{rate: routeCost}},
		ending{"a PUT is then sent again", reloads("PUT", 200), "admitted", served(statedCost)},
		ending{"No upstream can be reached", func(s *billingFixture) { s.wantStatus(s.send("POST", "/down"), 502) }, "failed", onlyRates},
		ending{"the client leaves before its body", (*billingFixture).leaveBeforeBody, "failed", onlyRates},
		ending{"the client leaves during the answer", (*billingFixture).leaveDuringResponse, "admitted", served(statedCost)},
		ending{"the node stops before the answer", beforeResponse((*billingFixture).stop), "failed", bill{}},
		ending{"A stopping node cuts the response off", duringResponse((*billingFixture).stop), "admitted", served(openingCost)},
		ending{"the slots' lease ends before the answer", beforeResponse((*billingFixture).isolate), "failed", bill{}},
		ending{"the slots' lease ends during the answer", duringResponse((*billingFixture).isolate), "admitted", served(openingCost)},
		ending{"With `cost_per_event`, a stream ends without its final cost", perEvent(responds(200, events(opening+output), hangUp)), "admitted", served(countedCost)},
		ending{
			"the upstream of a finished stream was not asked for the usage",
			perEvent((*billingFixture).sendUnreadable), "admitted", served(defaultCost),
		},
		ending{"a counted stream has its final cost", perEvent(responds(200, events(opening+output+closing))), "admitted", served(statedCost)},
		ending{"a counted stream ends with a fault", perEvent(responds(200, events(opening+output+failure("api_error")))), "admitted", served(countedCost)},
		ending{"a counted stream ends with an error", perEvent(responds(200, events(opening+output+failure("other")))), "admitted", served(countedCost)},
		ending{"a counted stream states no cost", perEvent(responds(200, events(output+output))), "admitted", served(2 * eventCost)},
		ending{"a counted stream is long", perEvent(responds(200, events(opening+strings.Repeat(output, 99)))), "admitted", served(openingCost + defaultCost)},
		ending{"a counted stream is cut off", perEvent((*billingFixture).cutAfterOutput), "admitted", served(countedCost)},
		ending{"a counted stream loses its client", perEvent((*billingFixture).leaveDuringResponse), "admitted", served(statedCost)},
		ending{
			"The upstream leaves the body unfinished, and the client got none of it",
			responds(200, closes("X-Cost: 10\r\nContent-Length: 9", "")), "admitted", served(openingCost),
		},
		ending{"it closes before the first chunk", responds(200, inChunks(""), hangUp), "admitted", served(0)},
		ending{"it closes before a document without a length", responds(200, closes("Connection: close", "")), "admitted", served(0)},
		ending{
			"it closes within a buffered document",
			perEvent(bounded(responds(502, inChunks(`{"n":10,"a":`), hangUp))), "failed", served(openingCost),
		},
		ending{
			"With `cost_per_event`, the upstream leaves a plain response unfinished",
			perEvent(responds(200, inChunks(`{"a":"bcd`), hangUp)), "admitted", served(2 * eventCost),
		},
		ending{
			"the part was buffered",
			perEvent(bounded(responds(200, closes("Connection: close", `{"a":"bcd`)))), "admitted", served(2 * eventCost),
		},
		ending{"the part states more", perEvent(responds(200, inChunks(`{"n":700,`), hangUp)), "admitted", served(highCost)},
		ending{"the part is long", perEvent(responds(200, inChunks(`{"a":"`+strings.Repeat("b", 999)), hangUp)), "admitted", served(defaultCost)},
		ending{"the part has no price", responds(200, inChunks(`{"a":`), hangUp), "admitted", served(defaultCost)},
		ending{
			"a whole document without a length states no cost",
			perEvent(responds(200, closes("Connection: close", `{}`))), "admitted", served(defaultCost),
		},
		ending{"a relay ends a missing document", perEvent(responds(200, inChunks(""))), "admitted", served(0)},
		ending{"an empty 202 states no cost", perEvent(responds(202, acceptsJob)), "admitted", served(defaultCost)},
		ending{"the node stops while it reads a compressed body", (*billingFixture).stopDuringReadAhead, "failed", bill{}},
		ending{"a document times out", perEvent((*billingFixture).awaitPausedDocument), "admitted", served(defaultCost)},
		ending{"a document is too long", perEvent(bounded(responds(502, inChunks(usageOf40)))), "failed", served(defaultCost)},
		ending{"the client stops a stream", cancelling((*billingFixture).stopStream), "admitted", served(countedCost)},
		ending{"the client stops before the stream", cancelling((*billingFixture).stopBeforeStream), "admitted", served(0)},
		ending{"the client stops a document", cancelling(leavesBefore(inChunks(strings.Repeat(" ", 1<<18) + `{"n":30}`))), "admitted", served(statedCost)},
		ending{"a closed connection is refunded", refunding("5xx", responds(502, hangUp)), "failed", bill{}},
		ending{"a timeout is refunded", refunding("504", timesOut("POST")), "failed", bill{}},
		ending{"an unreachable upstream is refunded", refunding("5xx", func(s *billingFixture) { s.wantStatus(s.send("POST", "/down"), 502) }), "failed", bill{}},
		ending{"a long answer is refunded", refunding("5xx", bounded(responds(502, respondAs("application/json", usageOf40)))), "failed", bill{}},
		ending{"a long answer in chunks is refunded", refunding("5xx", bounded(responds(502, inChunks(usageOf40)))), "failed", bill{}},
		ending{"a buffered answer that breaks off is refunded", refunding("5xx", bounded(responds(502, inChunks("{"), hangUp))), "failed", bill{}},
		ending{"a buffered answer fits", refunding("5xx", bounded(responds(200, inChunks(`{"n":30}`)))), "admitted", served(statedCost)},
		ending{"a long answer is not refunded", bounded(responds(502, inChunks(usageOf40))), "failed", served(defaultCost)},
		ending{"a stream that has begun is not refunded", refunding("5xx", responds(200, events(opening+output), hangUp)), "admitted", served(defaultCost)},
		ending{"the node is killed before the answer", beforeResponse((*billingFixture).kill), "admitted", bill{5, 5, 0, advance, 0, 0, 1}},
		ending{"the node is killed during the answer", duringResponse((*billingFixture).kill), "admitted", bill{5, 5, 5, advance, 0, 0, 1}},
	),
	"forward auth": checks(served(routeCost), func(s *billingFixture, method, path string) int {
		return s.Described(method, path, "X-API-Key", s.key).Status
	}),
	"nginx": checks(served(routeCost), func(s *billingFixture, method, path string) int {
		return s.Send("GET", "/api/v1/auth/verify/nginx", s.key, nil, "X-Original-Method", method, "X-Original-URL", "https://a"+path).Status
	}),
	"Envoy over HTTP": checks(served(routeCost), func(s *billingFixture, method, path string) int {
		return s.Send(method, "/api/v1/auth/verify/envoy"+path, s.key, nil).Status
	}),
	"Envoy over gRPC": checks(served(routeCost), func(s *billingFixture, method, path string) int {
		headers := []web.HeaderPair{{Name: "x-api-key", Value: s.key}}
		return s.Server.Edge.CheckDescribed(&edge.Description{Method: method, Host: "a", Path: path, Headers: headers}).Status
	}),
	"verify":             checks(served(routeCost), verifies("", 0)),
	"verify with a cost": checks(stated(highCost), verifies("cost", highCost)),
	"verify with a hold": append(refusals(verifies("hold", advance)),
		ending{"settled below the hold", settles(statedCost), "admitted", stated(statedCost)},
		ending{"settled above the hold", settles(highCost), "admitted", stated(highCost)},
		ending{"released", settles(0), "admitted", stated(0)},
		ending{"the settling node never hears of the commit", (*billingFixture).settleUnheard, "admitted", stated(statedCost)},
		ending{"expired", (*billingFixture).expire, "admitted", stated(0)},
		ending{"the log does not take the hold", (*billingFixture).failToHold, "failed", bill{}},
		ending{"the node never hears that the log has the hold", (*billingFixture).holdUnheard, "failed", bill{}},
		ending{"the hold reaches the log after the call has failed", (*billingFixture).holdLate, "failed", bill{}},
	),
}

// wayIn sends the customer's request. It returns 200 if the request passes.
type wayIn func(s *billingFixture, method, path string) (status int)

// refusals returns the endings that all ways in have.
func refusals(ask wayIn) []ending {
	refused := func(method string) func(*billingFixture) {
		return func(s *billingFixture) {
			if ask(s, method, "/llm") == 200 {
				s.T.Error("the request has passed")
			}
		}
	}
	return []ending{
		{"a scope is missing", refused("DELETE"), "failed", onlyRates},
		{"a quota is too low", refused("PATCH"), "refused", bill{}},
		{"a balance is too low", refused("REPORT"), "refused", bill{}},
	}
}

// checks returns the endings of a way in at which Sluice sees no response.
func checks(want bill, ask wayIn) []ending {
	return append(refusals(ask), ending{"passes", func(s *billingFixture) { s.wantStatus(ask(s, "POST", "/llm"), 200) }, "admitted", want})
}

func TestEndings(t *testing.T) {
	timed := regexp.MustCompile(`\blease|times out|timeout`)
	for way, list := range endings {
		for _, e := range list {
			t.Run(way+"/"+e.name, apitest.BubbledIf(timed.MatchString(e.name), func(t *testing.T) {
				s := newBillingFixture(t, func(c *limiter.Config) {
					if strings.Contains(e.name, " lease ") {
						c.SlotLease = 2 * time.Second
					}
				})
				e.run(s)
				apitest.WaitFor(t, func() error { return s.check(e.outcome, e.want) })
				neverEnds := e.want.slots != 0
				if !neverEnds && !strings.Contains(e.name, "never hears of the commit") {
					apitest.WaitFor(t, func() error { return s.checkRecords(e.want) })
				}
			}))
		}
	}
}

func TestEndings_AreThoseOfTheManual(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../docs/reference/billing.md")
	_, table, found := strings.Cut(string(page), "| what happened | the request pays |\n| --- | --- |\n")
	if !found {
		t.Fatalf("the manual has no table of charges: %v", err)
	}
	table, _, _ = strings.Cut(table, "\n\n")
	amounts := map[string]int64{
		"that cost": statedCost, "nothing": 0, "the route's cost": routeCost, "the default cost": defaultCost,
		"the cost stated so far": openingCost, "the cost stated so far plus its events": countedCost,
		"that price for each four bytes": 2 * eventCost,
	}
	for line := range strings.Lines(table) {
		name, pays, _ := strings.Cut(strings.Trim(line, "| \n"), " | ")
		pays, _, _ = strings.Cut(pays, ",")
		amount, known := amounts[pays]
		agrees := func(e ending) bool { return e.name == name && e.want.pricedQuota == amount }
		if !known || !slices.ContainsFunc(endings["gateway"], agrees) {
			t.Errorf("no ending %q agrees with %s", name, line)
		}
	}
}

func TestEndings_AreNotSilent(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		run    func(*billingFixture)
		basis  string
		units  int64
		warned bool
	}{
		"a stated cost":        {responds(200, costing("30")), "stated", statedCost, false},
		"an error":             {responds(400, status(400)), "fixed", routeCost, false},
		"a refunded error":     {responds(500, status(500)), "waived", 0, false},
		"a refunded 502":       {refunding("5xx", responds(502, hangUp)), "waived", 0, true},
		"the provider's fault": {responds(200, events(opening+output+failure("api_error"))), "waived", openingCost, true},
		"a broken stream":      {responds(200, events(opening+output)), "default", defaultCost, true},
		"a broken document":    {perEvent(responds(200, inChunks(`{"a":`), hangUp)), "bytes", eventCost, true},
		"a counted stream":     {perEvent(responds(200, events(opening+output))), "events", countedCost, true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newBillingFixture(t)
			tt.run(s)
			record := s.awaitRecords(1)[0]
			if want := (requestlog.Cost{Policy: "priced_balance", Units: tt.units, Basis: tt.basis}); !slices.Contains(record.Costs, want) {
				t.Errorf("the record has the costs %+v, want %+v among them", record.Costs, want)
			}
			line := fmt.Sprintf("owner=acme organization_id=org_1 request_id=%s route=llm policy=priced_balance units=%d basis=%s",
				record.RequestID, tt.units, tt.basis)
			if warned := s.log.count(line) > 0; warned != tt.warned {
				t.Errorf("the log has %q: %v, want %v", line, warned, tt.warned)
			}
		})
	}
}

func TestEndings_PayOnlyForBytesThatArrive(t *testing.T) {
	t.Parallel()
	for _, size := range []int{9, 5000, 70_000} {
		part := `{"a":"` + strings.Repeat("b", size-len(`{"a":"`))
		for framing, steps := range map[string][]http.HandlerFunc{
			"length": {closes("Content-Length: 99999", part)}, "chunks": {inChunks(part), hangUp}, "none": {closes("Connection: close", part)},
		} {
			t.Run(fmt.Sprint(framing, "/", size), func(t *testing.T) {
				t.Parallel()
				s := newBillingFixture(t)
				s.changePolicies(func(p *policy.Policy) { p.Cost.PerEvent, p.Cost.Default = 1, 50_000 })
				s.upstream(steps...)
				got, _ := io.Copy(io.Discard, s.response(s.begin("POST", "/llm", withBody), "POST").Body)
				costs := s.awaitRecords(1)[0].Costs
				if !slices.ContainsFunc(costs, func(c requestlog.Cost) bool { return c.Policy == "priced_rate" && c.Units == got/4 }) {
					t.Errorf("the client got %d bytes, and has the costs %+v, want %d", got, costs, got/4)
				}
			})
		}
	}
}

func TestEndings_WarningsAreBounded(t *testing.T) {
	t.Parallel()
	const requests, warningsOfEach, most = 8, 3, 20
	s := newBillingFixture(t)
	for i := range requests {
		responds(200, status(200))(s)
		s.awaitRecords(i + 1)
	}
	if got := s.log.count("without a final cost"); got != most {
		t.Errorf("the log has %d warnings, want %d", got, most)
	}
	s.Clock.Advance(time.Minute)
	responds(200, status(200))(s)
	s.awaitRecords(requests + 1)
	if want := fmt.Sprintf("omitted_warnings=%d", requests*warningsOfEach-most); s.log.count(want) != 1 {
		t.Errorf("a minute later %d warnings have %s, want one", s.log.count(want), want)
	}
}

func TestAdvance_AsksOtherRequestsToRetrySoon(t *testing.T) {
	t.Parallel()
	s := newBillingFixture(t)
	s.wantStatus(verifies("hold", 1)(s, "POST", "/llm"), 200)
	s.wantStatus(s.settle(billingQuota.Limit-advance-statedCost), 200)
	s.Grant(balanceOf("balance"), billingQuota.Limit)
	s.Grant(balanceOf("priced_balance"), billingQuota.Limit)
	running := s.beginStream(closing)

	a := s.Send("POST", "/llm", s.key, apitest.Object{})
	s.Want(a, 429, "rate_limit_exceeded")
	if wait, advice := a.Header.Get("Retry-After"), a.Header.Get("X-Should-Retry"); wait != "1" || advice != "" {
		t.Errorf("got Retry-After %q and X-Should-Retry %q, want 1 and none", wait, advice)
	}
	if detail := fmt.Sprint(a.Object(t)["detail"]); !strings.Contains(detail, "running requests") {
		t.Errorf("got the detail %q, want one that names the running requests", detail)
	}
	s.resume()
	io.Copy(io.Discard, running)
	responds(200, costing("1"))(s)
}

func TestEndings_AcrossTheEndOfAPeriod(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		cost int
		runs time.Duration
		want [2]int64 // in March and in April
	}{
		{statedCost, time.Minute, [2]int64{statedCost, 0}},
		{highCost, time.Minute, [2]int64{highCost, 0}},
		{highCost, 25 * time.Hour, [2]int64{0, highCost}}, // March is closed
	} {
		s := newBillingFixture(t)
		april := time.Date(2026, 4, 1, 0, 0, 0, 0, time.UTC)
		s.Clock.Advance(april.Sub(s.Clock.Now()) - time.Second)
		running := s.beginStream(fmt.Sprintf("data: {\"n\":%d}\n\n", c.cost))
		s.Clock.Advance(c.runs)
		if until := *s.report("").CompleteUntil; !strings.HasPrefix(until, "2026-03-31") {
			t.Errorf("the report is complete until %s, while a request of March is running", until)
		}
		s.resume()
		io.Copy(io.Discard, running)
		if until := *s.report("").CompleteUntil; !strings.HasPrefix(until, "2026-04-") {
			t.Errorf("the report is complete only until %s", until)
		}
		for name, want := range map[string][2]int64{"quota": {routeCost, 0}, "priced_quota": c.want} {
			got := [2]int64{s.units(name + "&since=2026-03-01&until=2026-04-01"), s.units(name + "&since=2026-04-01")}
			if inApril := s.Spent(name, billingQuota, "org_1"); got != want || inApril != want[1] {
				t.Errorf("%s: the reports have %v and April's quota %d, want %v", name, got, inApril, want)
			}
		}
	}
}
