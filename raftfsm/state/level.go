package state

// Level is the newest level of commands and records that this version can read. It grows by one with each release that adds
// any.
//
// A cluster has a level too, as part of its state. The leader lets no command above that level into the log, and raises the
// level only after every member has confirmed that it knows the new one. So an older version never finds an entry at which it
// would have to stop. A database or snapshot of a higher level than Level is refused.
const Level uint64 = 4

// LevelOf returns the level of a command's number: the lowest at which versions know it. A number that is not listed has the newest level.
func LevelOf(command uint16) uint64 {
	switch {
	case command <= TypePutSettings || command >= TypeStartSession && command <= TypeReplacePassword:
		return 1
	case command == TypePutGossipKeyring || command == TypeRaiseLevel || command >= TypeRotateSecretsKey && command <= TypeRecoverCluster:
		return 2
	case command >= TypeSecureAccount && command <= TypeEndExchanged || command >= TypeInvite && command <= TypeEndInvitation ||
		command == TypeDenyToken || command == TypeSetKeyLimit:
		return 3
	}
	return Level
}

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
