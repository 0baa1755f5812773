package clustertest_test

import (
	"cmp"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"sluice/authapi/operator/explain"
	"sluice/authapi/traffic/requestlog"
	"sluice/limiter"
	"sluice/limiter/base/longtest"
	"sluice/node/adminapi"
	"sluice/node/cluster/peer"
	"sluice/node/config"
	"sluice/node/nodetest"
)

var histories = flag.Uint64("histories", 1, "how many seeds TestWhy_Histories_Long plays")

func TestWhy_Histories(t *testing.T) {
	t.Parallel()
	playHistory(t, 1, 0, 120)
}

func TestWhy_Histories_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	for seed := range *histories {
		for _, nodes := range []int{1, 3} {
			t.Run(fmt.Sprintf("nodes=%d/seed=%d", nodes, seed+1), func(t *testing.T) { playHistory(t, nodes, seed+1, 300, slotsTaken, "a debt") })
		}
	}
}

// history is a seller whose customers and settings change at random.
type history struct {
	*seller
	random   *rand.Rand
	upstream string
	service  string            // the secret of the key that verifies
	balances map[string]string // ids, by owner
	callers  []*historyCaller
	steps    []string

	cluster   *nodetest.Cluster
	ahead     atomic.Int64                  // of the nodes' clocks, in nanoseconds
	streamEnd atomic.Pointer[chan struct{}] // closing it ends the stream that began last
	retryAt   time.Time                     // when the last Retry-After of one second ends
	blocked   bool                          // historyNetwork
	sent      map[string]historyCaller      // by request id
	latest    map[string]string             // request ids, by caller and by owner
	limited   map[string]historyCaller      // the last request that a limit has refused, by caller and by owner
}

// historyCaller is a key or a user, with the request that it repeats.
type historyCaller struct {
	id, secret, owner  string
	via, method, route string
	cost               int
	scope, address     string
}

// heldCost is the cost for which a service takes a hold, and never settles it.
const heldCost = 11

const historyNetwork = "203.0.113.0/24"

var historyOwners = []string{"ann", "bob", "cyd"}

func drawn[T any](h *history, values ...T) T { return values[h.random.IntN(len(values))] }

// playHistory asks any node for a prediction after each change, and then sends the request to any node. rare has the outcomes
// that must occur besides the common ones.
func playHistory(t *testing.T, nodes int, seed uint64, steps int, rare ...string) {
	h := newHistory(t, nodes, seed)
	h.post("/balances/"+h.balances["cyd"]+"/grants", map[string]any{"amount": -30, "reference": "chargeback"}) // few histories would reach a debt
	seen := map[string]int{}
	for range steps {
		c := drawn(h, h.callers...)
		subject := c.id
		if c.via == "" || h.random.IntN(2) == 0 {
			c.via, c.method, c.route = drawn(h, "gateway", "gateway", "proxy", "service"), drawn(h, "GET", "GET", "POST"), drawn(h, "data", "chat")
			c.cost, c.scope, c.address = drawn(h, 0, 0, 9, heldCost, 60), drawn(h, "", "", "events:write"), drawn(h, "192.0.2.1", "203.0.113.1")
			if c.owner == "" && c.via == "service" {
				c.via = "proxy"
			}
			if h.blocked { // a blocked request has no caller, so it could not be repeated
				c.address = "192.0.2.1"
			}
			h.send(*c)
			subject = cmp.Or(c.owner, c.id) // this is its owner's latest request too
		}
		h.change(c)
		if subject != c.owner {
			subject = c.id
		}
		var running []func()
		if c.via == "gateway" && h.random.IntN(2) == 0 {
			h.send(*c) // a running request has no record yet, so the latest record must be like it
			for range drawn(h, 1, 2) {
				running = append(running, h.stream(*c))
			}
		}
		for _, outcome := range h.judge(subject) {
			seen[outcome]++
		}
		for _, end := range running {
			end()
		}
	}
	t.Logf("outcomes: %v", seen)
	common := []string{
		"", "rate_limit_exceeded", "insufficient_balance", "insufficient_scope", "invalid_credential", "address_blocked", "another route", "an ended refusal",
	}
	for _, outcome := range slices.Concat(common, rare) {
		if seen[outcome] == 0 {
			t.Errorf("no step had the outcome %q, so the history proves too little", outcome)
		}
	}
}

