package limiter

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"sluice/limiter/base/longtest"
)

// tenantCluster is three nodes with files and room for 4,096 buckets, at the level at which packets name tenants. It runs in a
// synctest bubble, so that no request gives up because the machine is busy.
type tenantCluster struct {
	*testCluster
	t    *testing.T
	dirs func(int, *Config)
}

func openTenantCluster(t *testing.T) *tenantCluster {
	dirs := inDirs(t, 3)
	c := &tenantCluster{openCluster(t, 3, dirs), t, dirs}
	c.settle()
	return c
}

func (c *tenantCluster) take(node int, tenant Tenant, rl Rule, key string, cost int64) Verdict {
	l := c.node(node)
	var v [1]Verdict
	l.Take([]Charge{{Bucket: l.Bucket("check", rl, fmt.Append(nil, tenant, key)), Rule: rl, Cost: cost, Tenant: tenant}}, v[:])
	return v[0]
}

// settle lets gossip catch up, and leases end.
func (c *tenantCluster) settle() {
	<-time.After(2 * time.Second)
	synctest.Wait()
}

func (c *tenantCluster) restart() {
	c.settle()
	for i := range 3 {
		c.kill(c.t, i)
		c.open(c.t, i, c.dirs)
	}
	c.settle()
}

func ruleOf(alg Algorithm, limit, window int64) Rule {
	rl := Rule{Limit: limit, Window: window, Algorithm: alg}
	if alg == TokenBucket {
		rl.Burst = limit
	}
	return rl
}

// flood is one way in which tenants fill the memory.
type flood struct {
	tenants, nodes int
	rule           func(i int) Rule
	costs          []int64 // all keys get the first cost, then all get the second
}

// run sends 2,200 new keys for each tenant. It returns how many requests were refused for lack of room.
func (f *flood) run(c *tenantCluster, round int) (noRoom int) {
	for tenant := range Tenant(f.tenants) {
		for _, cost := range f.costs {
			for i := range 2200 {
				v := c.take(i%f.nodes, 1+tenant, f.rule(i), fmt.Sprint("/", round, "/", i), cost)
				if v.Outcome == Undecided {
					c.t.Fatalf("key %d of the flood is undecided: %+v", i, v)
				}
				if v.Outcome == Refused && v.Reason == ReasonRoom {
					noRoom++
				} else if v.Outcome == Refused && round < 2 { // After the restart, the flood's own token buckets may start empty.
					c.t.Fatalf("key %d of the flood is refused for another reason: %+v", i, v)
				}
				if i%100 == 99 {
					<-time.After(20 * time.Millisecond)
				}
			}
		}
	}
	c.settle()
	return noRoom
}

// wantAdmitted sends one request more than want to one node, and expects that exactly the last is refused.
func (c *tenantCluster) wantAdmitted(node int, tenant Tenant, rl Rule, key string, want int) {
	c.t.Helper()
	for i := range want + 1 {
		if v := c.take(node, tenant, rl, key, 1); (v.Outcome == Admitted) != (i < want) || v.Outcome == Undecided || v.Reason == ReasonRoom {
			c.t.Errorf("tenant %d, %+v, key %s, request %d of %d at node %d: %+v", tenant, rl, key, i+1, want, node, v)
			return
		}
	}
}

