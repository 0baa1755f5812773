package record

import (
	"bytes"

	"sluice/limiter/quota"
	"sluice/raftfsm/state"
)

// QuotaKey returns the store's key for a key of package quota.
func QuotaKey(key []byte) []byte { return Quota.Key(string(key)) }

// IsQuotaRecord reports whether key is the store's key of a quota.Record.
func IsQuotaRecord(key []byte) bool {
	return len(key) > 1 && KindOf(key) == Quota && key[1] == quota.RecordPrefix
}

// Quota returns the value of a key of package quota, or nil.
func (v *View) Quota(key []byte) (value []byte, err error) {
	err = v.read(func(r Reading) error {
		value, err = r.Get(QuotaKey(key))
		return err
	})
	return value, err
}

// EachQuota visits the keys of package quota that begin with prefix and are at or after from, in ascending order.
func (v *View) EachQuota(prefix, from []byte, visit func(key, value []byte) (more bool, err error)) error {
	return v.read(func(r Reading) error { return eachQuota(r, prefix, from, visit) })
}

func eachQuota(r Reader, prefix, from []byte, visit Visit) error {
	return r.Ascend(QuotaKey(prefix), QuotaKey(from), func(key, value []byte) (bool, error) { return visit(key[1:], value) })
}

// findQuota decodes the value of a key of package quota. If the key is missing, it returns the zero T.
func findQuota[T any](r Reader, key []byte) (*T, error) {
	value, err := r.Get(QuotaKey(key))
	if err != nil {
		return nil, err
	}
	return quota.Decode[T](value)
}

// QuotaHistory returns what a quota has served in each calendar period, the oldest first. The present period is included.
func (v *View) QuotaHistory(id quota.ID) (*quota.History, error) {
	h := &quota.History{Quota: id}
	return h, v.read(func(r Reading) (err error) {
		if h.Book, err = findQuota[quota.Book](r, quota.BookKey()); err != nil {
			return err
		}
		if h.Record, err = findQuota[quota.Record](r, quota.RecordKey(id)); err != nil {
			return err
		}
		err = eachQuota(r, quota.PeriodsOf(id), nil, func(key, value []byte) (bool, error) {
			s, err := quota.DecodeStatement(key, value)
			h.Statements = append(h.Statements, s)
			return true, err
		})
		h.Statements = h.Record.Statements(id, h.Book, h.Statements)
		return err
	})
}

// IndexedQuotas returns up to limit entries of the index of quotas whose keys begin with prefix and are at or after from.
func (v *View) IndexedQuotas(prefix, from []byte, limit int) (list []quota.Indexed, err error) {
	err = v.EachQuota(prefix, from, func(key, value []byte) (bool, error) {
		label, err := quota.Decode[quota.Label](value)
		list = append(list, quota.Indexed{Key: bytes.Clone(key), Quota: quota.IndexedQuota(key), Label: label})
		return len(list) < limit, err
	})
	return list, err
}

// QuotaShares returns the rosters, and the heir of each node that has left, as quota.Rules.BeginUpgrade takes them.
func QuotaShares(limiter state.LimiterState) (rosters []quota.Roster, heirs map[string]string) {
	for _, r := range limiter.Rosters {
		rosters = append(rosters, quota.Roster{From: r.From, Nodes: r.Nodes})
	}
	heirs = map[string]string{}
	for _, l := range limiter.Leaves {
		heirs[l.Leaver] = l.Heir
	}
	return rosters, heirs
}
