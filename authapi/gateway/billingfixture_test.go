package gateway_test

import (
	"bufio"
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/billing/usage"
	"sluice/authapi/gateway"
	"sluice/authapi/policy"
	"sluice/authapi/policy/price"
	"sluice/authapi/policy/route"
	"sluice/authapi/replica"
	"sluice/authapi/traffic/meter"
	"sluice/authapi/traffic/requestlog"
	"sluice/limiter"
	"sluice/limiter/quota"
	"sluice/raftfsm/state"
)

// billingFixture is a node with a policy for each field of a bill, and with one customer.
type billingFixture struct {
	*apitest.API
	key, service string                  // service verifies, settles and reads usage
	hold         string                  // the id of the last hold
	journal      string                  // the meter's directory
	script       chan []http.HandlerFunc // the upstream's steps for each request
	live         authapi.LiveConfig      // at the start
	resumed      chan struct{}
	resume       func()      // ends pause
	closed       atomic.Bool // the gateway has ended awaitClose
	log          logText
}

var (
	billingRate  = apitest.Window(1e6, 3600)
	billingQuota = apitest.Monthly(1e5)
	billingSlots = apitest.Slots("slots", 3, policy.ByOrganization)
)

func balanceOf(policy string) quota.BalanceName {
	return quota.BalanceName{Organization: "org_1", Policy: policy, By: quota.ByOrganization}
}

func newBillingFixture(t *testing.T, change ...func(*limiter.Config)) *billingFixture {
	s := &billingFixture{journal: t.TempDir(), script: make(chan []http.HandlerFunc, 3), resumed: make(chan struct{})}
	s.resume = sync.OnceFunc(func() { close(s.resumed) })
	up := apitest.StartUpstream(t, func(w http.ResponseWriter, r *http.Request) {
		io.Copy(io.Discard, r.Body)
		select {
		case steps := <-s.script:
			for _, step := range steps {
				step(w, r)
			}
		default:
			t.Errorf("the upstream got an unexpected %s", r.Method)
		}
	})
	s.API = apitest.Start(t, func(c *authapi.Config) {
		apitest.TrustLoopback(c)
		apitest.UseLog(t, c, change...)
		c.Usage.Meter, c.Limit.APIKey = openMeter(t, s.journal), apitest.Rule(1e9)
		c.Routes, c.Limit.Policies = billingRoutes(t, up), billingPolicies("500")
		c.Logger = slog.New(slog.NewTextHandler(&s.log, nil))
		s.live = c.Live()
	})
	t.Cleanup(s.resume)
	s.key, s.service = s.PutKey(func(k *state.APIKey) { k.Owner = "acme" }, "events:read"), s.PutKey(nil, "*")
	s.Grant(balanceOf("balance"), 1e4)
	s.Grant(balanceOf("priced_balance"), 1e4)
	return s
}

func billingRoutes(t *testing.T, upstream string) []route.Route {
	rules := []route.RouteRule{
		{Methods: []string{"POST", "PUT", "HEAD"}, Cost: routeCost},
		{Methods: []string{"DELETE"}, Cost: routeCost, Scopes: []string{"events:write"}},
		{Methods: []string{"PATCH"}, Cost: billingQuota.Limit + 1},
		{Methods: []string{"REPORT"}, Cost: 2e4},
		{Methods: []string{"GET"}, Free: true},
	}
	return []route.Route{
		{Name: "llm", PathPrefix: "/llm", Rules: rules, Upstream: upstream, Timeout: apitest.ServerTimeout},
		{Name: "slow", PathPrefix: "/slow", Rules: rules, Upstream: upstream, Timeout: 300 * time.Millisecond},
		{Name: "down", PathPrefix: "/down", Rules: rules, Upstream: "http://" + deadAddress(t)},
	}
}

func billingPolicies(refund string) []policy.Policy {
	list := []policy.Policy{billingSlots}
	for _, p := range []policy.Policy{
		apitest.PolicyBy("rate", billingRate, policy.ByOrganization), apitest.PolicyBy("quota", billingQuota, policy.ByOrganization),
		apitest.Balance("balance", policy.ByOrganization),
	} {
		p.Routes, p.Refund = []string{"llm", "slow", "down"}, []string{refund}
		p.Methods = []string{"POST", "PUT", "HEAD", "DELETE", "PATCH", "REPORT"}
		priced := p
		priced.Name, priced.Hold = "priced_"+p.Name, advance
		priced.Cost = price.Source{Header: "X-Cost", Fields: []string{"n"}, Default: defaultCost}
		list = append(list, p, priced)
	}
	return list
}