// Whatever other tenants send, a tenant and an address under the same policy get their whole limit, also across a restart.
func TestRoom_OnlyFloodersSuffer_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	const month, victim = 2_678_400, 100
	mixed := func(i int) Rule { return ruleOf(Algorithm(1+i%3), 30, month-int64(i)) }
	for name, f := range map[string]flood{
		"keys at one node":   {1, 1, func(int) Rule { return ruleOf(SlidingWindow, 30, month) }, []int64{1}},
		"windows everywhere": {1, 3, mixed, []int64{1}},
		"only asks":          {1, 1, func(int) Rule { return ruleOf(FixedWindow, 3, 3600) }, []int64{3}},
		"five tenants":       {5, 3, mixed, []int64{1}},
		"token file":         {3, 1, func(int) Rule { return ruleOf(TokenBucket, 30, month) }, []int64{1}},
		"records file":       {2, 1, func(int) Rule { return ruleOf(SlidingWindow, 1e12, month) }, []int64{1, 0x01_01_01_01_00}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c := openTenantCluster(t)
				others := func(do func(node int, tenant Tenant, alg Algorithm)) {
					for i := range 9 {
						do(i%3, victim, Algorithm(1+i/3))
						do(i%3, 0, Algorithm(1+i/3))
					}
				}
				if f.run(c, 0) == 0 {
					t.Fatal("the flood has found room for everything")
				}
				others(func(node int, tenant Tenant, alg Algorithm) {
					c.wantAdmitted(node, tenant, ruleOf(alg, 2, 3600), fmt.Sprint("spent", node), 2)
					if v := c.take(node, tenant, ruleOf(alg, 9, 3600), fmt.Sprint("begun", node), 2); v.Outcome != Admitted {
						t.Errorf("tenant %d, algorithm %d: %+v", tenant, alg, v)
					}
				})
				f.run(c, 1)
				c.restart()
				f.run(c, 2)
				others(func(node int, tenant Tenant, alg Algorithm) {
					c.wantAdmitted(node, tenant, ruleOf(alg, 2, 3600), fmt.Sprint("spent", node), 0)
					c.wantAdmitted(node, tenant, ruleOf(alg, 9, 3600), fmt.Sprint("begun", node), 7)
					c.wantAdmitted(node, tenant, ruleOf(alg, 2, 3600), fmt.Sprint("new", node), 2)
				})
				for i := range 3 {
					if s := c.node(i).Stats(); s.Buckets > 4096 || s.OverflowCells != 0 || s.RecordsUsed > s.Records*3/4 {
						t.Errorf("node %d has %d buckets, %d overflow buckets and %d records", i, s.Buckets, s.OverflowCells, s.RecordsUsed)
					}
					if list := c.node(i).Crowding(); len(list) == 0 || int(list[0].Tenant) > f.tenants {
						t.Errorf("node %d names %+v", i, list)
					}
				}
			})
		})
	}
}

// A flood of addresses fills the overflow buckets of its policy. Tenants under that policy do not start with their counts.
func TestRoom_AddressesSpareTenants(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := openTenantCluster(t)
		for round := range 2 {
			for _, alg := range []Algorithm{FixedWindow, SlidingWindow} {
				rl := ruleOf(alg, 3, 3600)
				for i := range 3000 {
					c.take(0, 0, rl, fmt.Sprint(round, "/", i), 1)
				}
				for i := range 10 {
					c.wantAdmitted(0, 7, rl, fmt.Sprint(round, "/", i), 3)
				}
			}
			if c.node(0).Stats().OverflowDecisions == 0 || c.node(0).Crowding() != nil {
				t.Fatalf("%d decisions in overflow buckets; named: %v", c.node(0).Stats().OverflowDecisions, c.node(0).Crowding())
			}
			c.restart()
		}
	})
}

