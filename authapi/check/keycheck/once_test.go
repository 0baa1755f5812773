package keycheck_test

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/policy"
	"sluice/authapi/replica"
	"sluice/limiter/quota"
	"sluice/raftfsm/state"
)

func TestKeyVerify_ARetryHoldsOnce(t *testing.T) {
	t.Parallel()
	for _, call := range []string{"verify", "verify-many"} {
		e := apitest.StartAccounts(t, func(c *authapi.Config) {
			apitest.UseLog(t, c)
			c.Limit.Policies = []policy.Policy{apitest.Balance("credits", policy.ByOwner)}
		})
		service, key := e.PutKey(nil, "*"), e.PutKey(func(k *state.APIKey) { k.Owner = "acme" }, "events:read")
		name := quota.BalanceName{Organization: "org_1", Policy: "credits", By: quota.ByOwner, Subject: "acme"}
		hold := func(once string, units int, code string, held int64) apitest.Answer {
			t.Helper()
			body := object{"credential": key, "hold": units}
			if call == "verify-many" {
				body = object{"checks": []object{{"credential": "unknown"}, body}}
			}
			a := e.Send("POST", "/api/v1/keys/"+call, service, body, "Idempotency-Key", once)
			if got := e.Statement(name).Held; !strings.Contains(a.Body, `"code":"`+code) || got != held {
				t.Fatalf("%s: got %s and %d held, want %s and %d", call, a.Body, got, code, held)
			}
			return a
		}
		e.Grant(name, 10)
		hold("a", 500, "insufficient_balance", 0)
		e.Grant(name, 990)
		first := hold("a", 500, "valid", 500)
		hold("a", 500, "valid", 500)
		hold("a", 501, "idempotency_key_reused", 500)
		hold("b", 500, "valid", 1000)
		again := hold("a", 500, "valid", 1000)
		if strings.TrimSpace(again.Body) != first.Body || again.Header.Get("Idempotency-Replayed") != "true" {
			t.Errorf("%s: the retry got %s, want a replay of %s", call, again.Body, first.Body)
		}

		e.Cluster.SetOnPropose(func(cmd state.Command) (bool, error) {
			if cmd.CommandType() == state.TypeClaimRequest {
				t.Errorf("%s: a stranger has caused a write", call)
			}
			return false, nil
		})
		key = "a stranger's"
		hold("c", 1, "invalid_credential", 1000)
	}
}

func TestKeyVerify_RefusesAHoldWhoseAnswerCannotBeStored(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, func(c *authapi.Config) {
		apitest.UseLog(t, c)
		c.Limit.Policies = []policy.Policy{apitest.Balance("credits", policy.ByOwner)}
	})
	p := e.Register()
	service := apitest.SecretOf(e.KeyWith(p.Token, p.Org, nil))
	key := apitest.SecretOf(e.KeyWith(p.Token, p.Org, object{"owner": "acme"}))
	name := quota.BalanceName{Organization: p.Org, Policy: "credits", By: quota.ByOwner, Subject: "acme"}
	e.Grant(name, 1000)
	if _, err := e.Cluster.Propose(t.Context(), [16]byte{}, state.PruneEnded{MaxTenantBytes: 1}); err != nil {
		t.Fatal(err)
	}
	hold := func(once string) apitest.Answer {
		return e.Send("POST", "/api/v1/keys/verify", service, object{"credential": key, "hold": 100}, "Idempotency-Key", once)
	}
	e.Want(hold("stored"), 200, "")
	e.Want(hold("not-stored"), 429, "too_many_idempotency_keys")
	e.Want(hold("stored"), 200, "")
	if held := e.Statement(name).Held; held != 100 {
		t.Errorf("%d are held, want 100", held)
	}
}

// holdShop has a customer with 1,000 credits, and a rate of four requests.
type holdShop struct {
	*apitest.API
	service, key string
	balance      quota.BalanceName
}

func openHoldShop(t *testing.T) *holdShop {
	s := &holdShop{balance: quota.BalanceName{Organization: "org_1", Policy: "credits", By: quota.ByOwner, Subject: "acme"}}
	s.API = apitest.StartAccounts(t, func(c *authapi.Config) {
		apitest.UseLog(t, c)
		c.Limit.Policies = []policy.Policy{apitest.Balance("credits", policy.ByOwner), apitest.PolicyBy("rate", apitest.Window(4, 3600), policy.ByOwner)}
	})
	s.service, s.key = s.PutKey(nil, "*"), s.PutKey(func(k *state.APIKey) { k.Owner = "acme" }, "events:read")
	s.Grant(s.balance, 1000)
	return s
}

// hold wants an answer with a code. once is the Idempotency-Key, or "".
func (s *holdShop) hold(once string, units int, code string) apitest.Answer {
	s.T.Helper()
	var header []string
	if once != "" {
		header = []string{"Idempotency-Key", once}
	}
	a := s.Send("POST", "/api/v1/keys/verify", s.service, object{"credential": s.key, "hold": units}, header...)
	if !strings.Contains(a.Body, `"code":"`+code) {
		s.T.Fatalf("got %s, want %s", a.Body, code)
	}
	return a
}

