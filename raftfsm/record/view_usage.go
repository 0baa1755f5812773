package record

import (
	"bytes"

	"sluice/raftfsm/state"
)

// UsageExtent returns how much usage the state holds.
func (v *View) UsageExtent() (extent state.UsageExtent, err error) {
	err = v.read(func(r Reading) error {
		_, err := r.Decode(AtUsageExtent, &extent)
		return err
	})
	return extent, err
}

// NextUsageDay returns the day of the first page whose bound sorts after `after`, or -1 if there is none.
func (v *View) NextUsageDay(after state.UsageName) (day int, err error) {
	day = -1
	err = v.read(func(r Reading) error {
		return r.Ascend(UsagePage.Prefix(), UsagePage.Pair(string(after), ""), func(key, _ []byte) (bool, error) {
			day = int(state.UsageName(key[1:]).Day())
			return false, nil
		})
	})
	return day, err
}

// EachUsage visits the rows whose names begin with prefix, in order. prefix holds at least a day. The arguments of visit are valid
// only during the call.
func (v *View) EachUsage(prefix state.UsageName, visit func(state.UsageName, state.UsageCells)) error {
	return v.read(func(r Reading) error {
		var rows state.UsageReader
		return r.Ascend(UsagePage.Key(string(prefix[:2])), UsagePage.Key(string(prefix)), func(_, page []byte) (bool, error) {
			for rows.Rest = page; rows.Next(); {
				if bytes.HasPrefix(rows.Name, prefix) {
					visit(rows.Name, rows.Cells)
				} else if bytes.Compare(rows.Name, prefix) > 0 {
					return false, nil
				}
			}
			return true, nil
		})
	})
}