func openMeter(t *testing.T, dir string) *meter.Meter {
	m, err := meter.Open(dir, "boot", apitest.Epoch)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { m.Close() })
	return m
}

// counted returns what the limiter has.
func (s *billingFixture) counted() bill {
	spent := func(name string, r limiter.Rule) int64 { return s.Spent(name, r, "org_1") }
	pricedQuota := spent("priced_quota", billingQuota) - s.Advances("priced_quota", billingQuota, "org_1")
	return bill{
		spent("rate", billingRate), spent("quota", billingQuota), s.Statement(balanceOf("balance")).Spent,
		spent("priced_rate", billingRate), pricedQuota, s.Statement(balanceOf("priced_balance")).Spent,
		spent("slots", billingSlots.Rule),
	}
}

// report returns the customer's usage. It sends no request, so it works after stop.
func (s *billingFixture) report(filter string) *usage.Report {
	query, err := url.ParseQuery("by=owner&owner=acme" + filter)
	if err != nil {
		s.T.Fatal(err)
	}
	r, _, err := s.Server.Usage.Report(s.T.Context(), usage.Request{Organization: "org_1", Query: query.Get, Has: query.Has})
	if err != nil {
		s.T.Fatalf("usage: %v", err)
	}
	return r
}

func (s *billingFixture) units(policy string) (units int64) {
	for _, row := range s.report("&policy=" + policy).Data {
		units += int64(row.Units)
	}
	return units
}

// check compares the limiter's counts and the usage of the customer's only request with want.
func (s *billingFixture) check(outcome string, want bill) error {
	if got := s.counted(); got != want {
		return fmt.Errorf("the limiter has %+v, want %+v", got, want)
	}
	held := s.Statement(balanceOf("balance")).Held + s.Statement(balanceOf("priced_balance")).Held
	held += s.Advances("priced_quota", billingQuota, "org_1")
	if held != 0 && want.slots == 0 {
		return fmt.Errorf("%d units are still held", held)
	}
	units := want.quota
	if want.slots != 0 {
		want.pricedRate = want.pricedQuota // a rate counts the advance of a request that has not ended, but no report shows it
		want.quota = want.balance          // until the status is known, a price that may be refunded is only an advance
	}
	want.slots = 0 // they are not usage
	got := bill{
		s.units("rate"), s.units("quota"), s.units("balance"),
		s.units("priced_rate"), s.units("priced_quota"), s.units("priced_balance"), s.units("slots"),
	}
	if got != want {
		return fmt.Errorf("usage has %+v, want %+v", got, want)
	}
	rows := s.report("").Data
	for _, r := range rows {
		counts := map[string]uint64{"admitted": r.Admitted, "refused": r.Refused, "failed": r.Failed}
		if counts[outcome] == 1 && r.Admitted+r.Refused+r.Failed == 1 && int64(r.Units) == units {
			return nil
		}
	}
	return fmt.Errorf("usage has %+v, want one %s request with %d units", rows, outcome, units)
}

// checkRecords compares the records of the customer's only request with want. The settlement of a hold has a second record.
func (s *billingFixture) checkRecords(want bill) error {
	units, requests := map[string]int64{}, 0
	records := s.Server.Edge.RequestLog().Find(requestlog.Filter{Owner: "acme"}, "", 10).Records
	for _, r := range records {
		if !strings.HasSuffix(r.Path, "/settle") {
			requests++
		}
		for _, c := range r.Costs {
			units[c.Policy] += c.Units
		}
	}
	got := bill{units["rate"], units["quota"], units["balance"], units["priced_rate"], units["priced_quota"], units["priced_balance"], units["slots"]}
	if got != want || requests != 1 {
		return fmt.Errorf("%d requests have records with %+v, want one with %+v: %+v", requests, got, want, records)
	}
	return s.checkUnstated(records)
}

