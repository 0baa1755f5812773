package table

import (
	"errors"

	"sluice/limiter/internal/mapped"
	"sluice/limiter/internal/room"
	"sluice/limiter/internal/rule"
)

// This file counts buckets and slots of the records file by tenant. Package room decides from the counts who gets more.

// NoTenants in the field Tenant of an overflow bucket says that it has counted no tenant's requests, so tenants' buckets do not
// start with its counts. Versions that know no tenants count all requests there. The token file names NoTenants for
// the buckets that are known to have no tenant.
const NoTenants = ^rule.Tenant(0)

// fits reports whether there is room for a new bucket. The parameters are those of Obtain.
func (tb *Table) fits(sh *Shard, id *rule.BucketID, tenant rule.Tenant, remote bool) bool {
	if tenant != 0 {
		return tb.Room.Admits(tenant, remote)
	}
	capacity := tb.MaxPerShard
	if remote {
		capacity -= capacity / 8
	}
	part := capacity / rule.ClassShare
	policyFits := int(sh.classes[rule.Class(id)]) < max(part, 1)
	shardFits := sh.ofPolicies < capacity-part
	return policyFits && shardFits && tb.Room.AdmitsPolicies()
}

// count adds n to the counts that include the bucket b.
func (sh *Shard) count(b *Bucket, n int) {
	sh.room.Add(b.Tenant, n, 0)
	if b.Tenant == 0 {
		sh.ofPolicies += n
		sh.classes[rule.Class(&b.ID)] += int32(n)
	}
}

// assign gives b and its slots to a tenant.
func (sh *Shard) assign(b *Bucket, tenant rule.Tenant) {
	sh.count(b, -1)
	b.Tenant = tenant
	sh.count(b, 1)
	move := func(slot int32) {
		if slot != NoSlot {
			sh.Records.count(slot, -1)
			sh.Records.Tenants.Set(int(slot), tenant)
			sh.Records.count(slot, 1)
		}
	}
	for _, slot := range b.Slots {
		move(slot)
	}
	for i := range b.Subwindows {
		move(b.Subwindows[i].Slot)
	}
}

// queue returns the tenant's gossip queue for a kind of change, such as DirtyUrgent.
func (sh *Shard) queue(kind int, tenant rule.Tenant) int {
	return kind + DirtyLarge*int(rule.Bit(sh.room.Large(tenant)))
}

// PublicTenant returns the tenant that packets name for b.
func (b *Bucket) PublicTenant() rule.Tenant {
	if b.Overflow {
		return 0
	}
	return b.Tenant
}

// count adds n to the number of slots that the tenant of a used slot holds.
func (r *RecordFile) count(slot int32, n int) {
	if tenant := r.Tenants.At(int(slot)); tenant != 0 && r.slot(slot)[0]>>32&shapeOverflow == 0 {
		r.room.Add(tenant, 0, n)
	}
}

// countIn counts the used slots in a, now and from now on. r may be nil.
func (r *RecordFile) countIn(a *room.Account) {
	if r == nil {
		return
	}
	r.room = a
	for slot := range int32(r.Words[WordUsed]) {
		if r.slot(slot)[0] != 0 {
			r.count(slot, 1)
		}
	}
}

// LoadTenants opens the file that lists the tenant of each slot, and makes r.Unmap close it too. The list starts empty if the
// records file has changed its size.
func (r *RecordFile) LoadTenants() (err error) {
	r.Tenants, err = mapped.LoadTenants(r.path, r.slots, r.backed, true)
	if err == nil {
		unmap := r.Unmap
		r.Unmap = func() error { return errors.Join(unmap(), r.Tenants.Unmap()) }
	}
	return err
}

// EraseAll erases all records of b.
func (r *RecordFile) EraseAll(b *Bucket) {
	for _, slot := range b.Slots {
		r.vacate(slot)
	}
	for i := range b.Subwindows {
		if w := &b.Subwindows[i]; w.Slot != NoSlot {
			r.Erase(w.Slot, w.N)
		}
	}
}
