package rules

import (
	"math"
	"slices"

	"sluice/raftfsm/batch"
	"sluice/raftfsm/record"
	"sluice/raftfsm/rules/storage"
	"sluice/raftfsm/state"
)

// This file erases the organizations that operators have deleted.
//
// Revoked keys, replaced secrets and stored answers have no index by organization. So a pass reads all of them once, for all
// organizations that were waiting when it began. Each state.PruneEnded takes one step of the pass.

// These bounds of one step are part of the rules.
const (
	erasureReads = 4096      // records; each KiB of a large one counts as another
	erasureBytes = 256 << 10 // a step that has written this much reads no more
	erasurePage  = 64        // records of one scan
)

// erasureStages are the stages of a pass. Each reports whether it has finished. The stored position is an index of this list.
var erasureStages = []func(*erasure) bool{
	func(e *erasure) bool { return e.walk(record.AwaitingErasure, e.admit) },
	func(e *erasure) bool { return e.walk(record.EarlierSecret.Prefix(), e.earlierSecret) }, // only its key says whose a secret is
	func(e *erasure) bool { return e.walk(record.APIKey.Prefix(), e.key) },
	func(e *erasure) bool { return e.walk(record.Idempotency.Prefix(), e.answer) },
	(*erasure).finishAll,
}

// erasure is one step of a pass.
type erasure struct {
	record.Erasure
	b     *batch.Batch
	reads int
	full  bool // the step has written erasureBytes
}

// awaitErasure leaves a deleted organization to the next pass.
func awaitErasure(b *batch.Batch, org string) {
	b.Put(slices.Concat(record.AwaitingErasure, []byte(org)), nil)
}

func underErasure(org string) []byte { return slices.Concat(record.UnderErasure, []byte(org)) }

func anyAwaitsErasure(b *batch.Batch) bool { return len(b.Scan(record.AwaitingErasure, nil, 1)) > 0 }

// resumeErasure takes one step, and reports whether work is left.
func resumeErasure(b *batch.Batch) (more bool) {
	if !b.Has(record.AtErasure) && !anyAwaitsErasure(b) {
		return false
	}
	e := erasure{b: b, Erasure: *batch.LoadOrZero[record.Erasure](b, record.AtErasure)}
	for ; e.Stage < len(erasureStages); e.Stage++ {
		if !erasureStages[e.Stage](&e) {
			b.Store(record.AtErasure, e.Erasure)
			return true
		}
	}
	b.Delete(record.AtErasure)
	return anyAwaitsErasure(b)
}

func (e *erasure) exhausted() bool { return e.full || e.reads >= erasureReads }

// walk visits the next records with a prefix, and reports whether it has reached the last. visit reports whether it has written.
func (e *erasure) walk(prefix []byte, visit func(batch.Record) bool) (done bool) {
	for {
		page := e.b.Scan(prefix, e.From, erasurePage)
		for _, r := range page {
			if e.exhausted() {
				return false
			}
			e.From = slices.Concat(r.Key, []byte{0})
			e.reads += 1 + len(r.Value)>>10
			if visit(r) {
				e.full = e.b.Written() > erasureBytes
			}
		}
		if len(page) < erasurePage {
			e.From = nil
			return true
		}
	}
}

// erases reports whether the pass erases this organization.
func (e *erasure) erases(org string) bool { return org != "" && e.b.Has(underErasure(org)) }

func (e *erasure) admit(r batch.Record) bool {
	e.b.Delete(r.Key)
	e.b.Put(underErasure(string(r.Key[len(record.AwaitingErasure):])), nil)
	return true
}

func (e *erasure) earlierSecret(r batch.Record) bool {
	e.reads++ // the key
	if !e.erases(storage.OrganizationOfRecord(e.b, r)) {
		return false
	}
	e.b.Delete(r.Key)
	return true
}

func (e *erasure) key(r batch.Record) bool {
	if !e.erases(storage.OrganizationOfRecord(e.b, r)) {
		return false
	}
	e.reads += len(e.b.Get(record.Metadata.Key(string(r.Key[1:])))) >> 10
	atOnce := eraser{b: e.b, before: math.MaxInt64}
	atOnce.key(r.Key)
	return true
}

func (e *erasure) answer(r batch.Record) bool {
	if !e.erases(storage.OrganizationOfRecord(e.b, r)) {
		return false
	}
	answer := batch.LoadOrZero[state.Idempotency](e.b, r.Key)
	e.b.Delete(r.Key)
	e.b.Delete(record.IdempotencyAge.Timed(answer.CreatedAt, string(answer.Scope)))
	return true
}

// finishAll erases what each organization of the pass has an index of.
func (e *erasure) finishAll() (done bool) {
	marks := e.b.Scan(record.UnderErasure, nil, erasurePage)
	for _, mark := range marks {
		org := string(mark.Key[len(record.UnderErasure):])
		if !e.owners(org) {
			return false
		}
		e.invitations(org)
		if !e.events(org) {
			return false
		}
		// What stays takes no room, because nobody can free it: the organization's id, and the ids of keys that usage names.
		storage.Count(e.b, org, -math.MaxInt64)
		e.b.Delete(mark.Key)
	}
	return len(marks) < erasurePage
}

// owners erases some of an organization's owners, and reports whether none is left. state.Prune would do that too, but the leader
// proposes it only once its clock is confirmed.
func (e *erasure) owners(org string) (done bool) {
	for !e.exhausted() {
		if !dropOwners(e.b, org) {
			return true
		}
		e.reads += 2 * ownerStep // with their metadata
		e.full = e.b.Written() > erasureBytes
	}
	return false
}

// invitations erases an organization's invitations. They are few enough for one step.
func (e *erasure) invitations(org string) {
	prefix := record.Invitation.Pair(org, "")
	for _, r := range e.b.Scan(prefix, nil, maxInvitations) {
		dropInvitation(e.b, org, string(r.Key[len(prefix):]))
	}
	e.full = e.b.Written() > erasureBytes
}

// events erases an organization's audit log, and reports whether it has reached the end. What operators have done stays, so that
// they cannot erase their own traces.
func (e *erasure) events(org string) (done bool) {
	prefix := record.OrgAudit.Pair(org, "")
	return e.walk(prefix, func(r batch.Record) bool {
		at := record.Audit.Key(string(r.Key[len(prefix):])) // both keys end with the time and the id
		event := batch.LoadOrZero[state.AuditEvent](e.b, at)
		if event.ActorType == "operator" {
			return false
		}
		e.b.Delete(at)
		e.b.Delete(record.AuditTime.Key(event.ID))
		e.b.Delete(r.Key)
		return true
	})
}
