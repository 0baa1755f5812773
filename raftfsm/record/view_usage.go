package record

import (
	"bytes"
	"slices"

	"sluice/raftfsm/state"
)

// The key of the state.UsageCoverage, and what the keys of all rooms begin with. Callers must not change them.
var (
	AtUsageCoverage = UsageExtent.Key("c")
	UsageRooms      = UsageExtent.Key("r")
)

// UsageRoomKey returns the key of a state.UsageRoom.
func UsageRoomKey(day uint16, organization string) []byte {
	return slices.Concat(UsageRooms, state.UsageDay(day), []byte(organization))
}

// checkUsageExtent decodes a record of the kind UsageExtent.
func checkUsageExtent(key, value []byte) error {
	switch {
	case bytes.Equal(key, AtUsageCoverage):
		return state.Unmarshal(value, new(state.UsageCoverage))
	case bytes.HasPrefix(key, UsageRooms):
		return state.Unmarshal(value, new(state.UsageRoom))
	}
	return state.Unmarshal(value, new(state.UsageExtent))
}

// UsageCoverage returns the gaps in usage.
func (v *View) UsageCoverage() (state.UsageCoverage, error) {
	return readOrZero[state.UsageCoverage](v, AtUsageCoverage)
}

// UsageRoom returns how many rows an organization has made on a day.
func (v *View) UsageRoom(day uint16, organization string) (state.UsageRoom, error) {
	return readOrZero[state.UsageRoom](v, UsageRoomKey(day, organization))
}

// UsageExtent returns how much usage the state holds.
func (v *View) UsageExtent() (state.UsageExtent, error) {
	return readOrZero[state.UsageExtent](v, AtUsageExtent)
}

func readOrZero[T any](v *View, key []byte) (entity T, err error) {
	err = v.read(func(r Reading) error {
		_, err := r.Decode(key, &entity)
		return err
	})
	return entity, err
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

// EachUsageIn visits the rows whose names begin with prefix, in order. prefix holds at least a day. The arguments of visit are valid
// only during the call. The last is the environment of the row's key. It is "" for a user's row, and for all rows if known is nil.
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
