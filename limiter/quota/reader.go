package quota

import "sluice/limiter/quota/balance"

// Reader is the replicated state as a node has applied it. The functions below read balances and holds from it.
type Reader interface {
	// Quota returns the value of a key, or nil.
	Quota(key []byte) ([]byte, error)
	// EachQuota visits the keys that begin with prefix and are at or after from, in ascending order.
	EachQuota(prefix, from []byte, visit func(key, value []byte) (more bool, err error)) error
}

// Read returns the value of a key. If the key is missing, it returns the zero T.
func Read[T any](r Reader, key []byte) (*T, error) {
	value, err := r.Quota(key)
	if err != nil {
		return nil, err
	}
	return Decode[T](value)
}

// EachBalance visits the balances whose IDs are above after, in the order of their IDs. If organization is "", it visits those of
// all organizations. visit must not use r.
func EachBalance(r Reader, organization string, after ID, visit func(BalanceName) (more bool)) error {
	prefix := []byte{ListPrefix}
	if organization != "" {
		prefix = ListOf(organization)
	}
	from := append(ListKey(after), 0) // the first possible key above that of after
	return r.EachQuota(prefix, from, func(_, value []byte) (bool, error) {
		name, err := Decode[BalanceName](value)
		if err != nil {
			return false, err
		}
		if organization != "" && name.Organization != organization {
			return true, nil // the prefix is only a hash, which another organization may share
		}
		return visit(*name), nil
	})
}

// Entries returns up to limit of the balance's entries, the newest first. Unless before is 0, their numbers are below it.
func (b *Balance) Entries(r Reader, before uint64, limit int) (list []Entry, err error) {
	id := b.Name.ID()
	from := EntryKey(id, before-1) // 0 wraps around to the highest number
	err = r.EachQuota(EntriesOf(id), from, func(_, value []byte) (bool, error) {
		e, err := Decode[Entry](value)
		more := err == nil && b.Has(e) && len(list) < limit
		if more {
			list = append(list, *e)
		}
		return more, err
	})
	return list, err
}

// Grant returns one of the balance's grants, or nil. Left is 0 unless the grant is open. Refills are found only while they are open.
func (b *Balance) Grant(r Reader, id balance.GrantID) (*balance.Grant, error) {
	for _, g := range b.Account.Open() {
		if g.ID == id {
			return &g, nil
		}
	}
	e, err := Read[Entry](r, GrantKey(b.Name.ID(), id))
	if err != nil || !b.Has(e) {
		return nil, err
	}
	e.Grant.Left = b.Account.LeftInPool(e.Grant)
	return &e.Grant, nil
}