// A restart does not give a tenant new room, but Free does. Free leaves the other tenants' counts alone.
func TestRoom_Free(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := openTenantCluster(t)
		algorithms := []Algorithm{FixedWindow, SlidingWindow, TokenBucket}
		for _, alg := range algorithms {
			c.wantAdmitted(0, 1, ruleOf(alg, 3, 3600), "k", 3)
			c.wantAdmitted(0, 2, ruleOf(alg, 3, 3600), "k", 3)
		}
		c.settle()
		records := c.node(0).Stats().RecordsUsed
		f := flood{1, 1, func(i int) Rule { return ruleOf(Algorithm(1+i%2), 30, 3600) }, []int64{1}}
		f.run(c, 0)
		c.restart()
		f.run(c, 1)
		v := c.take(0, 1, ruleOf(FixedWindow, 3, 3600), "new", 1)
		if s := c.node(0).Stats(); v.Reason != ReasonRoom || v.RetryAfter != 60 || s.Buckets > 2048+3 {
			t.Errorf("after the restart, the node has %d buckets and says %+v", s.Buckets, v)
		}
		for i := range 3 {
			list := c.node(i).Crowding()
			if len(list) != 1 || list[0].Tenant != 1 {
				t.Fatalf("node %d names %+v", i, list)
			}
			if n := c.node(i).Free(1); n != list[0].Buckets || c.node(i).Crowding() != nil {
				t.Errorf("node %d frees %d of %d buckets, and then names %+v", i, n, list[0].Buckets, c.node(i).Crowding())
			}
		}
		if got := c.node(0).Stats().RecordsUsed; got != records/2 {
			t.Errorf("%d records are left, want %d", got, records/2)
		}
		c.restart()
		for _, alg := range algorithms {
			c.wantAdmitted(0, 1, ruleOf(alg, 3, 3600), "k", 3)
			c.wantAdmitted(0, 2, ruleOf(alg, 3, 3600), "k", 0)
		}
	})
}

// The nodes do not free a tenant at the same moment, so one of them may hear again of what another has spent before.
func TestRoom_FreeRaisesNoAlarm(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := openTenantCluster(t)
		rl := ruleOf(FixedWindow, 30, 3600)
		c.wantAdmitted(1, 1, rl, "k", 30)
		c.node(0).Free(1)
		c.settle()
		c.node(1).Free(1)
		c.node(2).Free(1)
		if v := c.take(0, 1, rl, "k", 1); v.Outcome != Admitted {
			t.Fatalf("the freed tenant gets %+v", v)
		}
		for i := range 3 {
			for range 5 {
				c.settle()
			}
			if over := c.node(i).Stats().Audit.Overadmitted; over != 0 {
				t.Errorf("the auditor of node %d finds an excess of %v", i, over)
			}
		}
	})
}

// An older version stored debts without their tenants. Such a debt must not pass for that of an address, whose bucket starts full
// although a tenant has crowded the token file.
func TestRoom_DebtWithoutTenantFindsNoSpentTokens(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const keys = 1900
		c := openTenantCluster(t)
		rl := ruleOf(TokenBucket, 3, 2_678_400)
		for i := range 3 * keys {
			if v := c.take(i%3, 1, rl, fmt.Sprint(i/3), 1); v.Outcome != Admitted {
				t.Fatalf("request %d: %+v", i, v)
			}
		}
		// All nodes stop together, so that no peer can name the buckets' tenant.
		for i := range 3 {
			c.kill(t, i)
		}
		for i := range 3 {
			c.open(t, i, c.dirs)
		}
		c.settle()
		l := c.node(0)
		for i := keys - 100; i < keys; i++ { // The last keys have found full rows in the token file.
			l.Spend(Charge{Bucket: l.Bucket("check", rl, fmt.Append(nil, Tenant(1), fmt.Sprint(i))), Rule: rl, Cost: 1})
		}
		if n := l.Stats().Admitted; n != 0 {
			t.Errorf("%d debts were paid from empty buckets", n)
		}
	})
}

// A flood of addresses crowds the token file. A tenant's new token buckets still start full after a restart.
func TestRoom_AddressesSpareTenantsTokens(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := openTenantCluster(t)
		flood := ruleOf(TokenBucket, 3000, 2_678_400)
		for i := range 4000 {
			c.take(0, 0, flood, fmt.Sprint(i), 1)
		}
		c.restart()
		for i := range 10 {
			c.wantAdmitted(0, 7, ruleOf(TokenBucket, 3, 3600), fmt.Sprint(i), 3)
		}
	})
}