var slotsTaken = limiter.ReasonInFlight.String()

// judge tests a subject's prediction with a real request, and returns what kinds of outcome it has seen.
func (h *history) judge(subject string) (outcomes []string) {
	// A node that has recalled units in vain refuses for a second without asking the others again. Clients are told to wait that long.
	nodetest.WaitFor(h.t, "the end of a Retry-After", func() error {
		if left := time.Until(h.retryAt); left > 0 && len(h.cluster.Members) > 1 {
			return fmt.Errorf("%v are left", left)
		}
		return nil
	})
	a := h.why(drawn(h, h.cluster.Members...), subject)
	want := func(what string, got, want any) {
		h.t.Helper()
		if got != want {
			text, _ := json.Marshal(a)
			h.t.Fatalf("%s: got %v, want %v\nwhy %s: %s\nthe last steps:\n%s", what, got, want, subject, text, strings.Join(h.steps[max(len(h.steps)-20, 0):], "\n"))
		}
	}
	want("has a prediction", a.Next != nil, true)
	all := append([]explain.Prediction{*a.Next}, a.OtherPredictions...)
	latest := slices.IndexFunc(all, func(p explain.Prediction) bool { return !p.Earlier && p.RequestID == h.latest[subject] })
	want("repeats the latest request", latest >= 0, true)
	if all[latest].Passes && all[latest].Route != a.Next.Route {
		outcomes = append(outcomes, "another route")
	}
	for _, b := range a.Balances {
		var statement struct{ Owed int64 }
		if b.ID != "" {
			nodetest.Exchange(h.t, "GET", h.url("/balances/"+b.ID), "", nil, &statement, 200)
		}
		want("the debt", b.Owed, statement.Owed)
		if b.Owed > 0 && a.Next.Code == "insufficient_balance" {
			want("names the debt", strings.HasSuffix(a.Next.Detail, fmt.Sprint("owes ", b.Owed)), true)
			outcomes = append(outcomes, "a debt")
		}
	}
	if refused, ok := h.limited[subject]; ok && a.Next.Passes {
		delete(h.limited, subject)
		want("the limits whose refusal still stands", strings.Join(h.send(refused).RefusedBy, " "), "")
		return append(outcomes, "an ended refusal")
	}
	p := drawn(h, all...)
	want("a refusal comes first", p.Passes || !a.Next.Passes, true)
	want("the address", p.Address, h.sent[p.RequestID].address)
	want("unchecked policies", len(p.Unchecked), 0)
	r := h.send(h.sent[p.RequestID])
	want("the code for "+p.RequestID, p.Code, r.Code)
	want("passes", p.Passes, r.Code == "")
	want(fmt.Sprint("names ", r.RefusedBy), containsAll(p.RefusedBy, r.RefusedBy), true)
	want("the address is blocked", h.why(h.m, p.Address).Subject.Rejected, r.Code == "address_blocked")
	return append(outcomes, r.Code)
}

// why asks as an operator, and checks that the seller's support is told the same.
func (h *history) why(m *nodetest.Member, subject string) (a explain.Answer) {
	h.catchUp()
	a = h.askWhy(nodetest.AdminURL(m)+"/why", "", subject)
	if subject == "anna" { // a key sees no members
		return a
	}
	support := h.askWhy(nodetest.PublicURL(m)+"/api/v1/organizations/"+h.org+"/why", h.service, subject)
	headline := func(a explain.Answer) string {
		p := cmp.Or(a.Next, new(explain.Prediction))
		return fmt.Sprint(a.Subject.Rejected, p.Route, p.Code, p.RefusedBy, p.Unchecked)
	}
	if got, want := headline(support), headline(a); got != want {
		h.t.Fatalf("why %s: support got %s, want %s as for an operator", subject, got, want)
	}
	return a
}

