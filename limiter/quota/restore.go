package quota

import (
	"bytes"
	"cmp"
	"slices"
)

// recountValid is how long before a backup its recount may have begun, in milliseconds. An older recount was not made for this backup.
const recountValid = 10_000

// The two sides of a Merge.
const (
	own    = 0
	backup = 1
)

// Merge computes the quotas that a cluster has after it has restored a backup. Call [Merge.Add] for every key that the cluster or the
// backup has, in ascending order, and then [Merge.End].
//
// A cluster that restores its own backup keeps what it has. Another cluster adds the backup's counts to its own. If the two sides have
// counts in common because of an earlier restore, each quota gets the higher count instead. In every case, the cluster's holders
// and allowances stay valid.
type Merge struct {
	// Put receives the result, in the order of the keys.
	Put func(key, value []byte) error
	// TakenAt is when the backup was taken, or 0 if that is not known.
	TakenAt int64
	// Off are the safeguards that a test has switched off.
	Off Safeguards
	// DroppedReports is set by Add. It is true if the backup has reports of ledgers that its records may not have adopted yet. This
	// cluster cannot use those reports.
	DroppedReports bool

	// books is nil if the cluster keeps what it has. Of the backup's holders, only those that answered its recount are left.
	books      []*Book
	related    bool              // the two sides have counts in common
	since      uint64            // the Record.Since of the records that only the backup has
	newIDByOld map[uint64]uint64 // of the backup's lost holders

	// Values that were computed from the records, and wait for their turn in the order of the keys.
	periods    []mergedPeriod
	tenants    []mergedTenant
	countByKey map[string]int64 // each tenant's holds and history, by its storedKey

	replaced map[ID]bool // the balances that were taken from the backup
}

type mergedPeriod struct {
	PeriodID
	sides [2]Period
}

type mergedTenant struct {
	tenant  uint64
	records int64
}

// Add takes the cluster's and the backup's value of a key. One of them may be nil. Add keeps none of its arguments.
func (m *Merge) Add(key, ownValue, backupValue []byte) error {
	values := [2][]byte{own: ownValue, backup: backupValue}
	if err := m.flush(key); err != nil {
		return err
	}
	switch {
	case key[0] == BookPrefix: // the first of all keys, which decides whether anything is merged
		return m.book(values)
	case m.books == nil: // the cluster keeps what it has
	case key[0] == IndexPrefix && ownValue == nil:
		return m.Put(key, backupValue)
	case key[0] == RecordPrefix:
		return m.record(ID(key[1:]), values)
	case key[0] == PeriodPrefix:
		return m.period(parsePeriodKey(key), values)
	case slices.Contains([]byte{HoldPrefix, DuePrefix, EntryPrefix, GrantPrefix, ListPrefix}, key[0]):
		return m.holdOrHistory(key, values)
	case key[0] == TenantPrefix, key[0] == StoredPrefix:
		return nil // the records are counted again
	}
	// Of the other keys, such as offers and the ledgers' reports, only the cluster's own are valid here.
	if ownValue == nil {
		return nil
	}
	return m.Put(key, ownValue)
}

// End writes what is left. Further calls do nothing.
func (m *Merge) End() error { return m.flush([]byte{0xff}) }

// flush writes the waiting periods and tenants whose keys are below next.
func (m *Merge) flush(next []byte) error {
	for next[0] > RecordPrefix && len(m.periods) > 0 {
		id := m.periods[0].PeriodID
		if bytes.Compare(PeriodKey(id.Quota, id.Part), next) >= 0 {
			break
		}
		// Neither side has this key. The call removes the period from m.periods.
		if err := m.period(id, [2][]byte{}); err != nil {
			return err
		}
	}
	for next[0] >= TenantPrefix && len(m.tenants) > 0 {
		if err := m.Put(TenantKey(m.tenants[0].tenant), Encode(Tenant{m.tenants[0].records})); err != nil {
			return err
		}
		m.tenants = m.tenants[1:]
	}
	if next[0] >= StoredPrefix {
		return m.flushStored()
	}
	return nil
}

// decodeSides decodes the cluster's and the backup's value of a key. A missing value gives the zero T.
func decodeSides[T any](values [2][]byte) (sides [2]*T, err error) {
	for side, value := range values {
		sides[side], err = Decode[T](value)
		if err != nil {
			break
		}
	}
	return sides, err
}

