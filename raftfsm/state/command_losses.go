package state

// Loss says which counters of a node's limiter are missing. Its fields are those of limiter.Loss. Times are Unix milliseconds.
type Loss struct {
	Node     string     `cbor:"1,keyasint"`
	Recorded int64      `cbor:"2,keyasint"`
	Short    int64      `cbor:"3,keyasint"`
	Empty    int64      `cbor:"4,keyasint"`
	Marks    []LossMark `cbor:"5,keyasint"`
	Minute   int64      `cbor:"7,keyasint,omitempty"`
	Index    uint64     `cbor:"6,keyasint"` // of the log entry that last reported it, or restored it with an Excess; 0 in a report

	Jumps []LossJump `cbor:"8,keyasint,omitempty" level:"9"`
}

// LossJump says which counters a node has dropped before its clock jumped back. The fields are those of the limiter's Jump. The first
// three identify it. A report cannot change the others of a jump that the log has, and cannot restore one.
type LossJump struct {
	FromMillis      int64 `cbor:"1,keyasint"`
	ToMillis        int64 `cbor:"2,keyasint"`
	UntilMillis     int64 `cbor:"3,keyasint"`
	MinWindowMillis int64 `cbor:"4,keyasint,omitempty"`
	AtMillis        int64 `cbor:"5,keyasint"`
	Restored        bool  `cbor:"6,keyasint,omitempty"`
}

// LossMark is the high-water mark of an ended process. A report sets only Millis.
type LossMark struct {
	Millis   int64  `cbor:"1,keyasint"`
	Index    uint64 `cbor:"2,keyasint"` // of the log entry that reported it first
	Restored bool   `cbor:"3,keyasint"`
}

// ReportLosses replaces the losses of the nodes that it names. It needs no request id, because a node reports again until the
// state shows what it knows. Refused with CodeInvalid.
type ReportLosses struct {
	Losses []Loss `cbor:"1,keyasint"`
}

// CommandType implements Command.
func (ReportLosses) CommandType() uint16 { return TypeReportLosses }

// RestoreShares gives the shares of all reported losses back, so that limits may be exceeded by them. Refused with CodeConflict if
// a loss was reported after Seen, because the operator has not been told its cost. From level 8 on, it is also refused if the
// losses were restored after Seen. So if several nodes decide the same restore, it happens once.
type RestoreShares struct {
	Seen   uint64       `cbor:"1,keyasint"` // the highest Loss.Index that the operator was shown
	Refill bool         `cbor:"2,keyasint"` // true to fill all token buckets too
	Audit  []AuditEvent `cbor:"3,keyasint"`
	Excess *Excess      `cbor:"4,keyasint,omitempty" level:"8"`
}

// Excess is what a restore has announced. Times are Unix milliseconds.
type Excess struct {
	At      int64 `cbor:"1,keyasint"` // when the shares were restored
	Until   int64 `cbor:"2,keyasint"` // when the last affected window ends, or 0 if no rate in use was affected
	Percent int64 `cbor:"3,keyasint"` // by how much a rate can be exceeded
	Bursts  int64 `cbor:"4,keyasint"` // how often the token buckets were filled
}

// CommandType implements Command.
func (RestoreShares) CommandType() uint16 { return TypeRestoreShares }
