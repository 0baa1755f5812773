package routes_test

import (
	"cmp"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/limiter/base/longtest"
	"sluice/limiter/quota"
	"sluice/node/config"
	"sluice/raftfsm/state"
)

// This file sells a model with settings as operators write them, and compares each bill with the response.

// Each response of the model has 1,000 tokens of input and 200 of output.
const (
	statedTokens  = `{"prompt_tokens":1000,"completion_tokens":200,"total_tokens":1200}`
	writtenCost   = 77_777
	tokenSheet    = "token_prices = { input = 3_000_000, output = 15_000_000 }\n"
	costOfTokens  = 6000
	creditsPolicy = "[[limits.policies]]\nname = 'credits'\nalgorithm = 'balance'\nby = ['owner']\nroutes = ['model']\n"
)

// modelShop is a gateway in front of a model. The header X-Kind of a request chooses the model's response.
type modelShop struct {
	*apitest.API
	node     config.Config
	upstream string
	proceed  chan struct{} // a late response waits for it
	owners   int
}

func newModelShop(t *testing.T) *modelShop {
	s := &modelShop{node: plainNode(t), proceed: make(chan struct{}, 1)}
	s.upstream = apitest.StartUpstream(t, s.respond)
	s.API = apitest.StartRealTime(t, func(c *authapi.Config) { apitest.UseLog(t, c) })
	s.Cluster.PutOrganization(state.Organization{ID: "org_1", Seller: true, CreatedAt: 1})
	return s
}

func (s *modelShop) respond(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	kind := r.Header.Get("X-Kind")
	if kind == "late" {
		select {
		case <-s.proceed:
		case <-r.Context().Done():
		}
	}
	w.Header().Set("Content-Type", "application/json")
	switch kind {
	case "streamed":
		w.Header().Set("Content-Type", "text/event-stream")
		fmt.Fprint(w, `data: {"choices":[{"delta":{"content":"a"},"finish_reason":"stop"}]}`+"\n\n")
		if strings.Contains(string(body), "include_usage") {
			fmt.Fprint(w, `data: {"choices":[],"usage":`+statedTokens+"}\n\n")
		}
		fmt.Fprint(w, "data: [DONE]\n\n")
	case "broken":
		panic(http.ErrAbortHandler)
	case "without a usage":
		fmt.Fprint(w, `{"data":[]}`)
	default:
		fmt.Fprint(w, `{"usage":`+statedTokens+"}")
	}
}

// apply puts new settings into force, unless they are refused.
func (s *modelShop) apply(text string) (accepted bool) {
	live := applied(s.T, s.node, "limits.api_key.limit = 1000000\n"+text)
	if live.Config.Refuse(config.Check(config.Inputs{Live: live})) != nil {
		return false
	}
	api, err := live.Config.APILive()
	if err == nil {
		err = s.Server.SetLive(api)
	}
	if err != nil {
		s.T.Fatal(err)
	}
	return true
}

// customer returns the key and the balance of a new customer.
func (s *modelShop) customer(credits int64) (key string, balance quota.BalanceName) {
	s.owners++
	balance = quota.BalanceName{Organization: "org_1", Policy: "credits", By: quota.ByOwner, Subject: fmt.Sprint("owner", s.owners)}
	s.Grant(balance, credits)
	return s.PutKey(func(k *state.APIKey) { k.Owner = balance.Subject }), balance
}

// wantSpent waits until no request holds credits of a balance, and compares what it has spent.
func (s *modelShop) wantSpent(balance quota.BalanceName, want int64, of string) {
	s.T.Helper()
	apitest.WaitFor(s.T, func() error {
		if got := s.Statement(balance); got.Spent != want || got.Held != 0 {
			return fmt.Errorf("%s: got %+v, want %d spent", of, got, want)
		}
		return nil
	})
}

