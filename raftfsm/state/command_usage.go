package state

import (
	"bytes"
	"encoding/binary"
	"math"
	"net/netip"
	"slices"
)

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

// From level 5 on, the uses of keys are a table with one row for each key, sorted by the key's id. Its rows have the format of
// usage.go. The name is the id. In place of the cells stands a UseTally: the count, the time, and an address of 0, 4 or 16 bytes.

// UseTally sums up some uses of one key. The zero value means no use.
type UseTally struct {
	Count   uint64
	LastAt  int64      // Unix milliseconds, not negative
	Address netip.Addr // of the client of the last use; zero if it is unknown
}

// Add adds more uses to t. A time after now comes from a clock that was ahead, and does not hide the uses that follow.
func (t *UseTally) Add(more UseTally, now int64) {
	if more.Count == 0 {
		return
	}
	t.Count = min(t.Count+min(more.Count, maxUsageCount), maxUsageCount)
	if at := max(min(more.LastAt, now), 0); at >= t.LastAt || t.LastAt > now {
		t.LastAt, t.Address = at, more.Address
	}
}

// AppendTally appends the encoding of t.
func (c UsageCells) AppendTally(t UseTally) UsageCells {
	c = binary.AppendUvarint(binary.AppendUvarint(c, t.Count), uint64(t.LastAt))
	switch {
	case t.Address.Is4():
		address := t.Address.As4()
		return append(c, address[:]...)
	case t.Address.Is6():
		address := t.Address.As16()
		return append(c, address[:]...)
	}
	return c
}

// Tally decodes what AppendTally wrote. It returns the zero value if c is empty or malformed.
func (c UsageCells) Tally() UseTally {
	count, size := binary.Uvarint(c)
	if size <= 0 || count > maxUsageCount {
		return UseTally{}
	}
	c = c[size:]
	at, size := binary.Uvarint(c)
	if size <= 0 || at > math.MaxInt64 {
		return UseTally{}
	}
	address, ok := netip.AddrFromSlice(c[size:])
	if !ok && len(c) > size {
		return UseTally{}
	}
	return UseTally{Count: count, LastAt: int64(at), Address: address}
}

// ValidKeyUseName reports whether a row of uses can have this name.
func ValidKeyUseName(id []byte) bool {
	return len(id) > 0 && len(id) <= MaxUsageName && id[0] != 0xff // 0xff is the bound of the last page
}

// ValidKeyUses reports whether rows of uses are well-formed and in order.
func ValidKeyUses(rows []byte) bool {
	var last []byte
	r := UsageReader{Rest: rows}
	for r.Next() {
		if bytes.Compare(last, r.Name) >= 0 || !ValidKeyUseName(r.Name) || r.Cells.Tally().Count == 0 {
			return false
		}
		last = append(last[:0], r.Name...)
	}
	return len(r.Rest) == 0
}

// Reasons of gaps. They are on disk and in reports.
const (
	GapNodeLost   = "node_lost"
	GapRecovery   = "recovery"
	GapRestore    = "restore"
	GapPowerLoss  = "power_loss"
	GapCountsLost = "counts_lost"
	GapUpgrade    = "upgrade"
)

// UsageGap is a time of which some usage may be missing. Times are Unix milliseconds.
type UsageGap struct {
	From   int64  `cbor:"1,keyasint"`
	Until  int64  `cbor:"2,keyasint"`
	Reason string `cbor:"3,keyasint"`
}

// UsageProgress says how much of a node's usage the state has.
type UsageProgress struct {
	Node  string `cbor:"1,keyasint"`
	Until int64  `cbor:"2,keyasint"` // the node has sent all that it counted before; Unix milliseconds
	Final bool   `cbor:"3,keyasint"` // the node leaves the cluster, and has sent everything
}

// NoteUsage records a node's progress, and the gaps that the node knows of. Repeating it changes nothing. Refused with
// CodeInvalid if a gap is not one that a node can report.
type NoteUsage struct {
	Progress UsageProgress `cbor:"1,keyasint"` // ignored without a node
	Gaps     []UsageGap    `cbor:"2,keyasint"`
}

// CommandType implements Command.
func (NoteUsage) CommandType() uint16 { return TypeNoteUsage }

// UsageCoverage says which usage is missing, and which would be if a node were lost.
type UsageCoverage struct {
	Gaps  []UsageGap      `cbor:"1,keyasint"` // in the order in which they were added
	Nodes []UsageProgress `cbor:"2,keyasint"`
}

// maxUsageGaps bounds the gaps of one reason. It is part of the rules.
const maxUsageGaps = 32

// Add adds a gap, and joins it with those of its reason that it touches. If the reason has too many gaps, its two oldest become
// one. So no gap is forgotten.
func (c *UsageCoverage) Add(gap UsageGap) {
	gap.Until = max(gap.Until, gap.From+1) // the two times may come from different clocks
	var kept []UsageGap
	var same []int
	for _, old := range c.Gaps {
		switch {
		case old.Reason != gap.Reason:
			kept = append(kept, old)
		case old.From <= gap.Until && gap.From <= old.Until:
			gap = gap.Join(old)
		default:
			same, kept = append(same, len(kept)), append(kept, old)
		}
	}
	if len(same) >= maxUsageGaps {
		kept[same[0]] = kept[same[0]].Join(kept[same[1]])
		kept = slices.Delete(kept, same[1], same[1]+1)
	}
	c.Gaps = append(kept, gap)
}

