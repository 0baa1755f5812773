package state

// MaxStatePart is the most data in one [StatePart], in bytes. It leaves room for the headers of the command and of the log's entry.
const MaxStatePart = maxLargeCommandSize - 256

// StatePart carries a part of a snapshot through the log. It changes nothing.
type StatePart struct {
	Data []byte `cbor:"1,keyasint"`
}

// SwitchState replaces the state with the snapshot in the parts before it. Refused with CodeConflict unless it
// [SwitchState.Follows] them, because the snapshot would undo any other entry in between.
type SwitchState struct {
	After uint64 `cbor:"1,keyasint"` // the index of the entry as of which the snapshot was made
	Parts uint64 `cbor:"2,keyasint"` // the number of entries of StatePart
}

// Follows reports whether nothing but the parts lies between the entry After and the entry with this index.
func (c SwitchState) Follows(index uint64) bool { return c.Parts > 0 && index == c.After+c.Parts+1 }

// CommandType implements Command.
func (StatePart) CommandType() uint16 { return TypeStatePart }

// CommandType implements Command.
func (SwitchState) CommandType() uint16 { return TypeSwitchState }
