package debt

import (
	"cmp"

	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/wire"
)

// A node has room for as many debts as it has for buckets, and any tenant may use free room. If a shard is full, one debt is
// evicted:
//
//  1. It is a debt of the tenant that holds most. So a flood ends no debt of another tenant.
//  2. It belongs to the policy under which that tenant has the most debts. So debts that a tenant creates in the check API do not
//     evict what the tenant owes under the operator's policies.
//  3. It is the smallest debt there, which may be the new one.
//
// Peers' debts count like this node's own, so all nodes keep about the same debts.

// account is the debts of one tenant under one policy.
type account struct {
	tenant rule.Tenant
	class  uint8 // see rule.Class
}

func (d *debt) account() account { return account{d.Tenant, rule.Class(&d.Bucket)} }

// holder returns the key under which the account's room is counted. That is its tenant, or its policy if it has no tenant.
func (a account) holder() account {
	if a.tenant != 0 {
		a.class = 0
	}
	return a
}

// countForHolder adds n to the number of debts that d's holder has in sh. The caller holds sh.mu.
func (sh *debtShard) countForHolder(d *debt, n int) {
	h := d.account().holder()
	sh.perHolder[h] += n
	if sh.perHolder[h] == 0 {
		delete(sh.perHolder, h)
	}
}

// assign moves d to a tenant. The caller holds sh.mu, and must save d.
func (sh *debtShard) assign(d *debt, to rule.Tenant) {
	if to != d.Tenant {
		sh.countForHolder(d, -1)
		d.Tenant = to
		sh.countForHolder(d, 1)
	}
}

func (ds *Debts) full(sh *debtShard) bool { return int(sh.count.Load()) >= ds.PerShard }

// victim returns the debt to evict if fresh is added to the full shard. That may be fresh itself. The caller holds sh.mu.
func (sh *debtShard) victim(fresh *debt) *debt {
	own := fresh.account().holder()
	heaviest, most := own, sh.perHolder[own]+1
	for h, n := range sh.perHolder {
		// In a tie, fresh's own holder pays. Between others, the keys decide, so that the map's order does not.
		order := cmp.Or(cmp.Compare(h.tenant, heaviest.tenant), cmp.Compare(h.class, heaviest.class))
		winsTie := n == most && heaviest != own && order < 0
		if n > most || winsTie {
			heaviest = h
			most = n
		}
	}
	var counts [256]int32
	var smallest [256]*debt
	var largest uint8 // the class with the most debts
	count := func(d *debt) {
		if d == nil || d.account().holder() != heaviest {
			return
		}
		class := rule.Class(&d.Bucket)
		counts[class]++
		if counts[class] > counts[largest] {
			largest = class
		}
		if smallest[class] == nil || d.Units < smallest[class].Units {
			smallest[class] = d
		}
	}
	count(fresh) // first, so that it is evicted before debts of the same size
	for _, d := range sh.slots {
		count(d)
	}
	return smallest[largest]
}

// add stores a new debt with the note n and returns it. origin is the hash of the owing node's ID. If the shard is full, add evicts
// another debt, or returns nil if the new debt is the one to evict. The caller holds sh.mu, and Find must have found no such debt.
func (ds *Debts) add(sh *debtShard, n wire.DebtNote, origin uint64) *debt {
	d := &debt{DebtNote: n, Origin: origin}
	if ds.full(sh) {
		victim := sh.victim(d)
		if victim.Units > 0 {
			ds.Evicted.Add(1)
		}
		if victim == d {
			return nil
		}
		ds.remove(sh, victim)
	}
	if last := len(sh.free) - 1; last >= 0 {
		d.slot = sh.free[last]
		sh.free = sh.free[:last]
	} else {
		d.slot = len(sh.slots)
	}
	ds.Put(d)
	sh.changed(d)
	return d
}

// HasRoom reports whether Spend can charge c without forgiving a debt of c's tenant under c's policy.
func (co *Collector) HasRoom(c rule.Charge) bool {
	sh := co.Debts.Shard(&c.Bucket)
	if !co.Debts.full(sh) || co.Peek(co.Now(), c).Outcome == rule.Admitted {
		return true
	}
	sh.mu.Lock()
	defer sh.mu.Unlock()
	if !co.Debts.full(sh) || sh.Find(c.Bucket, co.Ledger.SelfHash) != nil {
		return true
	}
	fresh := &debt{DebtNote: wire.DebtNote{Bucket: c.Bucket, Tenant: c.Tenant, Units: c.Cost}}
	victim := sh.victim(fresh)
	return victim.Units == 0 || victim.account() != fresh.account()
}

// ByTenant returns how many debts each tenant has on this node. crowding lists, in no order, the tenants that hold a quarter of the
// room. If seven eighths of the room are in use, it also lists those that hold most.
func (ds *Debts) ByTenant() (counts map[rule.Tenant]int, crowding []rule.Tenant) {
	counts = map[rule.Tenant]int{}
	most := 0
	for i := range ds.Shards {
		sh := &ds.Shards[i]
		sh.mu.Lock()
		for h, n := range sh.perHolder {
			counts[h.tenant] += n
			most = max(most, counts[h.tenant])
		}
		sh.mu.Unlock()
	}
	room := ds.PerShard * rule.ShardCount
	many := room / rule.ClassShare
	if ds.Count() >= room-room/8 {
		many = min(many, most)
	}
	for tenant, n := range counts {
		if tenant != 0 && n >= many {
			crowding = append(crowding, tenant)
		}
	}
	return counts, crowding
}