// checkUnstated compares the unstated requests and units of each usage report with the costs in the request's records.
func (s *billingFixture) checkUnstated(records []requestlog.Record) error {
	want := map[string][2]int64{}
	for _, r := range records {
		for _, c := range r.Costs {
			ordinaryRefund := c.Basis == requestlog.BasisWaived && r.Status >= 400 && r.Code == ""
			final := c.Basis == requestlog.BasisFixed || c.Basis == requestlog.BasisStated
			if strings.HasPrefix(c.Policy, "priced_") && !final && !ordinaryRefund {
				want["&policy="+c.Policy] = [2]int64{1, c.Units}
				want[""] = [2]int64{1, s.units("quota")} // the route's cost
			}
		}
	}
	filters := []string{""}
	for _, policy := range []string{"rate", "quota", "balance", "priced_rate", "priced_quota", "priced_balance", "slots"} {
		filters = append(filters, "&policy="+policy)
	}
	for _, filter := range filters {
		var got [2]int64
		for _, row := range s.report(filter).Data {
			got[0] += int64(row.Unstated)
			got[1] += int64(row.UnstatedUnits)
		}
		if got != want[filter] {
			return fmt.Errorf("with the filter %q, the unstated requests and units are %v, want %v", filter, got, want[filter])
		}
	}
	return nil
}

// awaitRecords returns the customer's records, once there are so many.
func (s *billingFixture) awaitRecords(want int) (records []requestlog.Record) {
	apitest.Eventually(s.T, "the records of the requests", func() bool {
		records = s.Server.Edge.RequestLog().Find(requestlog.Filter{Owner: "acme"}, "", 10).Records
		return len(records) == want
	})
	return records
}

func (s *billingFixture) wantStatus(got, want int) {
	s.T.Helper()
	if got != want {
		s.T.Fatalf("got the status %d, want %d", got, want)
	}
}

// begin sends a request to the gateway, and does not wait for the response.
func (s *billingFixture) begin(method, path, rest string) net.Conn {
	conn, err := s.Open()
	if err != nil {
		s.T.Fatal(err)
	}
	s.T.Cleanup(func() { conn.Close() })
	conn.SetDeadline(time.Now().Add(apitest.Timeout))
	fmt.Fprintf(conn, "%s %s HTTP/1.1\r\nHost: a\r\nX-API-Key: %s\r\n%s", method, path, s.key, rest)
	return conn
}

const withBody = "Content-Length: 2\r\n\r\n{}"

func (s *billingFixture) response(conn net.Conn, method string) *http.Response {
	resp, err := http.ReadResponse(bufio.NewReader(conn), &http.Request{Method: method})
	if err != nil {
		s.T.Fatal(err)
	}
	return resp
}

// send is the way in through the gateway.
func (s *billingFixture) send(method, path string) int {
	resp := s.response(s.begin(method, path, withBody), method)
	io.Copy(io.Discard, resp.Body) // some responses break off
	return resp.StatusCode
}

// beginStream returns a stream after its opening event. The rest follows after resume.
func (s *billingFixture) beginStream(rest string) io.ReadCloser {
	s.upstream(events(opening), s.pause, events(rest))
	conn := s.begin("POST", "/llm", withBody)
	body := s.response(conn, "POST").Body
	if _, err := io.ReadFull(body, make([]byte, len(opening))); err != nil {
		s.T.Fatal(err)
	}
	return struct {
		io.Reader
		io.Closer
	}{body, conn}
}

// upstream sets what the upstream does with a further request.
func (s *billingFixture) upstream(steps ...http.HandlerFunc) { s.script <- steps }

func (s *billingFixture) pause(http.ResponseWriter, *http.Request) { <-s.resumed }

func hangUp(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }

func status(code int) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(code) }
}

func events(text string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		respondAs("text/event-stream", text)(w, r)
		w.(http.Flusher).Flush()
	}
}

// inChunks responds with JSON of unknown length.
func inChunks(text string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		respondAs("application/json", text)(w, r)
		w.(http.Flusher).Flush()
	}
}

// closes begins a 200 with JSON, and closes the connection.
func closes(header, body string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		conn, _, _ := w.(http.Hijacker).Hijack()
		defer conn.Close()
		fmt.Fprintf(conn, "HTTP/1.1 200 OK\r\nContent-Type: application/json\r\n%s\r\n\r\n%s", header, body)
	}
}

