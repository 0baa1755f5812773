package state

// RecoverCluster makes a new cluster from the state of one node, after its cluster has lost the majority. It is never proposed:
// it is written into the log of the stopped node.
//
// The lost nodes may have committed entries that this node never received, such as later horizons and rosters without it. They
// may also have replaced this node's entries after Committed. So this node must not spend in windows that begin between Since
// and Until. A roster of the lost nodes governs those windows, and shares are distributed again from Until on. Rosters and
// leaves after Committed are dropped.
//
// Refused with CodeConflict if the cluster is not Previous, with CodeInvalid if ids are not usable.
type RecoverCluster struct {
	Previous  string       `cbor:"1,keyasint"` // id of the cluster as it was
	ClusterID string       `cbor:"2,keyasint"` // and from now on
	Node      string       `cbor:"3,keyasint"` // the one that is left
	Lost      []string     `cbor:"4,keyasint"` // all others, voters or not
	Until     int64        `cbor:"5,keyasint"` // Unix milliseconds: the lost nodes acted in no window that begins later
	Committed uint64       `cbor:"6,keyasint"` // up to which entry this node knows that all is committed
	Since     int64        `cbor:"7,keyasint"` // Unix milliseconds: the horizon as of that entry
	Audit     []AuditEvent `cbor:"8,keyasint"`
}

// CommandType implements Command.
func (RecoverCluster) CommandType() uint16 { return TypeRecoverCluster }