// book merges the Books, and decides how the other keys are merged.
func (m *Merge) book(values [2][]byte) error {
	books, err := decodeSides[Book](values)
	if err != nil {
		return err
	}
	b, from := books[own], books[backup]
	// The cluster already has all counts of its own backup, and would charge them twice.
	ownBackup := b.ID != 0 && b.ID == from.ID && m.Off.Keeps(OwnBackupKeeps)
	if values[backup] == nil || ownBackup {
		return m.Put(BookKey(), values[own])
	}
	for _, id := range append(from.Origins, from.ID) {
		switch {
		case id == 0:
		case id == b.ID || slices.Contains(b.Origins, id):
			m.related = true
		default:
			b.Origins = appendBounded(b.Origins, id, maxLost)
		}
	}
	m.DroppedReports = from.Upgrading()

	// A node that has not reported for this backup may have spent its allowances. If they became free, a quota could be exceeded.
	recounted := from.Recount != 0 && max(from.Time, m.TakenAt)-from.RecountAt <= recountValid
	for _, h := range slices.Clone(from.Holders) {
		answered := recounted && h.Counted >= from.Recount
		if !answered && m.Off.Keeps(RestoreLosesSilent) {
			from.lose(h.Node, CauseRestored)
		}
	}
	b.Counter = max(b.Counter, from.Counter) // new numbers must be above those in the backup's balances
	b.Time = max(b.Time, from.Time)
	b.Strict = b.Strict || from.Strict
	from.Strict = b.Strict
	m.books = books[:]
	m.since = b.next()
	m.newIDByOld = map[uint64]uint64{}
	m.countByKey = map[string]int64{}
	m.replaced = map[ID]bool{}
	for _, h := range from.Lost {
		// In this cluster, the old ID may be that of another holder.
		id := b.next()
		m.newIDByOld[h.ID] = id
		h.ID = id
		b.Lost = appendBounded(b.Lost, h, maxLost)
	}
	return m.Put(BookKey(), Encode(b))
}

// record merges the backup's record into the cluster's. Either may be missing.
func (m *Merge) record(id ID, values [2][]byte) error {
	records, err := decodeSides[Record](values)
	if err != nil {
		return err
	}
	r, from := records[own], records[backup]
	if !m.related { // as in holdOrHistory, so that each hold's units come with it
		for _, claim := range from.Holds {
			r.addHold(claim)
		}
	}
	if Windowless(id) {
		m.windowless(id, r, from)
		return m.putRecord(id, r)
	}
	// The missing reports will not come here, so what is reserved for them is like a lost holder's allowance.
	if from.Adoption.Reserved > 0 && !from.Outdated(m.books[backup]) {
		from.Allowances = append(from.Allowances, Allowance{Part: from.Adoption.Part, Out: from.Adoption.Reserved})
	}
	from.Adoption = Adoption{}

	// Both sides advance to the same part, so that the counts of an ended window are not added to the present one.
	part := max(r.Part, from.Part)
	firstPeriod := len(m.periods)
	var windows [2]Tally
	for side, record := range records {
		book := m.books[side]
		statements := record.Statements(id, book, nil)
		record.Period = Period{} // the statements have it now
		for _, s := range statements {
			m.addPeriod(r, part, firstPeriod, side, s)
		}
		windows[side] = record.Tally(id, book, m.Off)
		windows[side].Roll(part, record.Limit)
		record.dropLost(book)
	}

	for i := range from.Losses {
		from.Losses[i].Holder = cmp.Or(m.newIDByOld[from.Losses[i].Holder], m.since) // no holder has m.since, so it counts as lost
	}
	t, other := &windows[own], &windows[backup]
	if m.related {
		// Nothing tells which units both sides have counted. Their sum would charge those twice.
		if other.Used() > t.Used() {
			r.Losses = from.Losses
		}
		t.raiseTo(other)
	} else {
		r.Losses = append(r.Losses, from.Losses...)
		t.add(other)
	}
	r.Losses = r.Losses[max(len(r.Losses)-maxLost, 0):]
	r.Losses = slices.DeleteFunc(r.Losses, func(l Loss) bool { return !t.keeps(l) })
	if from.At > r.At || r.Since == 0 {
		r.At = from.At
		r.Limit = from.Limit
	}
	r.Since = cmp.Or(r.Since, m.since)
	r.Cycle = r.Cycle.Newer(from.Cycle)
	r.Label = cmp.Or(r.Label, from.Label)
	r.Imported = cmp.Or(r.Imported, from.Imported)
	for _, n := range from.Notified {
		if !slices.Contains(r.Notified, n) {
			r.Notified = append(r.Notified, n)
		}
	}
	r.store(t)
	return m.putRecord(id, r)
}