func (s *billingFixture) awaitPausedDocument() {
	s.changeRoute(func(r *route.Route) { r.IdleTimeout = 300 * time.Millisecond })
	responds(200, inChunks(""), s.pause)(s)
}

func responds(status int, steps ...http.HandlerFunc) func(*billingFixture) {
	return func(s *billingFixture) {
		s.upstream(steps...)
		s.wantStatus(s.send("POST", "/llm"), status)
	}
}

// changePolicies changes the policies that read a cost from the response.
func (s *billingFixture) changePolicies(change func(*policy.Policy)) {
	s.live.Limit.Policies = slices.Clone(s.live.Limit.Policies)
	for i, p := range s.live.Limit.Policies {
		if p.Hold > 0 {
			change(&s.live.Limit.Policies[i])
		}
	}
	s.applyLive()
}

// changeRoute changes the route "llm".
func (s *billingFixture) changeRoute(change func(*route.Route)) {
	s.live.Routes = slices.Clone(s.live.Routes)
	change(&s.live.Routes[0])
	s.applyLive()
}

func (s *billingFixture) applyLive() {
	if err := s.Server.SetLive(s.live); err != nil {
		s.T.Fatal(err)
	}
}

// perEvent is run with cost_per_event.
func perEvent(run func(*billingFixture)) func(*billingFixture) {
	return func(s *billingFixture) {
		s.changePolicies(func(p *policy.Policy) { p.Cost.PerEvent = eventCost })
		run(s)
	}
}

// cancelling is run with cancel_on_disconnect.
func cancelling(run func(*billingFixture)) func(*billingFixture) {
	return perEvent(func(s *billingFixture) {
		s.changeRoute(func(r *route.Route) { r.CancelOnDisconnect = true })
		run(s)
	})
}

// refunding is run with these statuses in the refund list of each policy.
func refunding(status string, run func(*billingFixture)) func(*billingFixture) {
	return func(s *billingFixture) {
		s.live.Limit.Policies = billingPolicies(status)
		s.applyLive()
		run(s)
	}
}

// bounded is run with a max_answer_bytes of 20.
func bounded(run func(*billingFixture)) func(*billingFixture) {
	return func(s *billingFixture) {
		s.changeRoute(func(r *route.Route) { r.MaxAnswerBytes = 20 })
		run(s)
	}
}

// sendWithHighAdvance gets a response without a cost, after an advance above the default cost.
func (s *billingFixture) sendWithHighAdvance() {
	s.changePolicies(func(p *policy.Policy) { p.Hold = highCost })
	responds(200, status(200))(s)
}

// sendUnreadable gets a whole stream without a cost, for a body that include_usage cannot read.
func (s *billingFixture) sendUnreadable() {
	s.changeRoute(func(r *route.Route) { r.IncludeUsage = true })
	s.upstream(events(output))
	io.Copy(io.Discard, s.response(s.begin("POST", "/llm", "Content-Encoding: br\r\n"+withBody), "POST").Body)
}

func acceptsJob(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(http.StatusAccepted)
}

// crashAtFixedPrice gets no response from a policy that reads the cost only of tagged responses.
func (s *billingFixture) crashAtFixedPrice() {
	s.changeRoute(func(r *route.Route) { r.TagField = "model" })
	s.changePolicies(func(p *policy.Policy) { p.Prices = []price.Row{{Tags: []string{"a"}}, {Cost: new(int64(highCost))}} })
	responds(502, hangUp)(s)
}

func (s *billingFixture) stopDuringReadAhead() {
	s.changeRoute(func(r *route.Route) { r.IncludeUsage = true })
	s.begin("POST", "/llm", "Content-Encoding: gzip\r\nContent-Length: 100000\r\n\r\n\x1f")
	apitest.Eventually(s.T, "the request has a place", func() bool {
		return slices.ContainsFunc(s.Server.Gateway.Upstreams(), func(u gateway.UpstreamCount) bool { return u.InFlight == 1 })
	})
	s.stop()
}

func timesOut(method string) func(*billingFixture) {
	return func(s *billingFixture) {
		s.upstream(s.pause)
		s.wantStatus(s.send(method, "/slow"), 504)
	}
}

