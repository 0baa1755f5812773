package prepaid_test

import (
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/policy"
	"sluice/authapi/replica"
	"sluice/limiter/quota"
	"sluice/raftfsm/state"
)

// retryShop sells 100 credits, and holds them at one of the two endpoints. A customer may send two requests an hour.
type retryShop struct {
	*shop
	balance, path string
	body          func(units int) object
	idField       string
}

func atBothEndpoints(t *testing.T, test func(*testing.T, *retryShop)) {
	t.Parallel()
	for _, endpoint := range []string{"holds", "verify"} {
		t.Run(endpoint, func(t *testing.T) {
			t.Parallel()
			s := &retryShop{shop: openShopWith(t, func(c *authapi.Config) {
				rate := apitest.PolicyBy("rate", apitest.Window(2, 3600), policy.ByOwner)
				c.Limit.Policies = []policy.Policy{apitest.Balance("credits", policy.ByOwner), rate}
			})}
			s.balance, _ = s.funded("owner", "acme")
			s.path, s.idField = s.balance+"/holds", "id"
			s.body = func(units int) object { return object{"amount": units, "on_expiry": "charge"} }
			if endpoint == "verify" {
				key := s.key(object{"owner": "acme"})
				s.path, s.idField = "/keys/verify", "hold_id"
				s.body = func(units int) object { return object{"credential": key, "hold": units} }
			}
			test(t, s)
		})
	}
}

func (s *retryShop) send(key string, units int) apitest.Answer {
	return s.Send("POST", "/api/v1"+s.path, s.backend, s.body(units), "Idempotency-Key", key)
}

// interrupt opens a hold whose response is never stored, and returns the response that the client has missed.
func (s *retryShop) interrupt(key string, units int) object {
	s.T.Helper()
	s.Cluster.SetOnPropose(func(cmd state.Command) (bool, error) {
		if cmd.CommandType() == state.TypeEndClaim {
			return false, errors.New("the node has died")
		}
		return false, nil
	})
	defer s.Cluster.SetOnPropose(nil)
	return s.send(key, units).Object(s.T)
}

// wantReplay checks that a retry gets a hold, and returns its response.
func (s *retryShop) wantReplay(a apitest.Answer, id any) object {
	s.T.Helper()
	got := a.Object(s.T)
	if a.Status >= 300 || got[s.idField] == nil || got[s.idField] != id || a.Header.Get("Idempotency-Replayed") != "true" {
		s.T.Fatalf("got %d %s with %v, want a replay of the hold %v", a.Status, a.Body, a.Header, id)
	}
	return got
}

// lose lets a hold's command fail with an unknown outcome. The command reaches the log just before the node begins to release the
// hold. The node then pauses until resume is called.
func (s *retryShop) lose(key string, units int) (id string, resume func()) {
	s.T.Helper()
	var lost state.ChangeHold
	s.Cluster.SetOnPropose(func(cmd state.Command) (bool, error) {
		hold, ok := cmd.(state.ChangeHold)
		if !ok {
			return false, nil
		}
		lost = hold
		s.Cluster.SetUnavailable(replica.ErrNoLeader)
		return false, state.ErrUnknown
	})
	s.Want(s.send(key, units), 503, "cluster_unavailable")
	s.Cluster.SetOnPropose(nil)
	paused, resumed := make(chan struct{}), make(chan struct{})
	s.Cluster.BeforeNext(state.TypeChangeHold, func() {
		if _, err := s.Cluster.Propose(s.T.Context(), [16]byte([]byte(key+strings.Repeat(".", 16))), lost); err != nil {
			s.T.Error(err)
		}
		close(paused)
		<-resumed
	})
	resume = sync.OnceFunc(func() { close(resumed) })
	s.T.Cleanup(resume)
	s.Cluster.SetUnavailable(nil)
	select {
	case <-paused:
	case <-time.After(apitest.Timeout):
		s.T.Fatal("the node does not release the hold")
	}
	change, err := quota.Decode[quota.HoldChange](lost.Change)
	if err != nil {
		s.T.Fatal(err)
	}
	return quota.FormatHoldID(change.ID), resume
}

// awaitRelease waits until the node has tried to free a key.
func (s *retryShop) awaitRelease(resume func()) {
	freed := make(chan struct{}, 1)
	s.Cluster.SetOnPropose(func(cmd state.Command) (bool, error) {
		if end, ok := cmd.(state.EndClaim); ok && end.Answer.Status == 0 {
			freed <- struct{}{}
		}
		return false, nil
	})
	resume()
	apitest.Eventually(s.T, "the key is freed", func() bool { return len(freed) > 0 })
	s.Cluster.SetOnPropose(nil)
}

