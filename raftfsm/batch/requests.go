package batch

import (
	"encoding/binary"
	"fmt"

	"sluice/raftfsm/record"
	"sluice/raftfsm/state"
)

// How long the result of a request id is kept: at least requestMillis of log time and requestEntries entries, so that
// one proposer with a clock in the future does not make the others' retries happen twice.
const (
	requestMillis  = 15 * 60 * 1000
	requestEntries = 4096
	// expireStep is how many may be dropped by one command: more than it adds, so that the number shrinks, and few, so
	// that no command is slow.
	expireStep = 4
)

// remembers reports whether the command's request id is kept. The ones left out change nothing when they happen twice,
// and come often.
func remembers(e state.Envelope) bool {
	if e.RequestID == [16]byte{} {
		return false
	}
	switch e.Command.CommandType() {
	case state.TypeAckWebhook, state.TypeBarrier, state.TypeHorizon, state.TypeTouchKeys, state.TypeAddUsage, state.TypeAddKeyUses, state.TypePruneUsage,
		state.TypeNoteUsage:
		return false
	}
	return true
}

// Requests caches the position of the oldest request id, so that the search for expired ids is usually free. It never affects a
// result. The zero value is ready to use; start with a new one whenever the store is replaced.
type Requests struct {
	floor uint64 // no record has a lower index
	empty bool   // there is no record
	known bool   // index and at are the oldest record's
	index uint64
	at    int64
}

func (q *Requests) first(b *Batch, id [16]byte) (state.Result, bool) {
	value := b.Get(record.RequestKey(id))
	if value == nil {
		return state.Result{}, false
	}
	var result state.Result
	if len(value) < 8 {
		b.Fail(fmt.Errorf("record of a request id is garbled"))
		return result, true
	}
	if err := state.Unmarshal(value[8:], &result); err != nil {
		b.Fail(fmt.Errorf("decode record of a request id: %w", err))
	}
	return result, true
}

func (q *Requests) record(b *Batch, id [16]byte, result state.Result) {
	encoded, err := state.Marshal(result)
	if err != nil {
		b.Fail(fmt.Errorf("encode record of a request id: %w", err))
		return
	}
	q.empty = false
	b.Put(record.RequestKey(id), append(binary.BigEndian.AppendUint64(nil, b.At.Index), encoded...))
	b.Put(record.RequestAge.Numbered(b.At.Index), append(record.AppendTime(nil, b.At.Time), id[:]...))
}

// expire drops up to expireStep records that are old enough.
func (q *Requests) expire(b *Batch) {
	for range expireStep {
		if q.empty || !q.known && !q.find(b) {
			return
		}
		if recordedAt(b, q.index, q.at)+requestMillis >= b.At.Time || q.index+requestEntries >= b.At.Index {
			return
		}
		if q.drop(b, q.index) {
			q.floor, q.known = q.index+1, false
		}
	}
}

// find looks for the oldest record, and reports whether there is one.
func (q *Requests) find(b *Batch) bool {
	records := b.Scan(record.RequestAge.Prefix(), record.RequestAge.Numbered(q.floor), 1)
	if len(records) == 0 {
		q.empty = b.err == nil
		return false
	}
	q.index, q.at, q.known = binary.BigEndian.Uint64(records[0].Key[1:]), record.TimeOf(records[0].Value), true
	return true
}

// drop removes one record and the index entry of its age.
func (q *Requests) drop(b *Batch, index uint64) bool {
	age := record.RequestAge.Numbered(index)
	value := b.Get(age)
	if len(value) != 24 {
		b.Fail(fmt.Errorf("age of a request id is garbled"))
		return false
	}
	b.Delete(age)
	b.Delete(record.Request.Key(string(value[8:])))
	return true
}

// PruneRequests drops up to limit records of commands applied before a time.
func (b *Batch) PruneRequests(before int64, limit int) int {
	q := b.requests
	records := b.Scan(record.RequestAge.Prefix(), record.RequestAge.Numbered(q.floor), limit)
	count := 0
	for _, r := range records {
		index := binary.BigEndian.Uint64(r.Key[1:])
		if recordedAt(b, index, record.TimeOf(r.Value)) >= before {
			break
		}
		if !q.drop(b, index) {
			break
		}
		q.floor, q.known = index+1, false
		count++
	}
	return count
}
