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
	return v.EachUsageIn(prefix, nil, func(name state.UsageName, cells state.UsageCells, _ string) { visit(name, cells) })
}

// EachUsageIn is EachUsage with the environment of each row's key. It is "" for a user's row, and for all rows if known is nil.
func (v *View) EachUsageIn(prefix state.UsageName, known *state.Environments, visit func(state.UsageName, state.UsageCells, string)) error {
	return v.read(func(r Reading) error {
		readKey := func(id string) (*state.APIKey, error) { return find[state.APIKey](r, APIKey.Key(id)) }
		var rows state.UsageReader
		return r.Ascend(UsagePage.Key(string(prefix[:2])), UsagePage.Key(string(prefix)), func(_, page []byte) (_ bool, err error) {
			for rows.Rest = page; rows.Next(); {
				if bytes.HasPrefix(rows.Name, prefix) {
					environment := ""
					if known != nil {
						_, _, subject := rows.Name.Parts()
						if environment, err = known.Of(subject, readKey); err != nil {
							return false, err
						}
					}
					visit(rows.Name, rows.Cells, environment)
				} else if bytes.Compare(rows.Name, prefix) > 0 {
					return false, nil
				}
			}
			return true, nil
		})
	})
}