// afterTimeout makes the upstream respond after its client has got a 504.
func afterTimeout(respond http.HandlerFunc) func(*billingFixture) {
	return func(s *billingFixture) {
		late := make(chan struct{})
		defer close(late)
		s.upstream(func(http.ResponseWriter, *http.Request) { <-late }, respond)
		s.wantStatus(s.send("POST", "/slow"), 504)
	}
}

// reloads makes the upstream close a connection just when the gateway uses it again.
func reloads(method string, want int) func(*billingFixture) {
	return func(s *billingFixture) {
		s.upstream(status(204))
		s.upstream(hangUp)
		s.upstream(costing("30"))
		s.Want(s.Send("GET", "/llm", s.service, nil), 204, "")
		s.wantStatus(s.send(method, "/llm"), want)
	}
}

func (s *billingFixture) leaveBeforeBody() {
	conn := s.begin("POST", "/llm", "Content-Length: 2\r\nExpect: 100-continue\r\n\r\n")
	s.wantStatus(s.response(conn, "POST").StatusCode, 100)
	conn.Close()
}

func (s *billingFixture) leaveDuringResponse() {
	s.beginStream(strings.Repeat(output, 5000) + closing).Close()
	s.resume()
}

// stopStream leaves a stream after one event with output. The upstream would never end it.
func (s *billingFixture) stopStream() {
	s.beginOutput().Close()
	s.wantClose()
}

func (s *billingFixture) stopBeforeStream() {
	leavesBefore(events(""), s.awaitClose)(s)
	s.wantClose()
}

func (s *billingFixture) cutAfterOutput() {
	s.beginOutput()
	s.stop()
}

// beginOutput returns the connection of an endless stream, after one event with output.
func (s *billingFixture) beginOutput() net.Conn {
	s.upstream(events(opening+output), s.awaitClose)
	conn := s.begin("POST", "/llm", withBody)
	if _, err := io.ReadFull(s.response(conn, "POST").Body, make([]byte, len(opening+output))); err != nil {
		s.T.Fatal(err)
	}
	return conn
}

func (s *billingFixture) wantClose() {
	apitest.Eventually(s.T, "the gateway closes the upstream's connection", s.closed.Load)
}

// leavesBefore makes the client leave while the upstream thinks. The upstream then takes these steps.
func leavesBefore(steps ...http.HandlerFunc) func(*billingFixture) {
	return func(s *billingFixture) {
		s.upstream(append([]http.HandlerFunc{s.pause}, steps...)...)
		conn := s.begin("POST", "/llm", withBody)
		apitest.Eventually(s.T, "the upstream gets the request", func() bool { return len(s.script) == 0 })
		conn.Close()
		s.resume()
	}
}

// awaitClose waits until the gateway closes the connection, or the test ends.
func (s *billingFixture) awaitClose(_ http.ResponseWriter, r *http.Request) {
	select {
	case <-r.Context().Done():
		s.closed.Store(true)
	case <-s.T.Context().Done():
	}
}

func beforeResponse(event func(*billingFixture)) func(*billingFixture) {
	return func(s *billingFixture) {
		s.upstream(s.pause)
		s.begin("POST", "/llm", withBody)
		apitest.Eventually(s.T, "the upstream gets the request", func() bool { return len(s.script) == 0 })
		event(s)
	}
}

func duringResponse(event func(*billingFixture)) func(*billingFixture) {
	return func(s *billingFixture) {
		s.beginStream(closing)
		event(s)
	}
}

// stop stops the node without time to drain.
func (s *billingFixture) stop() {
	over, cancel := context.WithCancel(s.T.Context())
	cancel()
	s.Server.Shutdown(over)
	if got := s.counted(); got.slots != 0 {
		s.T.Errorf("the node has stopped with an open request: %+v", got)
	}
}

func (s *billingFixture) isolate() {
	s.Cluster.SetUnavailable(state.ErrUnavailable)
	defer s.Cluster.SetUnavailable(nil)
	apitest.Eventually(s.T, "the end of the lease", func() bool { return s.Server.Gateway.LostSlots() == 1 })
}

// kill sends the usage that the next process would find if this one were killed now. The limiter's files would keep
// what is spent now.
func (s *billingFixture) kill() {
	dir := s.T.TempDir()
	if err := os.CopyFS(dir, os.DirFS(s.journal)); err != nil {
		s.T.Fatal(err)
	}
	if err := openMeter(s.T, dir).Send(s.propose); err != nil {
		s.T.Fatal(err)
	}
}