// askWhy returns an answer to which every running node has added its part. A node that a busy machine holds up for a second is left
// out, so an answer that took so long does not count.
func (h *history) askWhy(url, key, subject string) (a explain.Answer) {
	allRun := !slices.ContainsFunc(h.cluster.Members, func(m *nodetest.Member) bool { return m.Node == nil })
	nodetest.WaitFor(h.t, "an answer of all nodes", func() error {
		a = explain.Answer{}
		began := time.Now()
		nodetest.Exchange(h.t, "POST", url, key, explain.Question{Subject: subject}, &a, 200)
		if took := time.Since(began); allRun && took >= peer.StatusTimeout {
			return fmt.Errorf("it took %v", took)
		}
		return nil
	})
	return a
}

// catchUp waits until all nodes have applied the latest change.
func (h *history) catchUp() {
	leader := h.cluster.Members[h.cluster.Leader()]
	for _, m := range h.cluster.Members {
		if m.Node != nil {
			nodetest.WaitCaughtUp(h.t, m.Node, leader.Node)
		}
	}
}

// containsAll is enough for policies, because the limiter may stop at the first one that refuses.
func containsAll(have, want []string) bool {
	return !slices.ContainsFunc(want, func(name string) bool { return !slices.Contains(have, name) })
}

func newHistory(t *testing.T, nodes int, seed uint64) *history {
	type object = map[string]any
	h := &history{
		random: rand.New(rand.NewPCG(seed, 0)), balances: map[string]string{},
		sent: map[string]historyCaller{}, latest: map[string]string{}, limited: map[string]historyCaller{},
	}
	upstream := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Cost", "45")
		if r.URL.Query().Has("stream") {
			end := *h.streamEnd.Load()
			w.Header().Set("Content-Type", "text/event-stream")
			io.WriteString(w, "data: 1\n\n")
			w.(http.Flusher).Flush()
			select {
			case <-end:
			case <-r.Context().Done():
			}
		}
	}))
	t.Cleanup(upstream.Close)
	// The clock starts at a full hour, so that no window ends between a prediction and its request.
	h.ahead.Store(int64(time.Until(time.Now().Truncate(time.Hour).Add(time.Hour))))
	clock := func(int) func() time.Time {
		return func() time.Time { return time.Now().Add(time.Duration(h.ahead.Load())) }
	}
	h.cluster = nodetest.Start(t, nodes, nodetest.WithClock(clock), nodetest.WithConfig(func(i int, cfg *config.Config) {
		nodetest.Generous(i, cfg)
		cfg.TrustedProxies = []string{"127.0.0.0/8"}
	}))
	m := h.cluster.Members[0]
	anna := nodetest.SignUp(t, m, "anna")
	h.seller, h.upstream = &seller{t: t, m: m, org: anna.Org}, upstream.URL
	h.changeSettings()
	h.post("/organizations/ORG/seller", object{"seller": true})
	h.service = h.post("/keys", object{"name": "service", "organization_id": h.org, "scopes": []string{"*"}})["key"].(string)
	h.callers = []*historyCaller{{id: "anna", secret: anna.Token}}
	for _, owner := range historyOwners {
		h.post("/organizations/ORG/owners/"+owner, object{"plan": "free"})
		h.balances[owner] = h.post("/balances", object{"organization_id": h.org, "policy": "credits", "owner": owner})["id"].(string)
		for range 2 {
			key := h.post("/keys", object{"name": "k", "organization_id": h.org, "owner": owner})
			h.callers = append(h.callers, &historyCaller{id: key["id"].(string), secret: key["key"].(string), owner: owner})
		}
	}
	return h
}

