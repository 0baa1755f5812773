package rules_test

import (
	"fmt"
	"testing"

	"sluice/raftfsm/batch"
	"sluice/raftfsm/fsmtest"
	"sluice/raftfsm/record"
	"sluice/raftfsm/recordtest"
	"sluice/raftfsm/rules"
	"sluice/raftfsm/state"
)

// fillOrg stores n keys, and as many records of each other kind that erasing must find. Half of the keys are revoked.
func fillOrg(b *batch.Batch, org string, n int) {
	for i := range n {
		id := fmt.Sprintf("key_%04d_%s", i, org)
		key := fsmtest.NewKey(id, org, 1)
		key.Metadata = longMetadata
		key.RevokedAt = int64(i % 2)
		rules.PutKey(b, &key)
		if key.RevokedAt != 0 {
			b.Delete(record.OrgKey.Pair(org, id))
		}
		b.Store(record.SeriesOfSecret(fsmtest.Hash(id)), record.SecretSeries{KeyID: id})
		answer := fsmtest.Idempotency(id, "request", 1)
		answer.OrganizationID = org
		batch.RememberAnswer(b, answer)
		batch.Audit(b, []state.AuditEvent{fsmtest.Event(id, org, "api_key.created", 1)})
		b.Store(record.Owner.Pair(org, id), state.Owner{OrganizationID: org, ID: id, Version: 1})
		b.Store(record.Invitation.Pair(org, id), state.Invitation{OrganizationID: org, UserID: id})
	}
}

// Of three organizations, an operator deletes one, and another while the pass for the first is halfway through the keys.
func TestErasure_TakesStepsAndLeavesOthersAlone(t *testing.T) {
	t.Parallel()
	const each = 300
	store, index := recordtest.New(), uint64(0)
	apply := func(c state.Command) (more bool) {
		t.Helper()
		index++
		result, err := store.Apply(index, fsmtest.Get[[]byte](t)(state.Encode(state.Envelope{ProposedAt: 2, Command: c})))
		if result.Refused != "" || err != nil || index > 20 {
			t.Fatalf("entry %d, %T: %+v, %v; want success within 20 entries", index, c, result, err)
		}
		return result.Outcome == state.OutcomeMore
	}
	apply(state.RaiseLevel{Level: state.Level7})
	for _, org := range []string{"org_1", "org_2", "org_3"} {
		store.Set(record.Org.Key(org), state.Organization{ID: org})
		store.Edit(func(b *batch.Batch) { fillOrg(b, org, each) })
	}
	deleted := fsmtest.Event("deleted", "org_3", "organization.deleted", 2)
	deleted.ActorType = "operator"
	apply(state.DeleteOrg{OrganizationID: "org_3", Actor: repairer, At: 2, Audit: []state.AuditEvent{deleted}})
	apply(state.PruneEnded{})
	if left := len(store.Keys(record.APIKey)); left <= 2*each || left >= 3*each {
		t.Fatalf("one step has left %d keys, want between %d and %d", left, 2*each, 3*each)
	}
	apply(state.DeleteOrg{OrganizationID: "org_1", Actor: repairer, At: 2})
	for more := true; more; {
		more = apply(state.PruneEnded{})
	}
	for kind, want := range map[record.Kind]int{
		record.APIKey: each, record.KeyHash: each, record.OrgKey: each / 2, record.Metadata: each, record.EarlierSecret: each,
		record.Idempotency: each, record.IdempotencyAge: each, record.Invitation: each, record.Owner: each,
		record.Audit: each + 1, record.OrgAudit: each + 1, record.AuditTime: each + 1,
	} {
		if got := len(store.Keys(kind)); got != want {
			t.Errorf("%d records of the kind %q are left, want %d", got, kind, want)
		}
	}
}