func TestBilling_ARequestPaysWhatIsStatedOrWritten(t *testing.T) {
	t.Parallel()
	seeds := uint64(24)
	if longtest.Enabled() {
		seeds *= 10
	}
	s, results := newModelShop(t), map[bool]int{}
	for seed := range seeds {
		random := rand.New(rand.NewPCG(seed, 0))
		path, asks := pick(random, "/v1/chat/completions", "/chat", "/v1"), pick(random, "", "", ", include_usage = true")
		source := pick(random, tokenSheet, tokenSheet, "cost_fields = ['usage.total_tokens']\n")
		fallback := pick(random, "", fmt.Sprintln("cost_default =", writtenCost), fmt.Sprintln("cost_default =", writtenCost))
		settings := func(more string) string {
			return routeList(fmt.Sprintf("name = 'model', path = %q, upstream = %q, rules = [{ methods = ['POST'] }]", path, s.upstream)+asks+more) +
				creditsPolicy + source + fallback
		}
		accepted := s.apply(settings(""))
		results[accepted]++
		if !accepted {
			continue
		}
		stated, target := int64(costOfTokens), path
		if source != tokenSheet {
			stated = 1200
		}
		if path == "/v1" {
			target = "/v1/chat/completions"
		}
		for _, kind := range []string{"plain", "streamed", "broken", "without a usage", "late"} {
			if kind == "late" {
				s.apply(settings(", timeout = '1ms', idle_timeout = '1m'"))
			}
			key, balance := s.customer(1_000_000)
			a := s.Do("POST", target, `{"stream":true}`, "X-API-Key", key, "X-Kind", kind)
			want := stated
			switch unasked := kind == "streamed" && path == "/chat" && asks == ""; {
			case kind == "broken":
				want = 0
			case kind == "without a usage", unasked && source != tokenSheet: // such fields need not be a model's
				want = writtenCost
			case kind == "late":
				s.Want(a, http.StatusGatewayTimeout, "")
				s.proceed <- struct{}{}
			}
			s.wantSpent(balance, want, fmt.Sprintf("seed %d, %s, after %d, under\n%s", seed, kind, a.Status, settings("")))
		}
	}
	if results[true] == 0 || results[false] == 0 {
		t.Errorf("%d settings were accepted, and %d refused", results[true], results[false])
	}
}

func TestBilling_ABalanceOwesAtMostOneResponse(t *testing.T) {
	t.Parallel()
	s := newModelShop(t)
	route := fmt.Sprintf("name = 'model', path = '/v1', upstream = %q, rules = [{ methods = ['POST'] }]", s.upstream)
	if !s.apply(routeList(route) + creditsPolicy + tokenSheet + fmt.Sprintln("cost_default =", costOfTokens)) {
		t.Fatal("the settings are refused")
	}
	for _, credits := range []int64{1, 100, costOfTokens, 3*costOfTokens + 1, 40*costOfTokens - 1} {
		key, balance := s.customer(credits)
		var mu sync.Mutex
		var served int64
		send := func() int {
			status := s.Do("POST", "/v1/chat/completions", "{}", "X-API-Key", key).Status
			mu.Lock()
			defer mu.Unlock()
			if status == http.StatusOK {
				served++
			}
			return status
		}
		var all sync.WaitGroup
		for range 200 {
			all.Go(func() { send() })
		}
		all.Wait()
		apitest.Eventually(t, "the last credit to be spent", func() bool { return send() == http.StatusPaymentRequired })
		if want := (credits + costOfTokens - 1) / costOfTokens; served != want {
			t.Errorf("%d credits have bought %d responses, want %d", credits, served, want)
		}
		s.wantSpent(balance, served*costOfTokens, fmt.Sprint(credits, " credits"))
	}
}

func TestBilling_APricedRouteWaitsTenMinutes(t *testing.T) {
	t.Parallel()
	const model = "name = 'model', path = '/v1', rules = [{ methods = ['POST'] }]" + toApp
	for more, want := range map[string]string{"": "10m 10m", ", timeout = '30s'": "30s 30s", ", idle_timeout = '5s'": "10m 5s"} {
		live := applied(t, plainNode(t), routeList(model+more, "path = '/other'"+toOther+plain)+creditsPolicy+tokenSheet+"cost_default = 1")
		priced, other := live.Config.Routes[0], live.Config.Routes[1]
		if got := fmt.Sprint(priced.Timeout, " ", priced.IdleTimeout); got != want || other.Timeout.String() != "30s" {
			t.Errorf("%s: got %s, and %s at the other route; want %s and 30s", cmp.Or(more, "no timeout"), got, other.Timeout, want)
		}
	}
}
