package rules

import (
	"slices"
	"strings"

	"sluice/raftfsm/batch"
	"sluice/raftfsm/record"
	"sluice/raftfsm/state"
)

// Bounds in bytes.
const (
	maxOwner    = 800
	maxNetworks = 2200
	maxMetadata = 32 << 10
)

func validKeyFields(k *state.APIKey) bool {
	return len(k.Owner) <= maxOwner && strings.IndexByte(k.Owner, 0) < 0 && len(k.Networks) <= maxNetworks && len(k.Metadata) <= maxMetadata &&
		slices.Contains([]string{"", state.ByOrganization, state.ByOperator, state.ByLeak}, k.DisabledBy)
}

// putMetadata stores the metadata of a key or an organization. It writes nothing if there neither is nor was any.
func putMetadata(b *batch.Batch, id string, m state.Metadata) {
	if at := record.Metadata.Key(id); m != "" {
		b.Put(at, []byte(m))
	} else if b.Has(at) {
		b.Delete(at)
	}
}

// withTerms returns a copy of a loaded key with its Makers, and with the limit and the metadata that apply to it.
func withTerms(b *batch.Batch, loaded *state.APIKey) *state.APIKey {
	key := *loaded
	if key.Owner != "" && b.Level() >= state.KeyFamilyLevel {
		makers := lineageOf(b, &key)
		makers.BindTerms(&key)
	}
	if key.HasMetadata {
		key.Metadata = state.Metadata(b.Get(record.Metadata.Key(key.MetadataID())))
	}
	return &key
}

func boundsOf(b *batch.Batch, actor state.Actor) state.KeyBounds {
	if actor.KeyID != "" {
		if key := liveKey(b, actor.KeyID); key != nil {
			bounds := withTerms(b, key).Bounds()
			bounds.TestOnly = bounds.TestOnly && b.Level() >= state.EnvironmentLevel // below it, only handlers check this
			return bounds
		}
	}
	return state.KeyBounds{}
}

func indexOwner(b *batch.Batch, key *state.APIKey) {
	if key.Owner != "" {
		b.Put(record.OwnerKeyOf(key.OrganizationID, key.Owner, key.ID), nil)
	}
}

func unindexOwner(b *batch.Batch, key *state.APIKey) {
	if key.Owner != "" {
		b.Delete(record.OwnerKeyOf(key.OrganizationID, key.Owner, key.ID))
	}
}

// resolveUpdate handles the parts of c that depend on the present values of a key from withTerms: it checks IfMatch, and turns
// MetadataPatch into Metadata. It returns the code of a refusal, or "".
func resolveUpdate(b *batch.Batch, key *state.APIKey, c *state.UpdateKey) string {
	if len(c.IfMatch) > 0 {
		shown, makers := *key, lineageOf(b, key)
		if makers.Bind(&shown); !slices.Contains(c.IfMatch, shown.ETag()) {
			return state.CodePreconditionFailed
		}
	}
	if c.MetadataPatch != nil {
		patched, fits := c.MetadataPatch.Apply(key.Metadata)
		if !fits {
			return state.CodeMetadataLimit
		}
		c.Metadata = &patched
	}
	return ""
}

// changeKeyFields changes the owner, metadata, networks and switch of a key from withTerms, which the caller saves. It returns the
// code of a refusal, or "".
func changeKeyFields(b *batch.Batch, key *state.APIKey, c *state.UpdateKey) string {
	if boundsOf(b, c.Actor).CheckUpdate(key, c) != "" {
		return state.CodeForbidden
	}
	before := *key
	if c.Owner != nil {
		key.Owner = *c.Owner
	}
	if c.Metadata != nil {
		key.Metadata, key.HasMetadata = *c.Metadata, *c.Metadata != ""
	}
	if key.Metadata != before.Metadata {
		key.Inherits &^= state.InheritsMetadata
	}
	if c.Networks != nil {
		key.Networks = *c.Networks
	}
	switch {
	case c.Enabled == nil:
	case *c.Enabled:
		key.DisabledBy = ""
	case c.Actor.Operator && !c.ForOrganization:
		key.DisabledBy = state.ByOperator
	case key.DisabledBy == "":
		key.DisabledBy = state.ByOrganization
	}
	if !validKeyFields(key) {
		return state.CodeInvalid
	}
	if before.Suspended() {
		switch {
		case c.Enabled != nil && *c.Enabled:
			if b.Level() >= revocationRecordsLevel { // the revocation that has stopped these keys no longer counts them
				addKeys(b, liveOrg(b, key.OrganizationID), key, -1-key.Made)
			}
			key.Restore()
			if !countKeys(b, key, 1+key.Made) {
				return state.CodeKeyLimit
			}
			takeOverRevokedMakers(b, c.Actor, key.CreatedBy)
			b.Touch(state.OnRecord(key.ID))
		case key.Owner == "": // that would revoke it
			return state.CodeConflict
		}
	}
	if key.Owner != before.Owner {
		if !openOwner(b, &before) || !openOwner(b, key) {
			return state.CodeConflict
		}
		unindexOwner(b, &before)
		indexOwner(b, key)
	}
	if key.Metadata != before.Metadata || before.Inherits&state.InheritsMetadata != 0 { // the copy may be out of date
		putMetadata(b, key.ID, key.Metadata)
	}
	if key.Bounds() != before.Bounds() || key.DisabledBy != before.DisabledBy {
		b.Touch(state.OnRecord(key.ID))
	}
	return ""
}

// checkOrgMaker checks that a key may create an organization for a user. It returns the code of a refusal, or "".
func checkOrgMaker(b *batch.Batch, actor state.Actor, owner string) string {
	key := liveKey(b, actor.KeyID)
	if key == nil || key.Owner != "" {
		return state.CodeForbidden
	}
	if _, ok := mayAct(b, actor, key.OrganizationID); !ok {
		return state.CodeForbidden
	}
	if membership(b, key.OrganizationID, owner) == nil {
		return state.CodeNotFound
	}
	return ""
}
