package batch

import (
	"bytes"
	"strings"

	"sluice/raftfsm/record"
	"sluice/raftfsm/state"
)

// MaxID is the length of the longest id, in bytes. It is part of the rules, so it cannot change within a level.
const MaxID = 64

// Refuse returns the result of a refused command.
func Refuse(code string) state.Result { return state.Result{Refused: code} }

// ValidID reports whether an id can be part of a key.
func ValidID(id string) bool {
	return id != "" && len(id) <= MaxID && strings.IndexByte(id, 0) < 0
}

// Replayed looks for the record of the command's Idempotency-Key; ok means that the result is the answer.
func Replayed(b *Batch, wanted *state.Idempotency) (result state.Result, ok bool) {
	if wanted == nil {
		return state.Result{}, false
	}
	if len(wanted.Scope) != record.HashSize {
		return Refuse(state.CodeInvalid), true
	}
	answer := Load[state.Idempotency](b, record.Idempotency.Key(string(wanted.Scope)))
	switch {
	case answer == nil:
		return state.Result{}, false
	case !bytes.Equal(answer.Fingerprint, wanted.Fingerprint):
		return Refuse(state.CodeIdempotencyMismatch), true
	}
	return state.Result{Replay: answer}, true
}

// RememberAnswer keeps the record of the command's Idempotency-Key.
func RememberAnswer(b *Batch, answer *state.Idempotency) {
	if answer == nil {
		return
	}
	b.Store(record.Idempotency.Key(string(answer.Scope)), answer)
	b.Put(record.IdempotencyAge.Timed(answer.CreatedAt, string(answer.Scope)), nil)
}

// Audit records events. One whose id exists is left as it is; one without a usable id is dropped, because an audit record must
// not be what refuses a revocation.
func Audit(b *Batch, events []state.AuditEvent) {
	var added []*state.AuditEvent
	for i := range events {
		event := &events[i]
		if !ValidID(event.ID) || event.OrganizationID != "" && !ValidID(event.OrganizationID) {
			continue
		}
		seen := record.AuditTime.Key(event.ID)
		if b.Has(seen) {
			continue
		}
		b.Put(seen, record.AppendTime(nil, event.At))
		b.Store(record.Audit.Timed(event.At, event.ID), event)
		if event.OrganizationID != "" {
			b.Put(record.OrgAuditKey(event.OrganizationID, event.At, event.ID), nil)
		}
		added = append(added, event)
	}
	queueForWebhooks(b, added)
}

// PruneByTime removes up to limit records of an index by time, those before a time, and calls remove for each first.
func PruneByTime(b *Batch, prefix record.Kind, before int64, limit int, remove func(at int64, rest string)) int {
	count := 0
	for _, r := range b.Scan(prefix.Prefix(), nil, limit) {
		at := record.TimeOf(r.Key[1:])
		if at >= before {
			break
		}
		remove(at, string(r.Key[9:]))
		b.Delete(r.Key)
		count++
	}
	return count
}

// Level returns the cluster's level at the current entry. Rules that behave in a new way ask it, because older entries must
// apply as they did.
func (b *Batch) Level() uint64 {
	value := b.Get(record.AtLevel)
	if value == nil {
		return state.Level1
	}
	if b.levelRecord == nil || !bytes.Equal(value, b.levelRecord) {
		b.levelRecord, b.level = value, LoadOrZero[state.ClusterLevel](b, record.AtLevel).Level
	}
	return b.level
}
