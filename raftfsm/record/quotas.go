package record

import (
	"sluice/limiter/quota"
	"sluice/raftfsm/state"
)

// QuotaKey returns the store's key for a key of package quota.
func QuotaKey(key []byte) []byte { return Quota.Key(string(key)) }

// Quota returns the value of a key of package quota, or nil.
func (v *View) Quota(key []byte) (value []byte, err error) {
	err = v.read(func(r Reading) error {
		value, err = r.Get(QuotaKey(key))
		return err
	})
	return value, err
}

// EachQuota visits the keys of package quota that begin with prefix and are at or after from, in ascending order.
func (v *View) EachQuota(prefix, from []byte, visit Visit) error {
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

// QuotaPeriods returns what a quota has served in each calendar period, the oldest first. The present period is included.
func (v *View) QuotaPeriods(id quota.ID) (list []quota.Statement, err error) {
	err = v.read(func(r Reading) error {
		book, err := findQuota[quota.Book](r, quota.BookKey())
		if err != nil {
			return err
		}
		record, err := findQuota[quota.Record](r, quota.RecordKey(id))
		if err != nil {
			return err
		}
		err = eachQuota(r, quota.PeriodsOf(id), nil, func(key, value []byte) (bool, error) {
			s, err := quota.DecodeStatement(key, value)
			list = append(list, s)
			return true, err
		})
		list = record.Statements(id, book, list)
		return err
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