// Join returns the gap that covers both g and other.
func (g UsageGap) Join(other UsageGap) UsageGap {
	return UsageGap{min(g.From, other.From), max(g.Until, other.Until), g.Reason}
}

// ProgressOf returns a node's progress. If the node has reported none, all is open since it joined.
func (c *UsageCoverage) ProgressOf(node NodeInfo) UsageProgress {
	for _, progress := range c.Nodes {
		if progress.Node == node.ID {
			return progress
		}
	}
	return UsageProgress{Node: node.ID, Until: node.JoinedAt}
}

// CompleteUntil returns the least progress of the nodes, or 0 if no node has reported any.
func (c *UsageCoverage) CompleteUntil() (until int64) {
	for i, n := range c.Nodes {
		if i == 0 || n.Until < until {
			until = n.Until
		}
	}
	return until
}

// From level 5 on, labels may follow the subject in the name of a row of usage:
//
//	1, route, 1, tag, 1, '0' + quarter, '0' + measure, policy
//
// From level 6 on, 1 and '0' + the owner's day follow if that is not zero.
// A row whose labels are all zero has none of these bytes. Subjects and labels have no bytes 0 and 1.

const (
	// UsageLabelsLevel is the cluster's level from which usage has labels, a bound for each organization, and gaps.
	UsageLabelsLevel = Level5
	// MaxLabeledUsageName takes the place of MaxUsageName from that level on.
	MaxLabeledUsageName = 2048
	// UsageOther is the owner, subject, route or tag of a row that sums up what had no room. No real one has this value.
	UsageOther = "\x02"
)

// UsageMeasure says what the counts of a row mean. The values are on disk.
type UsageMeasure uint8

// Most requests cost one unit or none. They need no row for their units.
const (
	MeasureBoth     UsageMeasure = 0 // requests, and one unit for each that was admitted
	MeasureRequests UsageMeasure = 1 // only requests
	MeasureUnits    UsageMeasure = 2 // only units, which are the first count
	// MeasureUnstated repeats what other rows have of the requests whose answer stated no final cost. The first count is these
	// requests, and the second their units.
	MeasureUnstated UsageMeasure = 3
)

// ByPolicy reports whether each policy has separate rows of this measure, and so has the route's cost.
func (m UsageMeasure) ByPolicy() bool { return m == MeasureUnits || m == MeasureUnstated }

// OwnerDay says when, within a row's day of UTC, a day begins in the time zone of the row's owner. It is 1 plus the quarters of an
// hour until then, or 0 if the owner has no time zone. The row has it because the rules read no time zones.
type OwnerDay uint8

// Minute returns the minute of the day of UTC at which the owner's day begins. It is 0 for the zero value.
func (d OwnerDay) Minute() uint16 { return 15 * uint16(max(d, 1)-1) }

// HourStart returns when the owner's hour of a time has begun. Both are Unix seconds.
func (d OwnerDay) HourStart(at int64) int64 { return at - (at+86400-60*int64(d.Minute()))%3600 }

// UsageLabels tell the rows of one subject and day apart.
type UsageLabels[T string | []byte] struct {
	Route, Tag T
	Quarter    uint8 // the row's hours begin this many quarters of an hour after those of UTC
	Measure    UsageMeasure
	Policy     T // that charged the units; empty for the route's cost
	OwnerDay   OwnerDay
}

// Append appends the labels to a name that ends with its subject.
func (l *UsageLabels[T]) Append(name UsageName) UsageName {
	if len(l.Route) == 0 && len(l.Tag) == 0 && l.Quarter == 0 && l.Measure == MeasureBoth && l.OwnerDay == 0 {
		return name
	}
	name = append(append(name, 1), l.Route...)
	name = append(append(name, 1), l.Tag...)
	name = append(append(name, 1, '0'+l.Quarter, '0'+byte(l.Measure)), l.Policy...)
	if l.OwnerDay != 0 {
		name = append(name, 1, '0'+byte(l.OwnerDay))
	}
	return name
}

// Labels returns the labels of a whole name. They are zero if they are malformed.
func (n UsageName) Labels() (l UsageLabels[[]byte]) {
	_, rest, labeled := bytes.Cut(n[bytes.LastIndexByte(n, 0)+1:], []byte{1})
	if !labeled {
		return l
	}
	route, rest, _ := bytes.Cut(rest, []byte{1})
	tag, rest, _ := bytes.Cut(rest, []byte{1})
	if len(rest) < 2 {
		return l
	}
	l = UsageLabels[[]byte]{Route: route, Tag: tag, Quarter: rest[0] & 3, Measure: UsageMeasure(rest[1] - '0'), Policy: rest[2:]}
	if end := len(l.Policy) - 2; end >= 0 && l.Policy[end] == 1 {
		l.Policy, l.OwnerDay = l.Policy[:end], OwnerDay(l.Policy[end+1]-'0')
	}
	return l
}

// UsageRoom says how many rows an organization or a tenant has made on one day.
type UsageRoom struct {
	Rows   uint64 `cbor:"1,keyasint"` // a row with a long name counts as several
	Tagged uint64 `cbor:"2,keyasint"` // those of Rows that have a tag
	Summed bool   `cbor:"3,keyasint"` // some rows have UsageOther as their subject
}