func (s *billingFixture) propose(cmd state.Command) (state.Result, error) {
	return s.Cluster.Propose(s.T.Context(), [16]byte([]byte(rand.Text())), cmd)
}

// verifies returns the way in through keys/verify. field is "cost", "hold" or "".
func verifies(field string, units int64) wayIn {
	return func(s *billingFixture, method, path string) int {
		check := apitest.Object{"credential": s.key, "route": path[1:], "method": method}
		if field != "" {
			check[field] = units
		}
		if field == "hold" && method == "REPORT" {
			check[field] = 2e4 // the route's cost does not raise a hold
		}
		a := s.Send("POST", "/api/v1/keys/verify", s.service, check).Object(s.T)
		s.hold, _ = a["hold_id"].(string)
		if a["valid"] != true {
			return 403
		}
		return 200
	}
}

func (s *billingFixture) openHold() {
	s.wantStatus(verifies("hold", advance)(s, "POST", "/llm"), 200)
	if got, want := s.counted(), (bill{routeCost, routeCost, 0, advance, advance, 0, 1}); got != want {
		s.T.Errorf("an open hold has %+v, want %+v", got, want)
	}
}

func (s *billingFixture) settle(cost int64) int {
	return s.Send("POST", "/api/v1/holds/"+s.hold+"/settle", s.service, apitest.Object{"cost": cost}).Status
}

func settles(cost int64) func(*billingFixture) {
	return func(s *billingFixture) {
		s.openHold()
		for range 2 { // a repetition changes nothing
			s.wantStatus(s.settle(cost), 200)
			if got := s.counted(); got != stated(cost) {
				s.T.Errorf("the next request finds %+v", got)
			}
		}
	}
}

// failHolds makes the proposals about holds fail.
func (s *billingFixture) failHolds(applied bool) {
	s.Cluster.SetOnPropose(func(cmd state.Command) (bool, error) {
		if cmd.CommandType() == state.TypeChangeHold {
			return applied, state.ErrUnavailable
		}
		return false, nil
	})
}

func (s *billingFixture) settleUnheard() {
	s.openHold()
	s.failHolds(true)
	s.wantStatus(s.settle(statedCost), 503)
}

func (s *billingFixture) failToHold() {
	s.failHolds(false)
	s.wantStatus(verifies("hold", advance)(s, "POST", "/llm"), 403)
}

// loseLeaderDuringHold makes a call with a hold fail without a known outcome. It returns the call's proposal, once the node has
// released the hold.
func (s *billingFixture) loseLeaderDuringHold(applied bool) state.Command {
	proposals := make(chan state.ChangeHold, 1)
	s.Cluster.SetOnPropose(func(cmd state.Command) (bool, error) {
		open, isHold := cmd.(state.ChangeHold)
		if !isHold {
			return false, nil
		}
		proposals <- open
		s.Cluster.SetUnavailable(replica.ErrNoLeader)
		return applied, state.ErrUnknown
	})
	s.wantStatus(verifies("hold", advance)(s, "POST", "/llm"), 403)
	s.Cluster.SetOnPropose(nil)
	s.Cluster.SetUnavailable(nil)
	if len(proposals) == 0 {
		s.T.Fatal("the call has proposed no hold")
	}
	open := <-proposals
	change, _ := quota.Decode[quota.HoldChange](open.Change)
	apitest.Eventually(s.T, "the release of the hold", func() bool {
		value, _ := s.Cluster.Quota(quota.HoldKey(change.ID))
		h, _ := quota.Decode[quota.Hold](value)
		return h.End == quota.HoldSettled
	})
	return open
}

func (s *billingFixture) holdUnheard() { s.loseLeaderDuringHold(true) }

func (s *billingFixture) holdLate() {
	if _, err := s.propose(s.loseLeaderDuringHold(false)); err != nil {
		s.T.Fatal(err)
	}
}

func (s *billingFixture) expire() {
	s.openHold()
	s.Clock.Advance(6 * time.Minute)
	id, _ := quota.ParseHoldID(s.hold)
	if _, err := s.propose(state.SweepBalances{Sweep: quota.Encode(quota.Sweep{Holds: []quota.HoldID{id}})}); err != nil {
		s.T.Fatal(err)
	}
}
