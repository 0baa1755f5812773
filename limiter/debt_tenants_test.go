package limiter

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"sluice/limiter/internal/sim"
)

const quiet, flooder Tenant = 1, 2

// withTenants runs test on a cluster of three with files, whose notes name their tenants. Each node has room for 4,096 debts.
func withTenants(t *testing.T, test func(t *testing.T, c *debtors)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(time.UnixMilli(sim.TestStart)))
		c := &debtors{t: t, dirs: [3]string{t.TempDir(), t.TempDir(), t.TempDir()}}
		c.testCluster = openCluster(t, 3, c.configure)
		time.Sleep(time.Second)
		test(t, c)
	})
}

// late returns a tenant's charge to a bucket with 100 units in 20 seconds.
func (c *debtors) late(tenant Tenant, policy string, key any, cost int64) Charge {
	rl := Rule{Limit: 100, Window: 20, Algorithm: SlidingWindow}
	return Charge{Bucket: c.node(0).Bucket(policy, rl, fmt.Append(nil, tenant, key)), Rule: rl, Tenant: tenant, Cost: cost}
}

// flood lets a node take n debts of the flooder, in buckets with 1 unit a second.
func (c *debtors) flood(node int, policy string, n int, cost int64) {
	l, rl := c.node(node), Rule{Limit: 1, Window: 1, Algorithm: SlidingWindow}
	for i := range n {
		l.Spend(Charge{Bucket: l.Bucket(policy, rl, fmt.Append(nil, node, i)), Rule: rl, Tenant: flooder, Cost: cost})
	}
	synctest.Wait()
}

// wantKnown checks that all nodes know the debts of the charges, with their tenants.
func (c *debtors) wantKnown(when string, charges ...Charge) {
	c.t.Helper()
	synctest.Wait()
	for i := range 3 {
		debts := c.node(i).Debts()
		for n, want := range charges {
			if !slices.ContainsFunc(debts, func(d Charge) bool { return d.Bucket == want.Bucket && d.Tenant == want.Tenant }) {
				c.t.Errorf("%s: node %d lacks debt %d, of tenant %d", when, i, n, want.Tenant)
			}
		}
	}
}

func TestDebt_FloodEndsNoDebtOfAnotherTenant(t *testing.T) {
	withTenants(t, func(t *testing.T, c *debtors) {
		// The flooder can end neither a larger debt of its own, nor its debt under another policy.
		kept := []Charge{c.late(flooder, "check", "large", 1e9), c.late(flooder, "tokens", "small", 5000)}
		for i := range 10 {
			kept = append(kept, c.late(quiet, "check", i, 5000))
		}
		for i, charge := range kept {
			c.node(i).Spend(charge)
		}
		c.flood(0, "check", 5000, 1e6)
		c.wantKnown("after the flood", kept...)

		for i := range 3 {
			c.node(i).Close()
		}
		for i := range 3 {
			c.open(t, i, c.configure)
		}
		c.wantKnown("after the restart", kept...)
		time.Sleep(5 * time.Second)
		c.flood(1, "check", 1000, 1e7)
		for i := range 10 {
			charge := c.late(quiet, "check", 10+i, 5000)
			if v := c.node(i).Prepare(charge); v.Outcome != Admitted {
				t.Errorf("the other tenant may not go into debt: %+v", v)
			}
			c.node(i).Spend(charge)
			kept = append(kept, charge)
		}
		c.wantKnown("after the second flood", kept...)

		refused := 0
		for i := range 20 { // a few shards may have room
			if v := c.node(0).Prepare(c.late(flooder, "check", i, 1e8)); v.Outcome == Refused && v.Reason == ReasonDebt {
				refused++
			}
			small := c.late(flooder, "check", i, 1)
			if v := c.node(0).Prepare(small); v.Outcome != Admitted && c.node(0).Peek(small).Outcome == Admitted {
				t.Errorf("a charge that leaves no debt: %+v", v)
			}
		}
		if s := c.node(0).Stats(); refused < 15 || s.Debts > 4096 || s.DebtsEvicted == 0 {
			t.Errorf("%d of the flooder's 20 new debts are refused; %d debts are kept and %d evicted", refused, s.Debts, s.DebtsEvicted)
		}
	})
}

