package state

// StandIn says which node lends the shares of a stopped node. Its fields are those of limiter.StandIn.
type StandIn struct {
	Node        string `cbor:"1,keyasint"`
	Incarnation uint64 `cbor:"2,keyasint"`
	Holder      string `cbor:"3,keyasint"`
	UntilMillis int64  `cbor:"4,keyasint"`
	Long        bool   `cbor:"160,keyasint,omitempty" level:"16"`
}

// SetStandIn begins, moves or ends the stand-in for one process of a node. An empty Holder ends it for good. The command needs no
// request id, because a repetition changes nothing. Refused with CodeInvalid, or with CodeConflict if Previous is not the holder.
type SetStandIn struct {
	StandIn StandIn `cbor:"1,keyasint"`
	// Previous is the holder that is replaced. It is "" for the first holder, and if the restarted node itself ends the stand-in.
	Previous string `cbor:"2,keyasint"`
}

// CommandType implements Command.
func (SetStandIn) CommandType() uint16 { return TypeSetStandIn }
