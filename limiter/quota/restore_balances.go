package quota

import (
	"cmp"
	"maps"
	"slices"

	"sluice/limiter/quota/balance"
)

// windowless merges a balance or slots. If both sides have a balance, the backup's takes the place of the cluster's, and is charged
// what the cluster has spent. But if an earlier restore has brought all of the backup's grants, the cluster keeps its balance, and so
// the grants that it has got since.
func (m *Merge) windowless(id ID, r, from *Record) {
	r.Since = cmp.Or(r.Since, m.since)
	r.Limit = cmp.Or(r.Limit, from.Limit)
	r.Short = m.since // a recall, because the merged record may not cover what the nodes have drawn
	if from.Balance == nil {
		return
	}
	account := &from.Balance.Account
	// The backup's allowances are dropped. That frees those of the nodes that have answered, but the others may have been spent.
	for _, a := range from.Allowances {
		if m.books[backup].IsLost(a.Holder) {
			account.Lose(a.Out, a.lastEra())
		}
	}
	if m.related && r.Balance.hasGrantsOf(from.Balance) {
		m.addCosts(&r.Balance.Account, account)
		r.Limit = r.Balance.Account.Left()
		return
	}
	if r.Balance != nil {
		m.addCosts(account, &r.Balance.Account)
	}
	from.Balance.Restored = &balance.Claim{Units: account.Granted, Era: account.Era}
	for i := range r.Allowances {
		r.Allowances[i].Era = account.Era // the eras of the replaced account mean nothing in this one
		r.Allowances[i].NextEra = 0
		r.Allowances[i].Running = Units{}
	}
	r.Balance = from.Balance
	r.Limit = account.Left()
	m.replaced[id] = true
}

// hasGrantsOf reports whether b was restored from other, and no grant of other has been added or has ended since. b may be nil.
func (b *Balance) hasGrantsOf(other *Balance) bool {
	if b == nil || b.Restored == nil {
		return false
	}
	sameBalance := b.First == other.First && b.CreatedAt == other.CreatedAt
	sameGrants := other.Account.Granted <= b.Restored.Units && other.Account.Era <= b.Restored.Era
	return sameBalance && sameGrants
}

// addCosts charges one side's account what the other side has spent or lost. If the sides are related, the higher figure counts.
func (m *Merge) addCosts(to, from *balance.Account) {
	spent, inDoubt := from.Spent, from.InDoubt
	if m.related { // a sum would charge the costs twice that an earlier restore has brought
		spent = max(spent-to.Spent, 0)
		inDoubt = max(inDoubt-to.InDoubt, 0)
	}
	to.Spend(spent, to.Era)
	to.Lose(inDoubt, to.Era)
}

// holdOrHistory merges a key of a hold, or of a balance's history. A history comes from the same side as its balance.
// Holds come from both sides, unless the cluster may have got the backup's holds before.
func (m *Merge) holdOrHistory(key []byte, values [2][]byte) error {
	var fromBackup bool
	if key[0] == HoldPrefix || key[0] == DuePrefix {
		// A related cluster may have settled and forgotten the hold. If it came back, it could be charged again.
		fromBackup = values[own] == nil && !m.related
	} else {
		fromBackup = m.replaced[ID(key[1:])]
	}
	value := values[own]
	if fromBackup {
		value = values[backup]
	}
	if value == nil {
		return nil
	}
	if key[0] != DuePrefix { // as putCounted would count it
		m.countByKey[string(storedKey(key[1:]))]++
	}
	return m.Put(key, value)
}

// flushStored writes the counts that holdOrHistory has made.
func (m *Merge) flushStored() error {
	defer clear(m.countByKey)
	for _, key := range slices.Sorted(maps.Keys(m.countByKey)) {
		if err := m.Put([]byte(key), Encode(Tenant{Records: m.countByKey[key]})); err != nil {
			return err
		}
	}
	return nil
}
