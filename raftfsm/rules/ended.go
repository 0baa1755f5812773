package rules

import (
	"slices"
	"strings"

	"sluice/limiter/quota"
	"sluice/raftfsm/batch"
	"sluice/raftfsm/record"
	"sluice/raftfsm/rules/storage"
	"sluice/raftfsm/rules/usage"
	"sluice/raftfsm/state"
)

// This file erases what revoked keys and deleted organizations have left.
//
// It reads all records in turn and has no queue, because a key that ends with its maker or its organization is not written to.

// These bounds are part of the rules.
const (
	endedStep  = 256       // records of each kind that one entry reads
	endedBytes = 512 << 10 // an entry that has written this much reads no more
	maxHeirs   = 32        // keys of an owner that are searched for one that inherits metadata
)

// eraser applies one state.PruneEnded.
type eraser struct {
	b      *batch.Batch
	before int64
	more   bool // records were changed, and others of their kind are unread
}

func pruneEnded(b *batch.Batch, c state.PruneEnded) (result state.Result) {
	storage.SetMaxBytes(b, c.MaxTenantBytes)
	e := eraser{b: b, before: c.Before, more: resumeErasure(b)}
	// This finds the organizations from imports and earlier releases, and the counts that a restore has changed.
	e.walk(record.Org.Prefix(), func(at []byte) { storage.Count(b, string(at[1:]), 0) })
	e.walk(record.Budgets, e.budget)
	e.walk(record.Recipient.Prefix(), e.recipient)
	e.walk(record.ExpiringTombstones, e.tombstone)
	e.walk(record.QuotaKey([]byte{quota.RecordPrefix}), e.quota)
	e.walk(record.EarlierSecret.Prefix(), e.earlierSecret)
	e.walk(record.APIKey.Prefix(), e.key)
	if resumeReschedule(b) || e.more {
		result.Outcome = state.OutcomeMore
	}
	return result
}

// walk visits the next records with a prefix. After the last record, the next walk begins with the first.
func (e *eraser) walk(prefix []byte, visit func(at []byte)) {
	b, cursor := e.b, record.PruneCursorKey(prefix)
	from, written := b.Get(cursor), b.Written()
	for i, r := range b.Scan(prefix, from, endedStep+1) {
		if i == endedStep || i%8 == 0 && b.Written() > endedBytes {
			e.more = e.more || b.Written() > written
			b.Put(cursor, r.Key)
			return
		}
		visit(r.Key)
	}
	if from != nil {
		b.Delete(cursor)
	}
}

// due reports whether something that has ended at this time may be erased. 0 means that it has not ended.
func (e *eraser) due(endedAt int64) bool { return endedAt != 0 && endedAt < e.before }

func (e *eraser) deletedAt(org string) int64 {
	return batch.LoadOrZero[state.Organization](e.b, record.Org.Key(org)).DeletedAt
}

func (e *eraser) budget(at []byte) {
	if *batch.LoadOrZero[int64](e.b, at) < e.b.At.Time {
		e.b.Delete(at)
	}
}

func (e *eraser) recipient(at []byte) {
	user, org, _ := strings.Cut(string(at[1:]), "\x00")
	if liveOrg(e.b, org) == nil || batch.LoadOrZero[state.User](e.b, record.User.Key(user)).DeletedAt != 0 {
		e.b.Delete(at)
	}
}

func (e *eraser) quota(at []byte) {
	if org := storage.OrganizationOf(e.b, at[2:]); org != "" && e.due(e.deletedAt(org)) {
		withQuotas(e.b, func(rules *quota.Rules) { rules.Abandon(quota.ID(at[2:])) })
	}
}

// earlierSecret does not wait if the organization is deleted. The record must go before its key, which says whose room it frees.
func (e *eraser) earlierSecret(at []byte) {
	key, _ := boundKey(e.b, batch.LoadOrZero[record.SecretSeries](e.b, at).KeyID)
	if key == nil || e.due(key.RevokedAt) || e.deletedAt(key.OrganizationID) != 0 {
		e.b.Delete(at)
		if key != nil {
			e.makeFinal(key.ID)
		}
	}
}

