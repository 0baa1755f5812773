package batch

import (
	"encoding/binary"

	"sluice/raftfsm/record"
	"sluice/raftfsm/state"
)

// logTime is the log's time at an entry that was proposed at a time. From level 3 on it is that time, whatever was there before: the leader
// puts the cluster's time into each entry, so a wrong one is over with the next. Before, it was the greatest that any proposer
// ever had.
func logTime(b *Batch, proposedAt int64) int64 {
	if proposedAt <= 0 || proposedAt < b.At.Time && b.Level() < state.Level3 {
		return b.At.Time
	}
	return proposedAt
}

// fallNoted is from which fall of the log's time on a record is kept of it, in milliseconds. Leaders' clocks differ by less.
const fallNoted = 60 * 1000

// noteFall records that the log's time fell at the current entry. Earlier records with a later time are at least as old as this
// entry.
func noteFall(b *Batch, before int64) {
	if before-b.At.Time >= fallNoted {
		b.Put(record.AtFall, record.AppendTime(binary.BigEndian.AppendUint64(nil, b.At.Index), b.At.Time))
	}
}

// recordedAt is the log's time at an earlier entry, which has at for it: corrected, if the log's time was ahead then.
func recordedAt(b *Batch, index uint64, at int64) int64 {
	if at <= b.At.Time {
		return at
	}
	if fall := b.Get(record.AtFall); len(fall) == 16 && index < binary.BigEndian.Uint64(fall) {
		return min(at, record.TimeOf(fall[8:]))
	}
	return at
}
