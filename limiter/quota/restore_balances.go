package quota

import (
	"cmp"
	"maps"
	"slices"
)

// windowless merges a balance or slots. If both sides have a balance, the backup's takes the place of the cluster's, and is charged
// what the cluster has spent.
func (m *Merge) windowless(id ID, r, from *Record) {
	r.Since, r.Short, r.Limit = cmp.Or(r.Since, m.since), m.since, cmp.Or(r.Limit, from.Limit)
	if from.Balance == nil {
		return
	}
	account := &from.Balance.Account
	for _, a := range from.Allowances {
		if m.books[backup].IsLost(a.Holder) {
			account.Lose(a.Out, a.Era)
		}
	}
	if r.Balance != nil {
		spent, inDoubt := r.Balance.Account.Spent, r.Balance.Account.InDoubt
		if m.related {
			spent, inDoubt = max(spent-account.Spent, 0), max(inDoubt-account.InDoubt, 0)
		}
		account.Spend(spent, account.Era)
		account.Lose(inDoubt, account.Era)
	}
	for i := range r.Allowances {
		r.Allowances[i].Era = account.Era
	}
	r.Balance, r.Limit, m.replaced[id] = from.Balance, account.Left(), true
}

// belongings merges a key of a hold, or of a balance's history. A history comes from the same side as its balance. Holds come from
// both sides, unless the cluster may have got the backup's holds before.
func (m *Merge) belongings(key []byte, values [2][]byte) error {
	value := values[own]
	if isHold := key[0] == HoldPrefix || key[0] == DuePrefix; isHold && value == nil && !m.related || !isHold && m.replaced[ID(key[1:])] {
		value = values[backup]
	}
	if value == nil {
		return nil
	}
	if key[0] != DuePrefix {
		m.stored[string(storedKey(key[1:]))]++
	}
	return m.Put(key, value)
}

// flushStored writes the counts that belongings has made.
func (m *Merge) flushStored() error {
	defer clear(m.stored)
	for _, key := range slices.Sorted(maps.Keys(m.stored)) {
		if err := m.Put([]byte(key), Encode(Tenant{Records: m.stored[key]})); err != nil {
			return err
		}
	}
	return nil
}
