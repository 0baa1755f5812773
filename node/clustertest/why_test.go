package clustertest_test

import (
	"cmp"
	"encoding/json"
	"flag"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"sluice/authapi/explain"
	"sluice/limiter/longtest"
	"sluice/node"
	"sluice/node/adminapi"
	"sluice/node/nodetest"
)

var histories = flag.Uint64("histories", 1, "how many seeds TestWhy_Histories_Long plays")

func TestWhy_Histories(t *testing.T) {
	t.Parallel()
	playHistory(t, 0, 80)
}

func TestWhy_Histories_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	for seed := range *histories {
		t.Run(fmt.Sprint("seed=", seed+1), func(t *testing.T) { playHistory(t, seed+1, 300) })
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
}

// historyCaller is a key or a user, with the request that it repeats.
type historyCaller struct {
	id, secret, owner  string
	via, method, route string
	cost               int
	scope              string
}

// heldCost is the cost for which a service takes a hold, and never settles it.
const heldCost = 11

var historyOwners = []string{"ann", "bob", "cyd"}

func drawn[T any](h *history, values ...T) T { return values[h.random.IntN(len(values))] }

// playHistory asks for a prediction after each change, and then sends the request.
func playHistory(t *testing.T, seed uint64, steps int) {
	h := newHistory(t, seed)
	seen := map[string]int{}
	for range steps {
		c := drawn(h, h.callers...)
		subject := c.id
		if c.via == "" || h.random.IntN(3) == 0 {
			c.via, c.method, c.route = drawn(h, "gateway", "gateway", "proxy", "service"), drawn(h, "GET", "POST"), drawn(h, "data", "chat")
			c.cost, c.scope = drawn(h, 0, 0, 9, heldCost, 60), drawn(h, "", "", "events:write")
			if c.owner == "" && c.via == "service" {
				c.via = "proxy"
			}
			h.send(c)
			subject = cmp.Or(c.owner, c.id) // this is its owner's latest request too
		}
		h.change(c)
		if subject != c.owner {
			subject = c.id
		}
		var a explain.Answer
		nodetest.Exchange(t, "POST", h.url("/why"), "", explain.Question{Subject: subject}, &a, 200)
		code, refusedBy := h.send(c)
		p := a.Next
		if p == nil || p.Passes != (code == "") || p.Code != code || !containsAll(p.RefusedBy, refusedBy) || len(p.Unchecked) > 0 {
			t.Fatalf("seed %d: why %s predicts %+v, but the request gets %q by %q\nlimits %+v\nbalances %+v\nthe last steps:\n%s",
				seed, subject, p, code, refusedBy, a.Limits, a.Balances, strings.Join(h.steps[max(len(h.steps)-20, 0):], "\n"))
		}
		seen[code]++
	}
	t.Logf("outcomes: %v", seen)
	for _, code := range []string{"", "rate_limit_exceeded", "insufficient_balance", "insufficient_scope", "invalid_credential"} {
		if seen[code] == 0 {
			t.Errorf("seed %d: no request got %q, so the history proves too little: %v", seed, code, seen)
		}
	}
}

// containsAll is enough for policies, because the limiter may stop at the first one that refuses.
func containsAll(have, want []string) bool {
	return !slices.ContainsFunc(want, func(name string) bool { return !slices.Contains(have, name) })
}

func newHistory(t *testing.T, seed uint64) *history {
	type object = map[string]any
	upstream := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("X-Cost", "45") }))
	t.Cleanup(upstream.Close)
	// The clock starts at a full hour, so that no window ends between a prediction and its request.
	ahead := time.Until(time.Now().Truncate(time.Hour).Add(time.Hour))
	clock := func(int) func() time.Time { return func() time.Time { return time.Now().Add(ahead) } }
	m := nodetest.Start(t, 1, nodetest.WithClock(clock), nodetest.WithConfig(func(i int, cfg *node.Config) {
		nodetest.Generous(i, cfg)
		cfg.TrustedProxies = []string{"127.0.0.0/8"}
	})).Members[0]
	anna := nodetest.SignUp(t, m, "anna")
	h := &history{seller: &seller{t: t, m: m, org: anna.Org}, random: rand.New(rand.NewPCG(seed, 0)), upstream: upstream.URL, balances: map[string]string{}}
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
		fmt.Sprintf(`{ name = "credits", by = ["owner"], routes = ["chat"], algorithm = "balance", prices = [{ cost = %d }] }`, drawn(h, 1, 30, 100)),
	}
	for _, optional := range []string{
		`{ name = "trial", by = ["owner"], plans = ["free"], window = "month", limit = 15 }`,
		`{ name = "writes", by = ["key", "route", "address"], methods = ["POST"], routes = ["data", "chat"], limit = 12, ` + hourly + ` }`,
		`{ name = "tokens", by = ["owner"], routes = ["data"], window = "month", limit = 100, cost_header = "X-Cost", hold = 8 }`,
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
	switch kind := h.random.IntN(8); {
	case kind == 0 || c.owner == "":
		h.changeSettings()
	case kind == 1:
		post(owner, object{"plan": drawn(h, "free", "business")})
	case kind == 2:
		post(owner, object{"overrides": drawn(h, []object{}, []object{{"policy": drawn(h, "volume", "api_key"), "limit": drawn(h, 0, 10, 3000)}})})
	case kind == 3:
		post("/balances/"+h.balances[c.owner]+"/grants", object{"amount": drawn(h, 5, 50, 120), "reference": fmt.Sprint(len(h.steps))})
	case kind == 4:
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
func (h *history) send(c *historyCaller) (code string, refusedBy []string) {
	method, path, secret, body := c.method, "/"+c.route+"/1", c.secret, []byte{}
	switch c.via {
	case "proxy":
		method, path = "GET", fmt.Sprint("/api/v1/auth/verify?cost=", c.cost)
		if c.scope != "" {
			path += "&scope=" + c.scope
		}
	case "service":
		check := map[string]any{"credential": c.secret, "route": c.route, "method": c.method, "scope": c.scope}
		if c.cost == heldCost {
			check["hold"], check["ttl_seconds"] = c.cost, 3000
		} else if c.cost > 0 {
			check["cost"] = c.cost
		}
		body, _ = json.Marshal(check)
		method, path, secret = "POST", "/api/v1/keys/verify", h.service
	}
	request, _ := http.NewRequestWithContext(h.t.Context(), method, nodetest.PublicURL(h.m)+path, strings.NewReader(string(body)))
	request.Header = http.Header{"Authorization": {"Bearer " + secret}, "Content-Type": {"application/json"}}
	if c.via == "proxy" {
		request.Header.Set("X-Forwarded-Method", c.method)
		request.Header.Set("X-Forwarded-Uri", "/"+c.route+"/1")
	}
	response, err := (&http.Client{Timeout: time.Minute}).Do(request)
	if err != nil {
		h.t.Fatal(err)
	}
	response.Body.Close()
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
	return r.Code, r.RefusedBy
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
