package rules

import (
	"cmp"
	"slices"
	"strings"

	"sluice/raftfsm/batch"
	"sluice/raftfsm/record"
	"sluice/raftfsm/state"
)

// These bounds are part of the rules, as those in rules.go are.
const (
	maxOrgOwners = 2_000_000 // records of one organization
	maxOverrides = 8 << 10   // bytes
	ownerStep    = 500       // keys that one entry revokes, or owners that it removes
	ownerBytes   = 256 << 10 // an entry that has written this much takes no more keys or owners
)

func validOwner(id string) bool {
	return id != "" && len(id) <= maxOwner && strings.IndexByte(id, 0) < 0
}

// assign copies a field of a command, if it is set.
func assign[T any](to, from *T) {
	if from != nil {
		*to = *from
	}
}

func setOrgTerms(b *batch.Batch, c state.SetOrgTerms) state.Result {
	org := liveOrg(b, c.OrganizationID)
	if org == nil {
		return batch.Refuse(state.CodeNotFound)
	}
	before := *org
	assign(&org.Seller, c.Seller)
	assign(&org.Overrides, c.Overrides)
	if len(org.Overrides) > maxOverrides {
		return batch.Refuse(state.CodeInvalid)
	}
	switch {
	case c.Disabled == nil:
	case !*c.Disabled:
		org.DisabledAt = 0
	case org.ID == state.DefaultOrgID:
		return batch.Refuse(state.CodeConflict)
	default:
		org.DisabledAt = cmp.Or(org.DisabledAt, max(b.At.Time, 1))
	}
	if *org != before {
		b.Store(record.Org.Key(org.ID), org)
		touchPlan(b, org.ID)
		batch.Audit(b, c.Audit)
	}
	return state.Result{}
}

// managedOwner returns an owner that the actor may change, or the code of the refusal. Version is 0 if there is no record.
func managedOwner(b *batch.Batch, actor state.Actor, org, id string, ifMatch []string) (*state.Owner, string) {
	switch {
	case !validOwner(id):
		return nil, state.CodeInvalid
	case !managesOwners(b, actor, org):
		return nil, state.CodeForbidden
	}
	o := cmp.Or(storedOwner(b, org, id), &state.Owner{OrganizationID: org, ID: id})
	if matches := slices.Contains(ifMatch, "*") || slices.Contains(ifMatch, o.ETag()); len(ifMatch) > 0 && (!matches || !ownerExists(b, o)) {
		return nil, state.CodePreconditionFailed
	}
	return o, ""
}

func ownerExists(b *batch.Batch, o *state.Owner) bool {
	return !o.Deleted() && (o.Version != 0 || len(ownerKeys(b, o, 1)) > 0)
}

// ownerKeys returns the ids of an owner's first keys that are not marked as revoked.
func ownerKeys(b *batch.Batch, o *state.Owner, limit int) []string {
	return idsUnder(b, record.OwnerKeyOf(o.OrganizationID, o.ID, ""), limit)
}

// updateOwner writes nothing before it refuses, because importOwners goes on with the next row.
func updateOwner(b *batch.Batch, c state.UpdateOwner) state.Result {
	old, code := managedOwner(b, c.Actor, c.OrganizationID, c.Owner, c.IfMatch)
	if code != "" {
		return batch.Refuse(code)
	}
	if c.BillingDeadline != 0 && openQuotas(b).TooLate(c.BillingDeadline) {
		return batch.Refuse(state.CodeConflict)
	}
	id := record.OwnerID(c.OrganizationID, c.Owner)
	old.Metadata = state.Metadata(b.Get(record.Metadata.Key(id)))
	o := *old
	if code := changeOwner(&o, batch.LoadOrZero[state.Organization](b, record.Org.Key(c.OrganizationID)), &c); code != "" {
		return batch.Refuse(code)
	}
	if o == *old && old.Version != 0 {
		return state.Result{}
	}
	if o.Metadata != old.Metadata {
		putMetadata(b, id, o.Metadata)
	}
	replaceOwner(b, old, &o)
	if o.Billing != old.Billing {
		reschedule(b, &o, nil)
	}
	batch.Audit(b, c.Audit)
	return state.Result{}
}

