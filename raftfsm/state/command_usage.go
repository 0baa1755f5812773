package state

import "bytes"

// AddUsage adds requests that one process has counted to the cluster's usage.
//
// The process sends its batches in order, and the rows of a batch in the order of their names. The state remembers the last row
// of each run ([UsageMark]) and skips rows up to it. So a batch can be sent again after a crash, cut in any way, and nothing
// counts twice. Rows of days that were dropped are skipped too.
//
// The work of one entry is bounded. Result.Count is the number of leading rows that are done; the proposer sends the others again.
// Refused with CodeInvalid if the rows are malformed.
type AddUsage struct {
	Run   string `cbor:"1,keyasint"` // names one life of a process; later ones sort later
	Batch uint64 `cbor:"2,keyasint"`
	Rows  []byte `cbor:"3,keyasint"` // as [UsageWriter] makes them
	// MaxRows bounds the rows of each seller and day; tenants get fewer. Further rows are summed up under [UsageOther]. 0: no bound.
	MaxRows uint64 `cbor:"60,keyasint,omitempty" level:"5"`
}

// AddKeyUses adds the uses of keys that one process has counted. It is sent, repeated and answered like [AddUsage], and has its
// own mark for each run. The rule does not check that the keys exist, because that would cost a read for each.
type AddKeyUses struct {
	Run   string `cbor:"1,keyasint"`
	Batch uint64 `cbor:"2,keyasint"`
	Rows  []byte `cbor:"3,keyasint"` // as [UsageWriter] makes them, with a key's id as the name and a [UseTally] as the cells
}

// PruneUsage removes some old usage. Days are counted from 1970-01-01 in UTC. Result.Count is the number of records that it changed;
// the proposer repeats the command until that is 0.
type PruneUsage struct {
	DropBefore uint16 `cbor:"1,keyasint"` // earlier days are removed
	FoldBefore uint16 `cbor:"2,keyasint"` // earlier days keep their sums and lose their hours
	// Midnight is the minute of those days at which a local day begins. The hours before and after it are summed up separately.
	Midnight uint16 `cbor:"60,keyasint,omitempty" level:"5"`
	// The days before SumBefore keep only the sums of their owners.
	SumBefore uint16 `cbor:"160,keyasint,omitempty" level:"16"`
}

// CommandType implements Command.
func (AddUsage) CommandType() uint16 { return TypeAddUsage }

// CommandType implements Command.
func (AddKeyUses) CommandType() uint16 { return TypeAddKeyUses }

// CommandType implements Command.
func (PruneUsage) CommandType() uint16 { return TypePruneUsage }

// UsageMark is the last row that was added for one run.
type UsageMark struct {
	Batch   uint64 `cbor:"1,keyasint"`
	Name    []byte `cbor:"2,keyasint"`
	LastDay uint16 `cbor:"3,keyasint"` // the latest day in any batch; once that day is dropped, the mark is not needed
}

// Covers reports whether the row of a batch with this name was added.
func (m *UsageMark) Covers(batch uint64, name UsageName) bool {
	return batch < m.Batch || batch == m.Batch && bytes.Compare(name, m.Name) <= 0
}

// UsageExtent says how much usage the state holds.
type UsageExtent struct {
	Bytes     int64  `cbor:"1,keyasint"` // of all pages, with their keys
	DaysFrom  uint16 `cbor:"2,keyasint"` // earlier days are dropped, wholly or in part
	HoursFrom uint16 `cbor:"3,keyasint"` // earlier days have lost their hours, wholly or in part
	Folded    []byte `cbor:"4,keyasint"` // the bound of the last page that has lost its hours
	// Summed is the bound of the last page that has lost its keys, routes and tags.
	Summed []byte `cbor:"160,keyasint,omitempty"`
}
