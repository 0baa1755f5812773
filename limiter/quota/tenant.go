package quota

import "encoding/binary"

// TenantOf returns what ID.Tenant returns for an organization's quotas and balances.
func TenantOf(organization string) uint64 {
	return BalanceName{Organization: organization}.ID().Tenant()
}

// StoredKey returns the key of the Tenant that counts balances, entries and holds. tenant is a result of ID.Tenant.
func StoredKey(tenant uint64) []byte { return storedKey(binary.BigEndian.AppendUint64(nil, tenant)) }

// Abandon deletes a check's quota whatever it has counted, because its organization is gone. It leaves other records alone: an
// invoice may need the periods of a policy's quota, and a Sweep deletes balances.
func (s *Rules) Abandon(id ID) {
	r := read[Record](s, RecordKey(id))
	ofPolicy := r.Label != nil
	if r.Since == 0 || Windowless(id) || ofPolicy || len(r.Holds) > 0 {
		return
	}
	s.book.next() // the counter tells which of two nodes' views is newer
	s.book.uncountAllowances(r)
	s.store.Delete(RecordKey(id))
	s.countRecords(id, -1)
}