// changeOwner applies c to o. It returns the code of a refusal, or "".
func changeOwner(o *state.Owner, org *state.Organization, c *state.UpdateOwner) string {
	switch {
	case !org.Seller && (c.Plan != nil || c.Overrides != nil || c.Billing != nil):
		return state.CodeNotASeller
	case o.Version == 0 && org.Owners >= maxOrgOwners:
		return state.CodeOwnerLimit
	case o.Revoking, c.Billing != nil && c.OldBilling != o.Billing:
		return state.CodeConflict
	}
	assign(&o.Name, c.Name)
	assign(&o.Metadata, c.Metadata)
	assign(&o.Plan, c.Plan)
	assign(&o.Overrides, c.Overrides)
	assign(&o.Billing, c.Billing)
	o.KeepUntil = 0
	if c.Enabled != nil {
		o.Disabled = !*c.Enabled
	}
	if c.MetadataPatch != nil {
		var fits bool
		if o.Metadata, fits = c.MetadataPatch.Apply(o.Metadata); !fits {
			return state.CodeMetadataLimit
		}
	}
	if len(o.Name) > maxName || len(o.Plan) > maxName || len(o.Metadata) > maxMetadata || len(o.Overrides) > maxOverrides {
		return state.CodeInvalid
	}
	return ""
}

// replaceOwner stores o in the place of old, or removes old if o is nil. It keeps the index and the count, but leaves the metadata alone.
func replaceOwner(b *batch.Batch, old, o *state.Owner) {
	key, more := record.Owner.Pair(old.OrganizationID, old.ID), int64(0)
	if old.Version != 0 {
		b.Delete(key)
		more--
	}
	if old.Deleted() {
		b.Delete(ownerEnd(old))
	}
	if o != nil {
		saved := *o
		saved.Version, saved.Metadata = b.At.Index, ""
		b.Store(key, saved)
		if more++; o.Deleted() {
			b.Put(ownerEnd(o), nil)
		}
	}
	if org := liveOrg(b, old.OrganizationID); org != nil && more != 0 {
		org.Owners += more
		b.Store(record.Org.Key(org.ID), org)
	}
	b.Touch(state.OnOwner(old.OrganizationID, old.ID))
}

// ownerEnd returns the index entry that tells Prune when a deleted owner needs work.
func ownerEnd(o *state.Owner) []byte {
	due := o.KeepUntil
	if o.Revoking {
		due = 0
	}
	return record.OwnerEnd.Timed(due, record.OwnerID(o.OrganizationID, o.ID))
}

func importOwners(b *batch.Batch, c state.ImportOwners) state.Result {
	if len(c.Rows) == 0 || len(c.Rows) > maxImportRows {
		return batch.Refuse(state.CodeInvalid)
	}
	rows := make([]byte, len(c.Rows))
	for i := range c.Rows {
		switch old := storedOwner(b, c.Rows[i].OrganizationID, c.Rows[i].Owner); {
		case b.Written() > ownerBytes:
			return state.Result{Rows: string(rows[:i])}
		case old != nil && !old.Deleted():
			rows[i] = state.RowExists
		case updateOwner(b, c.Rows[i]).Refused != "":
			rows[i] = state.RowInvalid
		default:
			rows[i] = state.RowDone
		}
	}
	return state.Result{Rows: string(rows)}
}

// openOwner reports whether a key's owner can gain or lose keys, which it cannot during its deletion. A deleted owner comes back.
func openOwner(b *batch.Batch, key *state.APIKey) bool {
	old := storedOwner(b, key.OrganizationID, key.Owner)
	if old != nil && old.Deleted() && !old.Revoking {
		o := *old
		o.KeepUntil = 0
		replaceOwner(b, old, &o)
	}
	return old == nil || !old.Revoking
}