// makeFinal keeps a key from coming back without what is erased, even if the log's time falls. It drops the records of the
// revocations that are due, among the key and its makers.
func (e *eraser) makeFinal(id string) {
	for range 1 + state.MaxKeyChain {
		key := batch.Load[state.APIKey](e.b, record.APIKey.Key(id))
		if key == nil {
			return
		}
		if e.due(key.RevokedAt) {
			dropRevocation(e.b, key)
		}
		id = key.CreatedBy
	}
}

// key erases an ended key. In an organization that exists, the record and the hashes stay: descendants depend on the record, and
// an import must not bring the secret back.
func (e *eraser) key(at []byte) {
	b := e.b
	key := batch.Load[state.APIKey](b, at)
	if key == nil {
		return
	}
	deletedAt, hasTexts := e.deletedAt(key.OrganizationID), key.Name != "" || key.HasMetadata || key.Networks != ""
	if e.due(deletedAt) || e.due(key.RevokedAt) {
		dropRevocation(b, key)
	}
	switch {
	case e.due(deletedAt) && e.remembers(deletedAt):
		stripKey(b, key, hasTexts)
	case e.due(deletedAt) && !usage.MayName(b, key.ID, deletedAt):
		deleteKey(b, key)
	case e.due(deletedAt) && (hasTexts || len(key.Scopes) > 0):
		key.Scopes, key.OwnScopes = nil, ""
		eraseTexts(b, key, true)
	case hasTexts:
		if bound, _ := boundKey(b, key.ID); bound != nil && e.due(bound.RevokedAt) {
			e.makeFinal(key.CreatedBy)
			if metadata := !mayPassOnMetadata(b, key); metadata || key.Name != "" {
				eraseTexts(b, key, metadata)
			}
		}
	}
}

// mayPassOnMetadata reports whether a key that has not ended, or can be reinstated, may show the metadata of this one.
func mayPassOnMetadata(b *batch.Batch, key *state.APIKey) bool {
	if key.Owner == "" || !key.HasMetadata {
		return false
	}
	undoable := undoableKeys(b, key.OrganizationID, key.Owner, maxHeirs+1)
	ids := slices.Clone(undoable)
	if key.Made > 0 || key.Binds&state.BindsSuspension != 0 {
		ids = append(ids, ownerKeys(b, &state.Owner{OrganizationID: key.OrganizationID, ID: key.Owner}, maxHeirs+1)...)
	}
	return len(ids) > maxHeirs || slices.ContainsFunc(ids, func(id string) bool {
		heir, _ := boundKey(b, id)
		if heir == nil || heir.MetadataID() != key.ID {
			return false
		}
		return heir.RevokedAt == 0 || slices.Contains(undoable, id)
	})
}

// eraseTexts erases a key's name, networks and last address, and its metadata if asked.
func eraseTexts(b *batch.Batch, key *state.APIKey, metadata bool) {
	key.Name, key.Networks = "", ""
	if metadata {
		key.HasMetadata = false
		putMetadata(b, key.ID, "")
	}
	saveKey(b, key)
	if used := batch.Load[state.KeyUsage](b, record.KeyUsage.Key(key.ID)); used != nil {
		used.LastIP = ""
		b.Store(record.KeyUsage.Key(key.ID), used)
	}
	usage.EraseAddress(b, key.ID)
}

// deleteKey deletes a key of a deleted organization with all its index entries.
func deleteKey(b *batch.Batch, key *state.APIKey) {
	for _, kind := range []record.Kind{record.APIKey, record.Metadata, record.KeyUse, record.KeyUsage} {
		if b.Has(kind.Key(key.ID)) {
			b.Delete(kind.Key(key.ID))
		}
	}
	for _, hash := range [][]byte{key.Hash, key.PreviousHash} {
		if at := record.KeyHash.Key(string(hash)); string(b.Get(at)) == key.ID {
			b.Delete(at)
		}
	}
	b.Delete(record.OrgKey.Pair(key.OrganizationID, key.ID))
	unindexOwner(b, key)
	dropTombstone(b, record.APIKey.Key(key.ID))
	usage.DeleteKeyUses(b, key.ID)
}