func (h *history) changeSettings() {
	const hourly = `window = "1h", algorithm = "fixed_window"`
	policies := []string{
		fmt.Sprintf(`{ name = "volume", by = ["owner"], routes = ["data"], window = "month", limit = %d, plan_limits = { business = 900 } }`, drawn(h, 20, 200)),
		fmt.Sprintf(`{ name = "credits", by = ["owner"], routes = ["chat"], algorithm = "balance", %s }`,
			drawn(h, "prices = [{ cost = 1 }]", "prices = [{ cost = 100 }]", `cost_header = "X-Cost", cost_default = 2, hold = 2`)),
		fmt.Sprintf(`{ name = "parallel", by = ["owner"], routes = ["data", "chat"], algorithm = "slots", limit = %d }`, drawn(h, 1, 2, 20)),
	}
	for _, optional := range []string{
		`{ name = "trial", by = ["owner"], plans = ["free"], window = "month", limit = 15 }`,
		`{ name = "writes", by = ["key", "route", "address"], methods = ["POST"], routes = ["data", "chat"], limit = 12, ` + hourly + ` }`,
		`{ name = "tokens", by = ["owner"], routes = ["data"], window = "month", limit = 100, cost_header = "X-Cost", cost_default = 8, hold = 8 }`,
		`{ name = "tried", by = ["owner"], shadow = true, limit = 1, ` + hourly + ` }`,
	} {
		if h.random.IntN(2) == 0 {
			policies = append(policies, optional)
		}
	}
	h.text = fmt.Sprintf("plans.free = { limit = %d, %s }\nplans.business = { limit = 5000, %[2]s }\nlimits.policies = [\n%s\n]\n",
		drawn(h, 70, 2000), hourly, strings.Join(policies, ",\n"))
	for _, name := range []string{"data", "chat"} {
		h.text += fmt.Sprintf("[[routes]]\nname = %q\npath = '/%[1]s'\nupstream = %q\nrules = [{ methods = ['GET'], cost = %d }, { %s }]\n",
			name, h.upstream, drawn(h, 0, 1, 7), drawn(h, "methods = ['POST'], cost = 3", "methods = ['PUT']",
				"methods = ['POST'], scopes = ['events:write']", "methods = ['POST'], plans = ['business']"))
	}
	h.steps = append(h.steps, h.text)
	h.apply()
}

// change changes one thing that may matter to a caller.
func (h *history) change(c *historyCaller) {
	type object = map[string]any
	post := func(path string, body object) {
		h.steps = append(h.steps, fmt.Sprint(path, " ", body))
		h.post(path, body)
	}
	owner, key := "/organizations/ORG/owners/"+c.owner, "/keys/"+c.id
	switch kind := h.random.IntN(10); {
	case h.blocked && kind < 4:
		post("/blocks/remove", object{"network": historyNetwork})
		h.blocked = false
	case kind == 9:
		post("/blocks", object{"network": historyNetwork})
		h.blocked = true
	case kind == 0 || c.owner == "":
		h.changeSettings()
	case kind == 1:
		post(owner, object{"plan": drawn(h, "free", "business")})
	case kind == 2:
		post(owner, object{"overrides": drawn(h, []object{}, []object{{"policy": drawn(h, "volume", "api_key"), "limit": drawn(h, 0, 10, 3000)}})})
	case kind == 3, kind == 8:
		post("/balances/"+h.balances[c.owner]+"/grants", object{"amount": drawn(h, -40, 5, 50, 120), "reference": fmt.Sprint(len(h.steps))})
	case kind == 4:
		delete(h.limited, c.owner)
		c.owner = drawn(h, historyOwners...)
		post(key, object{"owner": c.owner})
	case kind == 5:
		post(key, object{"enabled": h.random.IntN(5) > 0, "scopes": drawn(h, []string{}, []string{"events:write"})})
	case kind == 6:
		post(owner, object{"enabled": h.random.IntN(8) > 0})
	default:
		post("/limits/reset", object{"subject": drawn(h, c.id, "owner:"+h.org+":"+c.owner)})
	}
}

// send sends the caller's request, and returns how the node has recorded it.
func (h *history) send(c historyCaller) requestlog.Record {
	return h.finish(c, h.begin(drawn(h, h.cluster.Members...), c, ""))
}

// stream sends the caller's request to the gateway. If it is admitted, it runs until end is called.
func (h *history) stream(c historyCaller) (end func()) {
	return h.streamAt(drawn(h, h.cluster.Members...), c)
}

