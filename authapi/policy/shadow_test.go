package policy_test

import (
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/apitest/authtest"
	"sluice/authapi/policy"
	"sluice/limiter"
	"sluice/raftfsm/state"
)

// slowPeer makes the charges of org_1 under one rule wait until loan is closed.
type slowPeer struct {
	*authtest.Limits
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
		c.Limits = slowPeer{c.Limits.(*authtest.Limits), rule, loan}
		c.Limit.Policies = []authapi.Policy{{Name: "trial", By: []authapi.Dimension{authapi.ByKey}, Rule: rule, Shadow: true}}
	})
	e.Limits.WouldWait.Store(true)
	for range 1100 {
		e.Want(e.VerifyBearer(e.PutKey(nil, "events:read")), 200, "")
	}
	dropped := e.Server.ShadowCounts()[0].Undecided
	e.PutOrganization("org_2", "")
	e.Want(e.VerifyBearer(e.PutKey(func(k *state.APIKey) { k.OrganizationID = "org_2" }, "events:read")), 200, "")
	apitest.Eventually(t, "the other customer's decision", func() bool { return e.Server.ShadowCounts()[0].Admitted == 1 })
	if now := e.Server.ShadowCounts()[0].Undecided; dropped == 0 || now != dropped {
		t.Errorf("%d decisions of the flood are dropped, and %d in all; want some of the flood and no other", dropped, now)
	}
}
