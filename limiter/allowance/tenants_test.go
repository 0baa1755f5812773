package allowance

import (
	"maps"
	"strconv"
	"testing"
	"time"

	"sluice/limiter/internal/rule"
)

func TestTenants_OrganizationsOfAnAccountShareItsRoom(t *testing.T) {
	const heavy, other = 1, 2
	c := newCrowd(t, 100, 128)
	n := c.nodes[0]
	passes := func(account rule.Tenant, organization int) bool {
		id := rule.NewQuotaID(strconv.Itoa(organization), "day", c.rule, nil)
		r := &Request{Charge: rule.Charge{Quota: id, Tenant: account, Rule: c.rule, Cost: 1}, Wake: make(chan struct{}, 1)}
		n.Hold(c.now, r, true)
		c.pass(time.Millisecond)
		return r.Verdict.Outcome == rule.Admitted && n.Commit(c.now, r)
	}
	for organization := range 200 {
		if got := passes(heavy, organization); got != (organization < 96) {
			t.Fatalf("organization %d: admitted = %t; the account must get three quarters of the room", organization, got)
		}
	}
	if !passes(other, 1000) {
		t.Error("another account is refused")
	}
	if got := n.Crowding(c.now); !maps.Equal(got, map[rule.Tenant]int{heavy: 96}) {
		t.Errorf("crowding: %v", got)
	}
	c.pass(time.Minute)
	if got := n.Crowding(c.now); len(got) > 0 {
		t.Errorf("crowding a minute after the last refusal: %v", got)
	}
}

func TestTenants_EachGetsThreeQuartersOfWhatOthersLeave(t *testing.T) {
	c := newCrowd(t, 100, 16)
	for i, want := range []int{12, 3, 1} {
		got := 0
		for customer := range 16 {
			charge := rule.Charge{Quota: c.id(16*i + customer), Tenant: rule.Tenant(i + 1), Rule: c.rule, Cost: 1}
			outcome, _ := c.nodes[0].Prepare(c.now, &charge)
			if outcome == rule.Admitted {
				got++
			}
		}
		if got != want {
			t.Errorf("account %d gets %d of 16 entries, want %d", i+1, got, want)
		}
	}
}

func TestTenants_AnOfferCountsForTheAccountThatUsesIt(t *testing.T) {
	const account = 7
	c := newCrowd(t, 100_000, DefaultMaxAllowances)
	c.round(200, 0) // the last customer comes to node 1
	n := c.nodes[0]
	r := &Request{Charge: rule.Charge{Quota: c.id(199), Tenant: account, Rule: c.rule, Cost: 1}}
	if n.Hold(c.now, r, false) {
		t.Fatal("the node has got no offer")
	}
	if owner := n.tenants.byID[tenantID{account: account}]; owner == nil || owner.entries.Load() != 1 {
		t.Errorf("the account has %+v, want one entry", owner)
	}
}