func deleteOwner(b *batch.Batch, c state.DeleteOwner) state.Result {
	if c.Continue {
		if old := storedOwner(b, c.OrganizationID, c.Owner); old != nil && old.Revoking {
			return endOwner(b, old, old.KeepUntil)
		}
		return state.Result{}
	}
	old, code := managedOwner(b, c.Actor, c.OrganizationID, c.Owner, c.IfMatch)
	if code != "" {
		return batch.Refuse(code)
	}
	mayReturn := !old.Deleted() && len(undoableKeys(b, c.OrganizationID, c.Owner, 1)) > 0
	if !mayReturn && !ownerExists(b, old) {
		return batch.Refuse(state.CodeNotFound)
	}
	buryOwner(b, old, true)
	putMetadata(b, record.OwnerID(c.OrganizationID, c.Owner), "")
	batch.Audit(b, c.Audit)
	return endOwner(b, old, max(c.KeepUntil, 1))
}

// endOwner revokes as many of an owner's keys as one entry may, and keeps only what is still needed of the record.
func endOwner(b *batch.Batch, old *state.Owner, keepUntil int64) (result state.Result) {
	o := &state.Owner{OrganizationID: old.OrganizationID, ID: old.ID, Billing: old.Billing, KeepUntil: keepUntil}
	ids := ownerKeys(b, old, ownerStep+1)
	for i, id := range append(ids, undoableKeys(b, old.OrganizationID, old.ID, ownerStep+1-len(ids))...) {
		if i == ownerStep || b.Written() > ownerBytes {
			o.Revoking, result.Outcome = true, state.OutcomeMore
			break
		}
		if key := liveKey(b, id); key != nil {
			var binds uint64 // descendants that were given to another owner live on, unless this key has disabled them
			if key.DisabledBy != "" {
				binds = state.BindsLife
			}
			markRevoked(b, key, b.At.Time, binds, state.CauseOwner)
			saveKey(b, key)
			b.Touch(state.OnRecord(id))
			buryKey(b, key, true)
		} else if key := unendedKey(b, id); key != nil {
			changeCause(b, key, state.CauseOwner)
		}
	}
	if !o.Revoking && (o.Billing == "" || keepUntil < b.At.Time) {
		o = nil
	}
	replaceOwner(b, old, o)
	return result
}

// abandonOwners tells Prune to remove the owners of an organization that is being deleted.
func abandonOwners(b *batch.Batch, org *state.Organization) {
	if org.Owners > 0 {
		b.Put(record.OwnerEnd.Timed(b.At.Time, record.OwnerID(org.ID, "")), nil)
	}
}

// pruneOwners goes on with the deletion of owners. It reports whether it has left work that is due.
func pruneOwners(b *batch.Batch) (more bool) {
	const most = 64
	for i, r := range b.Scan(record.OwnerEnd.Prefix(), nil, most+1) {
		if record.TimeOf(r.Key[1:]) >= b.At.Time {
			break
		}
		if i == most || b.Written() > ownerBytes {
			return true
		}
		org, id, _ := strings.Cut(string(r.Key[9:]), "\x00")
		switch old := storedOwner(b, org, id); {
		case old != nil:
			if endOwner(b, old, old.KeepUntil).Outcome == state.OutcomeMore {
				return true
			}
		case id == "" && liveOrg(b, org) == nil && dropOwners(b, org): // it may have returned from a backup
			return true
		default:
			b.Delete(r.Key)
		}
	}
	return false
}

// dropOwners removes some owners of a deleted organization, and reports whether there were any.
func dropOwners(b *batch.Batch, org string) bool {
	prefix := record.Owner.Pair(org, "")
	records := b.Scan(prefix, prefix, ownerStep)
	for _, r := range records {
		if old := batch.Load[state.Owner](b, r.Key); old != nil && b.Written() <= ownerBytes {
			buryOwner(b, old, false)
			putMetadata(b, record.OwnerID(org, old.ID), "")
			replaceOwner(b, old, nil)
		}
	}
	return len(records) > 0
}
