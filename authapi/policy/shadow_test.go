package policy_test

import (
	"math/rand/v2"
	"slices"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/apitest/limitstest"
	"sluice/authapi/edge/refusal"
	"sluice/authapi/policy"
	"sluice/authapi/traffic/requestlog"
	"sluice/limiter"
	"sluice/raftfsm/state"
)

// slowPeer makes the charges of org_1 under one rule wait until loan is closed.
type slowPeer struct {
	*limitstest.Limits
	rule limiter.Rule
	loan chan struct{}
}

func (l slowPeer) Take(charges []limiter.Charge, verdicts []limiter.Verdict) limiter.Outcome {
	if charges[0].Rule == l.rule && charges[0].Tenant == policy.TenantOf(l, "org_1") {
		<-l.loan
	}
	return l.Limits.Take(charges, verdicts)
}

func TestShadow_WaitsOfOneCustomerHoldUpNoOther(t *testing.T) {
	t.Parallel()
	rule, loan := apitest.Window(77, 60), make(chan struct{})
	defer close(loan)
	e := apitest.Start(t, func(c *authapi.Config) {
		c.Limits = slowPeer{c.Limits.(*limitstest.Limits), rule, loan}
		c.Limit.Policies = []policy.Policy{{Name: "trial", By: []policy.Dimension{policy.ByKey}, Rule: rule, Shadow: true}}
	})
	e.Limits.WouldWait.Store(true)
	for range 1100 {
		e.Want(e.VerifyBearer(e.PutKey(nil, "events:read")), 200, "")
	}
	dropped := e.Server.Edge.Live().ShadowCounts()[0].Undecided
	e.PutOrganization("org_2", "")
	e.Want(e.VerifyBearer(e.PutKey(func(k *state.APIKey) { k.OrganizationID = "org_2" }, "events:read")), 200, "")
	apitest.Eventually(t, "the other customer's decision", func() bool { return e.Server.Edge.Live().ShadowCounts()[0].Admitted == 1 })
	if now := e.Server.Edge.Live().ShadowCounts()[0].Undecided; dropped == 0 || now != dropped {
		t.Errorf("%d decisions of the flood are dropped, and %d in all; want some of the flood and no other", dropped, now)
	}
}

func TestShadow_TheRecordNamesWhoWouldRefuse(t *testing.T) {
	t.Parallel()
	limits := map[string]int64{"strict": 1, "lenient": 3}
	e := apitest.Start(t, func(c *authapi.Config) {
		for _, name := range []string{"lenient", "strict"} {
			c.Limit.Policies = append(c.Limit.Policies,
				policy.Policy{Name: name, By: []policy.Dimension{policy.ByKey}, Rule: apitest.Window(limits[name], 60), Shadow: true})
		}
	})
	keys, sent := []string{e.PutKey(nil, "events:read"), e.PutKey(nil, "events:read"), e.PutKey(nil, "events:read")}, [3]int64{}
	random := rand.New(rand.NewPCG(1, 0))
	for range 15 {
		i := random.IntN(len(keys))
		sent[i]++
		var want []string
		for _, name := range []string{"lenient", "strict"} {
			if sent[i] > limits[name] {
				want = append(want, name)
			}
		}
		a := e.VerifyBearer(keys[i])
		e.Want(a, 200, "")
		var records []requestlog.Record
		apitest.Eventually(t, "the record", func() bool {
			records = e.Server.Edge.RequestLog().Find(requestlog.Filter{Request: a.Header.Get("X-Request-Id")}, "", 1).Records
			return len(records) == 1
		})
		if r := records[0]; !slices.Equal(r.ShadowRefusedBy, want) || r.RefusedBy != nil || r.Code != "" {
			t.Errorf("request %d of a key: got %+v, want only the shadow refusals %q", sent[i], r, want)
		}
	}
	if got := e.Server.Edge.Refusals().Find(refusal.Filter{Mistakes: true}); len(got) > 0 {
		t.Errorf("got the refusals %+v, want none", got)
	}
}
