package record

import (
	"bytes"
	"math"

	"sluice/raftfsm/state"
)

// KeyUsage finds what the state knows of the uses of keys, in the order of the ids; zero for a key that was never used.
func (v *View) KeyUsage(ids ...string) ([]state.KeyUsage, error) {
	list, _, err := v.KeyUsageWith(nil, 0, ids)
	return list, err
}

// KeyUsageWith returns what KeyUsage will return once the commands in unsent are applied. Rows that are applied already count
// only once. now is the caller's time in Unix milliseconds. index is that of the last entry in the state that was read.
func (v *View) KeyUsageWith(unsent []state.AddKeyUses, now int64, ids []string) (list []state.KeyUsage, index uint64, err error) {
	list = make([]state.KeyUsage, len(ids))
	err = v.read(func(r Reading) error {
		value, err := r.Get(AtApplied)
		if err != nil {
			return err
		}
		at, _ := DecodeApplied(value)
		uses := useFinder{r: r, now: max(at.Time, now)}
		index = at.Index
		if err := uses.include(unsent); err != nil {
			return err
		}
		for i, id := range ids {
			if list[i], err = uses.find(id); err != nil {
				return err
			}
		}
		return nil
	})
	return list, index, err
}

// useFinder finds the uses of keys in one Reading. It keeps the last page, so ids in ascending order cost least.
type useFinder struct {
	r      Reading
	now    int64 // Unix milliseconds; a use after it was timed by a clock that was ahead
	unsent map[string]state.UseTally

	page     []byte
	from, to string // page has the rows of all ids in this range
	rows     state.UsageReader
}

// include makes find count the rows of these commands that the state does not have.
func (f *useFinder) include(commands []state.AddKeyUses) error {
	f.unsent = map[string]state.UseTally{}
	for _, c := range commands {
		var mark state.UsageMark
		if _, err := f.r.Decode(KeyUseMark(c.Run), &mark); err != nil {
			return err
		}
		for rows := (state.UsageReader{Rest: c.Rows}); rows.Next(); {
			if !mark.Covers(c.Batch, rows.Name) {
				sum := f.unsent[string(rows.Name)]
				sum.Add(rows.Cells.Tally(), f.now)
				f.unsent[string(rows.Name)] = sum
			}
		}
	}
	return nil
}

// find returns a key's row added to its own record; zero if the key was never used.
func (f *useFinder) find(id string) (state.KeyUsage, error) {
	usage, err := f.findRecord(id)
	if err != nil {
		return usage, err
	}
	tally, err := f.findRow(id)
	if tally.Add(f.unsent[id], f.now); err != nil || tally.Count == 0 {
		return usage, err
	}
	usage.Count += min(int64(tally.Count), math.MaxInt64-usage.Count)
	if tally.LastAt >= usage.LastAt || usage.LastAt > f.now {
		usage.LastAt, usage.LastIP = tally.LastAt, ""
		if tally.Address.IsValid() {
			usage.LastIP = tally.Address.String()
		}
	}
	return usage, nil
}

// findRecord returns what was written in records of the key's own, as below level 5.
func (f *useFinder) findRecord(id string) (usage state.KeyUsage, err error) {
	// A KeyUsage began with what the older record says.
	if found, err := f.r.Decode(KeyUsage.Key(id), &usage); err != nil || found || !f.r.MayHaveKeyUse() {
		return usage, err
	}
	used, err := f.r.Get(KeyUse.Key(id))
	return state.KeyUsage{LastAt: TimeOf(used)}, err
}

func (f *useFinder) findRow(id string) (state.UseTally, error) {
	if id < f.from || id > f.to {
		f.page, f.from, f.to = f.page[:0], id, "\xff"
		err := f.r.Ascend(KeyUsePage.Prefix(), KeyUsePage.Key(id), func(key, page []byte) (bool, error) {
			f.page, f.to = append(f.page, page...), string(key[1:])
			return false, nil
		})
		if err != nil {
			return state.UseTally{}, err
		}
	}
	name := []byte(id)
	for f.rows.Rest = f.page; f.rows.Next(); {
		if order := bytes.Compare(f.rows.Name, name); order == 0 {
			return f.rows.Cells.Tally(), nil
		} else if order > 0 {
			break
		}
	}
	return state.UseTally{}, nil
}
