package storage

import (
	"fmt"
	"strings"

	"sluice/limiter/quota"
	"sluice/raftfsm/batch"
	"sluice/raftfsm/record"
	"sluice/raftfsm/state"
)

// indexBytes is about what the index entries of a record take.
const indexBytes = 128

// counted has the kinds whose bytes count. Each function returns the organization of a record, or "" if the record does not count.
// id is the record's key without its kind. The answer for a record must never change.
var counted = [256]func(b *batch.Batch, id string, value []byte) string{
	record.Org:           ofPair,
	record.Member:        ofPair,
	record.Invitation:    ofPair,
	record.Owner:         ofPair,
	record.APIKey:        ofKey,
	record.Metadata:      ofMetadata,
	record.EarlierSecret: ofEarlierSecret,
	record.Audit:         ofEvent,
	record.Idempotency:   ofAnswer,
}

// OrganizationOfRecord returns the organization for which a record counts, or "". The record must be of a kind that counts.
func OrganizationOfRecord(b *batch.Batch, r batch.Record) string {
	return counted[r.Key[0]](b, string(r.Key[1:]), r.Value)
}

// countsQuotas reports whether a key is that of an organization's number of quotas or balances.
func countsQuotas(key string) bool {
	return record.KindOf(key) == record.Quota && (key[1] == quota.TenantPrefix || key[1] == quota.StoredPrefix)
}

// changesCounted reports whether growth may find anything. It reads no record, because most entries change nothing that counts.
func changesCounted(b *batch.Batch) bool {
	for key := range b.Edits() {
		if counted[key[0]] != nil || countsQuotas(key) {
			return true
		}
	}
	return false
}

// growth returns the organizations whose records the current entry has changed, and the bytes that each has gained or lost.
func growth(b *batch.Batch) map[string]int64 {
	grown := map[string]int64{}
	for key, value := range b.Edits() {
		if countsQuotas(key) {
			grown[OrganizationOf(b, []byte(key[2:]))] += 0
		}
		of := counted[key[0]]
		if of == nil {
			continue
		}
		old := b.Before([]byte(key))
		switch {
		case old == nil && value != nil:
			grown[of(b, key[1:], value)] += int64(len(key) + len(value) + indexBytes)
		case old != nil && value == nil:
			grown[of(b, key[1:], old)] -= int64(len(key) + len(old) + indexBytes)
		case len(old) != len(value):
			grown[of(b, key[1:], value)] += int64(len(value) - len(old))
		}
	}
	delete(grown, "")
	return grown
}

func decode[T any](b *batch.Batch, value []byte) *T {
	entity := new(T)
	if err := state.Unmarshal(value, entity); err != nil {
		b.Fail(fmt.Errorf("decode state: %w", err))
	}
	return entity
}

func ofPair(_ *batch.Batch, id string, _ []byte) string {
	org, _, _ := strings.Cut(id, "\x00")
	return org
}

func ofKey(b *batch.Batch, _ string, value []byte) string {
	return decode[state.APIKey](b, value).OrganizationID
}

// ofKeyID returns the organization of a key, even if the current entry has deleted the key. It returns "" for an unknown id.
func ofKeyID(b *batch.Batch, id string) string {
	value := b.Get(record.APIKey.Key(id))
	if value == nil {
		value = b.Before(record.APIKey.Key(id))
	}
	if value == nil {
		return ""
	}
	return ofKey(b, id, value)
}

func ofMetadata(b *batch.Batch, id string, _ []byte) string {
	if org := ofKeyID(b, id); org != "" {
		return org
	}
	return ofPair(b, id, nil)
}

func ofEarlierSecret(b *batch.Batch, _ string, value []byte) string {
	return ofKeyID(b, decode[record.SecretSeries](b, value).KeyID)
}

// ofEvent counts only the changes that an organization's users and keys have made. Strangers can cause other events, such as failed
// sign-ins. The beginning and the end of a session must never be refused.
func ofEvent(b *batch.Batch, _ string, value []byte) string {
	e := decode[state.AuditEvent](b, value)
	ofSession := strings.HasPrefix(e.Event, "session.") || e.Event == "token.reused"
	if e.Result != "success" || e.ActorType != "user" && e.ActorType != "api_key" || ofSession && e.Event != "session.switched" {
		return ""
	}
	return e.OrganizationID
}

func ofAnswer(b *batch.Batch, _ string, value []byte) string {
	return decode[state.Idempotency](b, value).OrganizationID
}
