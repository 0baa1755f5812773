package state

// SetStandby sets [NodeInfo.Standby]. A repetition changes nothing. Refused with CodeNotFound if the node has no record.
type SetStandby struct {
	Node    string `cbor:"1,keyasint"`
	Standby bool   `cbor:"2,keyasint"`
}

// CommandType implements Command.
func (SetStandby) CommandType() uint16 { return TypeSetStandby }