// putRecord writes a merged record, and counts it for its tenant.
func (m *Merge) putRecord(id ID, r *Record) error {
	// An ID begins with its tenant, so a tenant's records come one after the other.
	n := len(m.tenants)
	if n == 0 || m.tenants[n-1].tenant != id.Tenant() {
		m.tenants = append(m.tenants, mergedTenant{tenant: id.Tenant()})
	}
	m.tenants[len(m.tenants)-1].records++
	return m.Put(RecordKey(id), Encode(r))
}

// addPeriod notes a period of one side's record. r is the merged record, part its present part, and first the index of its periods.
//
// If the sides are related, Merge compares the totals of a period. Some of a total may already be under the period's key, so even
// the present period moves there.
func (m *Merge) addPeriod(r *Record, part int64, first, side int, s Statement) {
	if s.Part == part && !m.related {
		r.Period.add(Period{Served: s.Served, InDoubt: s.InDoubt})
		return
	}
	byPart := func(p mergedPeriod, part int64) int { return cmp.Compare(p.Part, part) }
	i, found := slices.BinarySearchFunc(m.periods[first:], s.Part, byPart)
	if !found {
		m.periods = slices.Insert(m.periods, first+i, mergedPeriod{PeriodID: s.PeriodID})
	}
	m.periods[first+i].sides[side] = s.Period
}

// period merges a stored period, together with what addPeriod has noted for it.
func (m *Merge) period(id PeriodID, values [2][]byte) error {
	sides, err := decodeSides[Period](values)
	if err != nil {
		return err
	}
	p, from := sides[own], sides[backup]
	if len(m.periods) > 0 && m.periods[0].PeriodID == id {
		p.add(m.periods[0].sides[own])
		from.add(m.periods[0].sides[backup])
		m.periods = m.periods[1:]
	}
	if m.related { // a sum would bill the units twice that both sides have counted
		p = &Period{
			Limit: cmp.Or(p.Limit, from.Limit), Plan: cmp.Or(p.Plan, from.Plan), Cycle: p.Cycle.Newer(from.Cycle),
			Served: max(p.Served, from.Served), InDoubt: max(p.InDoubt, from.InDoubt),
		}
	} else {
		from.add(*p) // in this direction, so that the cluster's limit and plan win
		p = from
	}
	return m.Put(PeriodKey(id.Quota, id.Part), Encode(p))
}

// dropLost turns the allowances of lost holders into Losses.
func (r *Record) dropLost(book *Book) {
	r.Allowances = slices.DeleteFunc(r.Allowances, func(a Allowance) bool {
		lost := book.IsLost(a.Holder)
		if lost && book.inDoubt(&a) > 0 {
			r.Losses = append(r.Losses, Loss{a.Holder, a.Part, a.Out})
		}
		return lost
	})
}

// add adds what is spent and owed in u, which has the same present part.
func (t *Tally) add(u *Tally) {
	t.mergeQuiet(u)
	for age, units := range u.spent {
		t.spent[age] = min(t.spent[age]+units, MaxUnits)
	}
	t.next.spent = min(t.next.spent+u.next.spent, MaxUnits)
	t.Owed = min(t.Owed+u.Owed, MaxUnits)
}

// raiseTo takes the higher count of each part from t and u, which have the same present part. One side may already have paid
// what the other still owes. So the new debt is the higher total, debts included, minus the merged counts.
func (t *Tally) raiseTo(u *Tally) {
	t.mergeQuiet(u)
	total := max(sum(t.spent[:])+t.Owed, sum(u.spent[:])+u.Owed)
	for age, units := range u.spent {
		t.spent[age] = max(t.spent[age], units)
	}
	t.next.spent = max(t.next.spent, u.next.spent)
	t.Owed = max(total-sum(t.spent[:]), 0)
}