func TestDebt_FloodCostsLittleAndDelaysNobody(t *testing.T) {
	withTenants(t, func(t *testing.T, c *debtors) {
		c.flood(0, "check", 3000, 1e6)
		time.Sleep(5 * time.Second) // the saved budget is used up
		before := c.sent.Load()
		time.Sleep(5 * time.Second)
		if perSecond := (c.sent.Load() - before) / 5; perSecond > 600 {
			t.Errorf("the nodes send %d packets a second for 3,000 debts, want at most 600", perSecond)
		}

		// Node 1 misses the first report of another tenant's debt.
		charge, deaf := c.late(quiet, "check", "k", 250), c.node(1)
		c.node(0).Spend(c.late(quiet, "check", "k", 100))
		c.connect(1, nil)
		c.node(0).Spend(charge)
		c.connect(1, deaf)
		time.Sleep(1600 * time.Millisecond)
		c.wantKnown("after the next report", charge)
		time.Sleep(20 * time.Second)
		if v := deaf.Peek(c.late(quiet, "check", "k", 1)); v.Debt != 150 {
			t.Errorf("after one window: %+v, want a debt of 150", v)
		}
	})
}

func TestDebt_WaitingPaymentHoldsUpNoOtherTenant(t *testing.T) {
	withTenants(t, func(t *testing.T, c *debtors) {
		l, loan := c.node(0), make(chan struct{})
		defer close(loan)
		began := time.Now()
		l.collector.TakeOne = func(charge Charge) Verdict {
			if charge.Tenant == flooder && time.Since(began) > time.Second {
				<-loan
			}
			return l.takeCharge(charge)
		}
		c.flood(0, "check", 1, 1e6)
		charge := c.late(quiet, "check", "k", 150)
		l.Spend(charge)
		time.Sleep(22 * time.Second)
		if e, _ := l.Explain(charge.Bucket, charge.Rule); e.Debt != 0 {
			t.Errorf("after one window, %d units are unpaid", e.Debt)
		}
	})
}

func TestDebt_OfASettledChargeHasItsTenant(t *testing.T) {
	withTenants(t, func(t *testing.T, c *debtors) {
		paid := []Charge{c.late(quiet, "tokens", "k", 10)}
		c.node(0).Take(paid, make([]Verdict, 1))
		c.node(0).Settle(&paid[0], 5000)
		c.wantKnown("after the answer", paid...)
	})
}

func TestDebt_FloodIsNamedAndFreed(t *testing.T) {
	withTenants(t, func(t *testing.T, c *debtors) {
		kept := c.late(quiet, "check", "k", 5000)
		c.node(0).Spend(kept)
		c.flood(0, "check", 1100, 1e6)
		for i := range 3 {
			if list := c.node(i).Crowding(); len(list) != 1 || list[0].Tenant != flooder || list[0].Debts != 1100 {
				t.Errorf("node %d names %+v, want the flooder with 1,100 debts", i, list)
			}
		}
		for i := range 3 {
			if n := c.node(i).Free(flooder); n < 1100 {
				t.Errorf("node %d has freed %d, want at least the 1,100 debts", i, n)
			}
		}
		c.node(0).Close()
		c.open(t, 0, c.configure)
		time.Sleep(3 * time.Second)
		for i := range 3 {
			if list, n := c.node(i).Crowding(), c.node(i).Stats().Debts; len(list) != 0 || n != 1 {
				t.Errorf("node %d names %+v and has %d debts, want only the other tenant's debt", i, list, n)
			}
		}
		c.wantKnown("after Free", kept)
	})
}
