package state

// Level is the newest level of commands and records that this version can read. It grows by one with each release that adds
// any.
//
// A cluster has a level too, as part of its state. The leader lets no command above that level into the log, and raises the
// level only after every member has confirmed that it knows the new one. So an older version never finds an entry at which it
// would have to stop. A database or snapshot of a higher level than Level is refused.
const Level uint64 = Level7

// Level7 is the level of 0.7.0.
const Level7 = 7

// RaiseLevel raises the cluster's level; a lower or equal one changes nothing. Refused with CodeInvalid if it is above Level: a
// version that does not know a level cannot say what belongs to it.
type RaiseLevel struct {
	Level uint64 `cbor:"1,keyasint"`
}

// CommandType implements Command.
func (RaiseLevel) CommandType() uint16 { return TypeRaiseLevel }

// ClusterLevel is the record of the cluster's level. A state without it is of level 1.
type ClusterLevel struct {
	Level uint64 `cbor:"1,keyasint"`
}