func (s *holdShop) wantReplay(a apitest.Answer) {
	s.T.Helper()
	if a.Header.Get("Idempotency-Replayed") != "true" || !strings.Contains(a.Body, `"hold_id":"hld_`) {
		s.T.Errorf("got %s, want the hold of the first call", a.Body)
	}
}

func TestKeyVerify_ARefusedHoldWritesNothingForItsKey(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		held  []int
		units int
		code  string
	}{
		"too few credits":  {nil, 1001, "insufficient_balance"},
		"credits are held": {[]int{1000}, 1, "balance_held"},
		"over the rate":    {[]int{1, 1, 1, 1}, 1, "rate_limit_exceeded"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := openHoldShop(t)
			for i, units := range tt.held {
				s.hold(fmt.Sprint("earlier-", i), units, "valid")
			}
			var writes atomic.Int64
			s.Cluster.SetOnPropose(func(cmd state.Command) (bool, error) {
				if slices.Contains([]uint16{state.TypeChangeHold, state.TypeClaimRequest, state.TypeEndClaim}, cmd.CommandType()) {
					writes.Add(1)
				}
				return false, nil
			})
			s.hold("", tt.units, tt.code)
			want := writes.Swap(0)
			s.hold("refused", tt.units, tt.code)
			if got := writes.Load(); got != want {
				t.Errorf("got %d writes, want %d", got, want)
			}
		})
	}
}

// failHold lets a call's hold fail with err before it reaches the log. It returns a step that applies the command after all.
func (s *holdShop) failHold(once string, units int, err error) (applyLate func()) {
	proposed := make(chan state.Command, 1)
	s.Cluster.SetOnPropose(func(cmd state.Command) (bool, error) {
		if cmd.CommandType() != state.TypeChangeHold {
			return false, nil
		}
		proposed <- cmd
		s.Cluster.SetUnavailable(replica.ErrNoLeader)
		return false, err
	})
	s.hold(once, units, "cluster_unavailable")
	s.Cluster.SetOnPropose(nil)
	if len(proposed) == 0 {
		s.T.Fatal("the call has proposed no hold")
	}
	return func() {
		if _, err := s.Cluster.Propose(s.T.Context(), [16]byte{1}, <-proposed); err != nil {
			s.T.Error(err)
		}
	}
}

// The same call reaches the log through another node, after this node has looked for its key.
func TestKeyVerify_OfTwoRunningCallsOneHolds(t *testing.T) {
	t.Parallel()
	s := openHoldShop(t)
	otherNode := s.failHold("a", 300, state.ErrUnavailable)
	s.Cluster.SetUnavailable(nil)
	s.Cluster.BeforeNext(state.TypeChangeHold, otherNode)
	s.wantReplay(s.hold("a", 300, "valid"))
	if held, next := s.Statement(s.balance).Held, s.hold("b", 1, "valid").Body; held != 300 || !strings.Contains(next, `"limit":4,"remaining":3`) {
		t.Errorf("%d are held, and the next call got %s; want 300, and a rate that only the next call has spent", held, next)
	}
}

func TestKeyVerify_AnUnconfirmedHoldFreesItsKey(t *testing.T) {
	t.Parallel()
	s := openHoldShop(t)
	applyLate := s.failHold("a", 1000, state.ErrUnknown)
	var applied atomic.Bool
	s.Cluster.BeforeNext(state.TypeChangeHold, func() { // just before the release
		applyLate()
		applied.Store(true)
	})
	s.Cluster.SetUnavailable(nil)
	apitest.Eventually(t, "the release of the hold and of its key", func() bool {
		if !applied.Load() {
			return false
		}
		answers, _ := s.Cluster.Answers(nil, 1)
		return s.Statement(s.balance).Held == 0 && len(answers) == 0
	})
	s.hold("a", 1000, "valid")
}

// The node repeats a command whose outcome it has not learned. That must not look like a second call.
func TestKeyVerify_ARepeatedCommandKeepsItsClaim(t *testing.T) {
	t.Parallel()
	s := openHoldShop(t)
	s.Cluster.SetOnPropose(func(cmd state.Command) (bool, error) {
		if cmd.CommandType() == state.TypeChangeHold {
			return true, state.ErrUnknown
		}
		return false, nil
	})
	if first, again := s.hold("a", 300, "valid").Body, s.hold("a", 300, "valid").Body; strings.TrimSpace(again) != first {
		t.Errorf("the retry got %s, want %s", again, first)
	}
	if held := s.Statement(s.balance).Held; held != 300 {
		t.Errorf("%d are held, want 300", held)
	}
}

// This node refuses a call whose first attempt is in the log, but has not been applied here.
func TestKeyVerify_ARefusalWaitsForTheFirstCall(t *testing.T) {
	t.Parallel()
	s := openHoldShop(t)
	otherNode := s.failHold("a", 300, state.ErrUnavailable)
	s.Cluster.SetUnavailable(nil)
	for range 4 {
		s.hold("", 1, "valid")
	}
	s.Cluster.OnCatchUp = sync.OnceFunc(otherNode)
	s.wantReplay(s.hold("a", 300, "valid"))
}