// The hold has the whole balance, and has used up the rate.
func TestRetry_GetsTheHoldOfADeadNode(t *testing.T) {
	atBothEndpoints(t, func(t *testing.T, s *retryShop) {
		s.call("POST", "/holds/"+s.send("earlier", 1).Object(t)[s.idField].(string)+"/settle", object{"cost": 0}, 200)
		missed := s.interrupt("a", 100)
		s.Want(s.send("a", 99), 422, "idempotency_key_reused")
		s.Clock.Advance(time.Second)
		for range 2 {
			got := s.wantReplay(s.send("a", 100), missed[s.idField])
			delete(missed, "rate_limit") // a dry run's estimate
			apitest.WantFields(t, got, missed)
		}
		s.wantFigures(s.balance, object{"held": 100.0, "spent": 0.0})
		s.call("POST", "/holds/"+missed[s.idField].(string)+"/settle", object{"cost": 60}, 200)
		s.wantFigures(s.balance, object{"held": 0.0, "spent": 60.0})
	})
}

func TestRetry_SpendsNothing(t *testing.T) {
	atBothEndpoints(t, func(t *testing.T, s *retryShop) {
		missed := s.interrupt("a", 30)
		s.wantReplay(s.send("a", 30), missed[s.idField])
		if a := s.send("b", 70); a.Object(t)[s.idField] == nil {
			t.Errorf("the second request got %s, want the rest of the balance and of the rate", a.Body)
		}
	})
}

// Another node's retry reaches the log first.
func TestRetry_TwoAtOnceGetOneResponse(t *testing.T) {
	atBothEndpoints(t, func(t *testing.T, s *retryShop) {
		missed := s.interrupt("a", 30)
		var other state.Command
		s.Cluster.SetOnPropose(func(cmd state.Command) (bool, error) {
			if cmd.CommandType() != state.TypeEndClaim {
				return false, nil
			}
			other = cmd
			return false, state.ErrUnavailable
		})
		s.Want(s.send("a", 30), 503, "cluster_unavailable")
		s.Cluster.SetOnPropose(nil)
		s.Cluster.BeforeNext(state.TypeEndClaim, func() {
			if result, err := s.Cluster.Propose(t.Context(), [16]byte{1}, other); err != nil || result.Refused != "" {
				t.Errorf("the other retry got %+v, %v", result, err)
			}
		})
		s.wantReplay(s.send("a", 30), missed[s.idField])
		s.wantFigures(s.balance, object{"held": 30.0})
	})
}

func TestRetry_KeepsItsHoldWhenThePausedNodeResumes(t *testing.T) {
	atBothEndpoints(t, func(_ *testing.T, s *retryShop) {
		id, resume := s.lose("a", 30)
		s.wantReplay(s.send("a", 30), id)
		s.awaitRelease(resume)
		_, resume = s.lose("b", 1) // the node releases holds in order, so it has finished with the first one
		s.awaitRelease(resume)
		s.wantFigures(s.balance, object{"held": 30.0})
		s.call("POST", "/holds/"+id+"/settle", object{"cost": 20}, 200)
	})
}

// The paused node resumes between the retry's look at the hold and its command.
func TestRetry_NeverGetsAReleasedHold(t *testing.T) {
	atBothEndpoints(t, func(t *testing.T, s *retryShop) {
		id, resume := s.lose("a", 100)
		s.Cluster.BeforeNext(state.TypeEndClaim, func() { s.awaitRelease(resume) })
		s.Want(s.send("a", 100), 409, "idempotency_key_in_use")
		if got := s.send("a", 100).Object(t)[s.idField]; got == nil || got == id {
			t.Errorf("the next retry got the hold %v, want a new one", got)
		}
		s.wantFigures(s.balance, object{"held": 100.0, "spent": 0.0})
	})
}

func TestRetry_NeverGetsAnEndedHold(t *testing.T) {
	atBothEndpoints(t, func(t *testing.T, s *retryShop) {
		settled := s.interrupt("settled", 10)[s.idField].(string)
		s.Cluster.BeforeNext(state.TypeEndClaim, func() { s.call("POST", "/holds/"+settled+"/settle", object{"cost": 0}, 200) })
		s.Want(s.send("settled", 10), 409, "idempotency_key_in_use")
		s.Want(s.send("settled", 10), 409, "conflict")

		expired, _ := quota.ParseHoldID(s.interrupt("expired", 30)[s.idField].(string))
		s.Clock.Advance(301 * time.Second)
		s.Want(s.send("expired", 30), 409, "conflict")
		if _, err := s.Cluster.Propose(t.Context(), [16]byte{}, state.SweepBalances{Sweep: quota.Encode(quota.Sweep{Holds: []quota.HoldID{expired}})}); err != nil {
			t.Fatal(err)
		}
		s.Want(s.send("expired", 30), 409, "conflict")
		s.wantFigures(s.balance, object{"held": 0.0, "spent": map[string]float64{"id": 30, "hold_id": 0}[s.idField]})
	})
}