func (h *history) streamAt(m *nodetest.Member, c historyCaller) (end func()) {
	ended := make(chan struct{})
	h.streamEnd.Store(&ended)
	response := h.begin(m, c, "?stream")
	if response.StatusCode != http.StatusOK {
		h.finish(c, response)
		return func() {}
	}
	h.steps = append(h.steps, "a stream of "+c.id+" begins")
	return func() {
		close(ended)
		h.finish(c, response)
	}
}

// begin sends the caller's request, and waits for the response's headers.
func (h *history) begin(m *nodetest.Member, c historyCaller, query string) *http.Response {
	h.catchUp()
	h.ahead.Add(int64(2 * time.Millisecond)) // refusals within one millisecond have no order
	method, path, secret, body := c.method, "/"+c.route+"/1"+query, c.secret, []byte{}
	switch c.via {
	case "proxy":
		method, path = "GET", fmt.Sprint("/api/v1/auth/verify?cost=", c.cost)
		if c.scope != "" {
			path += "&scope=" + c.scope
		}
	case "service":
		check := map[string]any{"credential": c.secret, "route": c.route, "method": c.method, "ip": c.address}
		if c.scope != "" {
			check["scope"] = c.scope
		}
		if c.cost == heldCost {
			check["hold"], check["ttl_seconds"] = c.cost, 3000
		} else if c.cost > 0 {
			check["cost"] = c.cost
		}
		body, _ = json.Marshal(check)
		method, path, secret = "POST", "/api/v1/keys/verify", h.service
	}
	request, _ := http.NewRequestWithContext(h.t.Context(), method, nodetest.PublicURL(m)+path, strings.NewReader(string(body)))
	request.Header = http.Header{"Authorization": {"Bearer " + secret}, "Content-Type": {"application/json"}}
	if c.via != "service" {
		request.Header.Set("X-Forwarded-For", c.address)
	}
	if c.via == "proxy" {
		request.Header.Set("X-Forwarded-Method", c.method)
		request.Header.Set("X-Forwarded-Uri", "/"+c.route+"/1")
	}
	response, err := (&http.Client{Timeout: time.Minute}).Do(request)
	if err != nil {
		h.t.Fatal(err)
	}
	return response
}

// finish reads a response to its end, and returns the request's record.
func (h *history) finish(c historyCaller, response *http.Response) requestlog.Record {
	defer response.Body.Close()
	if response.Header.Get("Retry-After") == "1" {
		h.retryAt = time.Now().Add(time.Second)
	}
	if _, err := io.Copy(io.Discard, response.Body); err != nil {
		h.t.Fatal(err)
	}
	var latest adminapi.Requests
	nodetest.WaitFor(h.t, "the request's record", func() error {
		nodetest.Exchange(h.t, "GET", h.url("/requests?limit=1"), "", nil, &latest, 200)
		if len(latest.Data) == 0 || latest.Data[0].RequestID != response.Header.Get("X-Request-Id") {
			return fmt.Errorf("the latest is %+v", latest.Data)
		}
		return nil
	})
	r := latest.Data[0]
	h.steps = append(h.steps, fmt.Sprintf("%s of %s, by %s: %s %s, cost %d, scope %q: %d %s", c.id, c.owner, c.via, c.method, c.route, c.cost, c.scope, r.Status, r.Code))
	h.sent[r.RequestID] = c
	if r.Code == "address_blocked" {
		return r // the node has not read the credential
	}
	for _, subject := range []string{c.id, r.Owner} {
		h.latest[subject] = r.RequestID
		if len(r.RefusedBy) > 0 {
			h.limited[subject] = c
		}
	}
	return r
}

func TestWhy_ALimitThatNoLongerAppliesIsHistory(t *testing.T) {
	t.Parallel()
	s := newSeller(t)
	s.apply(`plans = ["basic", "pro"]`, `plans = ["basic"]`)
	refused := s.call("small", "/data", 200, 200, 429).Get("X-Request-Id")
	s.post("/organizations/ORG/owners/small", map[string]any{"plan": "pro"})
	for _, subject := range []string{"small", refused} {
		var a explain.Answer
		nodetest.Exchange(t, "POST", s.url("/why"), "", explain.Question{Subject: subject}, &a, 200)
		listed := slices.ContainsFunc(a.Limits, func(l explain.Limit) bool { return l.Policy == "volume" })
		if listed || a.Next == nil || !a.Next.Passes || a.Refusals[0].Policy != "volume" {
			t.Errorf("%s: got %+v and %+v, want a request that passes, and volume only among the refusals", subject, a.Next, a)
		}
	}
	s.call("small", "/data", 200)
}

