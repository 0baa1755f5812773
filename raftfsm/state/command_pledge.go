package state

// MaxPledges bounds the pledges of one command.
const MaxPledges = 512

// Pledge is a node's promise to take no more than Units from its share of a bucket in one window.
type Pledge struct {
	Bucket []byte `cbor:"1,keyasint"` // 16 bytes
	Window int64  `cbor:"2,keyasint"` // as in the limiter's rule
	Number int64  `cbor:"3,keyasint"` // of the window
	Units  int64  `cbor:"4,keyasint"`
	Until  int64  `cbor:"5,keyasint"` // Unix milliseconds: it is kept until the horizon passes this
}

// RaisePledges records pledges; a lower one changes nothing. Refused with CodeInvalid, or with CodeConflict if the node was
// removed: its pledges are then final, and an heir may use the rest of its shares. From level 5 on, all pledges are final.
type RaisePledges struct {
	Node    string   `cbor:"1,keyasint"`
	Pledges []Pledge `cbor:"2,keyasint"`
}

// CommandType implements Command.
func (RaisePledges) CommandType() uint16 { return TypeRaisePledges }