func TestWhy_PredictsFromAnotherNodesRequest(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t, 3, nodetest.WithConfig(nodetest.Generous))
	asked := &seller{t: t, m: c.Members[0]}
	key := asked.post("/keys", map[string]any{"name": "k", "rate_limit": map[string]any{"limit": 100, "window": "year"}})
	check := nodetest.PublicURL(c.Members[1]) + "/api/v1/auth/verify?cost=40"
	for _, passes := range []bool{true, false} {
		nodetest.Exchange(t, "GET", check, key["key"].(string), nil, nil, 200)
		var a explain.Answer
		nodetest.Exchange(t, "POST", asked.url("/why"), "", explain.Question{Subject: "k"}, &a, 200)
		if a.Next == nil || a.Next.Passes != passes {
			t.Fatalf("got %+v with %+v, want passes to be %t", a.Next, a.Limits, passes)
		}
	}
	nodetest.Exchange(t, "GET", check, key["key"].(string), nil, nil, 429)
}

// offer replaces the random settings with one policy, and returns a caller of the route chat.
func (h *history) offer(policy string) historyCaller {
	h.text = "plans.free.limit = 5000\nlimits.policies = [" + policy + "]\n"
	for _, name := range []string{"data", "chat"} {
		h.text += fmt.Sprintf("[[routes]]\nname = %q\npath = '/%[1]s'\nupstream = %q\nrules = [{ methods = ['GET'] }, { methods = ['POST'], scopes = ['events:write'] }]\n", name, h.upstream)
	}
	h.apply()
	c := *h.callers[1]
	c.via, c.method, c.route, c.address = "gateway", "GET", "chat", "192.0.2.1"
	return c
}

func TestWhy_CountsTheSlotsOfAllNodes(t *testing.T) {
	t.Parallel()
	h := newHistory(t, 3, 0)
	c, members := h.offer(`{ name = "parallel", by = ["owner"], routes = ["chat"], algorithm = "slots", limit = 2 }`), h.cluster.Members
	running := []func(){h.streamAt(members[0], c), h.streamAt(members[1], c)}
	h.send(c)
	want := []explain.Slots{{Policy: "parallel", Limit: 2, Taken: 2, Refusing: slotsTaken, Applies: true, Complete: true}}
	for i, m := range members {
		if a := h.why(m, c.owner); a.Next.Code != slotsTaken || !slices.Equal(a.Slots, want) {
			t.Errorf("node %d: got %+v and %+v, want a refusal and %+v", i, a.Next, a.Slots, want)
		}
	}
	for _, end := range running {
		end()
	}
	h.cluster.Stop(2)
	if p := h.why(h.m, c.owner).Next; !slices.Equal(p.Unchecked, []string{"parallel"}) {
		t.Errorf("without a node: got %+v, want parallel to be unchecked", p)
	}
}

func TestWhy_AFloodHidesNoStandingRefusal(t *testing.T) {
	t.Parallel()
	h := newHistory(t, 1, 0)
	c := h.offer(`{ name = "volume", by = ["owner"], routes = ["chat"], window = "month", limit = 1 }`)
	h.send(c)
	refused := h.send(c)
	c.method, c.route = "POST", "data"
	h.post("/keys/"+c.id, map[string]any{"scopes": []string{}})
	for range 2 * explain.MaxRecords {
		h.send(c)
	}
	h.post("/keys/"+c.id, map[string]any{"scopes": []string{"events:write"}})
	for _, subject := range []string{c.id, c.owner} {
		if p := h.why(h.m, subject).Next; p.Passes || p.RequestID != refused.RequestID {
			t.Errorf("%s: got %+v, want the refusal of %s", subject, p, refused.RequestID)
		}
	}
}
