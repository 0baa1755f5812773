package raftfsm

import (
	"bytes"
	"errors"
	"fmt"
	"io"

	"github.com/dgraph-io/badger/v4"

	"sluice/limiter/quota"
	"sluice/raftfsm/record"
	"sluice/raftfsm/state"
)

// Replacement says how a backup's accounts take the place of a running cluster's.
type Replacement struct {
	// EndSessionsAt ends every session of the backup at this time, in Unix milliseconds. 0 leaves the sessions unchanged.
	EndSessionsAt int64
	// TakenAt is when the backup was taken, in Unix milliseconds. It shows whether the nodes reported their quotas for this backup.
	TakenAt int64
	// UsageUntil and RestoredAt bound the gap in usage, in Unix milliseconds. If UsageUntil is 0, the gap begins at the progress that
	// the backup's nodes had recorded. If RestoredAt is 0, no gap is recorded.
	// A cluster that restores its own backup keeps its usage, and has no gap.
	UsageUntil, RestoredAt int64
	// KeepSigningKeys leaves the cluster its own signing keys. [Moment.KeepsSigningKeys] decides that.
	KeepSigningKeys bool
	// Event becomes a part of the result, so that no restore takes effect without it. It must have a new id, and may be nil.
	Event *state.AuditEvent
}

// reasonRestored is why a session ended that Replacement.EndSessionsAt ended.
const reasonRestored = "restored"

// kept are the kinds that the running cluster keeps: nodes, level, shares, pledges, resets and the gossip keyring. An older horizon,
// roster or generation would allow limits to be exceeded. An older keyring would cut nodes off from each other, or bring a
// leaked key back.
const kept = "NXlHPZmvy"

// keptKinds returns kept, and the webhooks' kinds if the cluster has queued events. Their delivery then goes on unchanged.
// A new cluster takes the backup's queues instead, and delivers what was pending.
func keptKinds(r record.Reader) (string, error) {
	if has, err := record.HasWebhookQueues(r); err != nil || !has {
		return kept, err
	}
	return kept + string(record.Webhook) + string(record.WebhookEvent), nil
}

// KeepsSigningKeys reports whether m's cluster must keep its signing keys, because a backup's may be retired ones. A new cluster takes
// the backup's keys, so that their tokens stay valid. Between two clusters that are in use, the newer key wins: one of them may
// have been restored from the other before.
func (m *Moment) KeepsSigningKeys(backup Contents) (bool, error) {
	switch {
	case backup.Header.ClusterID == m.header.ClusterID:
		return true, nil
	case m.Empty():
		return false, nil
	}
	own, err := record.All[state.SigningKey](stored{m.txn}, record.SigningKey)
	if err != nil || len(own) == 0 {
		return false, err
	}
	return own[len(own)-1].CreatedAt > backup.SigningKeyAt, nil
}

// joined are the kinds that are taken from both: what was used up once, here or there, stays used up. The audit log
// keeps its events too, because they show what the restore has undone. The claims to usernames stay, because their keys may still
// be imported.
const joined = "fwWaAb?"

// merged are the kinds whose records are computed from both sides: the quotas by quota.Merge, and the certificates by
// laterCertificate.
const merged = string(record.Quota) + string(record.Certificate)

// dropped are the backup's kinds that mean nothing in another log: results of requests, by their place in it. A request
// that is tried again did not happen in what the backup holds, and happens.
const dropped = "qQ"

// WriteReplaced merges a backup with what m's cluster must keep, and writes the result as a snapshot. backup is a whole
// snapshot of any cluster. The merge happens on one node before Raft sees it, so all nodes restore the same bytes.
//
// The caller must ensure that nothing is applied between m and the restore, otherwise the kept records would go back in time.
// Errors: ErrSnapshot, ErrDamaged, and errors of the store or of w.
func (m *Moment) WriteReplaced(w io.Writer, backup io.Reader, how Replacement) error {
	if err := m.fsm.verify(m.handle); err != nil {
		return err
	}
	r, err := newSnapshotReader(backup)
	if err != nil {
		return err
	}
	value, err := stored{m.txn}.Get(record.AtSecrets)
	if err != nil {
		return err
	}
	if value == nil {
		return errors.New("the cluster has no secrets yet")
	}
	own := new(state.ClusterSecrets)
	if err := state.Unmarshal(value, own); err != nil {
		return fmt.Errorf("decode cluster secrets: %w", err)
	}
	plain, err := newSnapshotWriter(w, m.header)
	if err != nil {
		return err
	}
	out := &auditedWriter{snapshotWriter: plain, own: stored{m.txn}, event: how.Event, held: map[string][]byte{}}
	keep, err := keptKinds(stored{m.txn})
	if err != nil {
		return err
	}
	if how.KeepSigningKeys {
		keep += string(record.SigningKey)
	}
	gapDue := how.RestoredAt != 0
	if has, err := m.hasUsageOf(r.header, how.TakenAt); err != nil {
		return err
	} else if has {
		keep, gapDue = keep+usageKinds, false
	}
	ours := newOwnRecords(m.txn, keep, out, how.TakenAt)
	defer ours.iterator.Close()
	replaced := false
	var time int64
	for {
		key, value, err := r.next()
		if errors.Is(err, errEnd) {
			break
		}
		if err == nil {
			err = checkRecord(key, value)
		}
		if err != nil {
			return err
		}
		if order := bytes.Compare(key, record.AtUsageCoverage); gapDue && order >= 0 {
			if err := ours.writeCoverage(key, value, how); err != nil {
				return err
			}
			if gapDue = false; order == 0 {
				continue
			}
		}
		if string(key) == string(record.AtApplied) {
			at, _ := record.DecodeApplied(value)
			time = at.Time
		}
		if bytes.IndexByte([]byte(keep+dropped), key[0]) >= 0 || isResetCode(key, value) {
			continue
		}
		done, err := ours.writeUpTo(key, value, time)
		if err != nil {
			return err
		}
		if done {
			continue
		}
		switch record.KindOf(key) {
		case record.Secrets:
			value, err = adopted(value, own)
			replaced = true
		case record.Session:
			value, err = ended(value, how.EndSessionsAt)
		case record.UserSession:
			if how.EndSessionsAt != 0 {
				continue // it lists those that live
			}
		}
		if err != nil {
			return err
		}
		if err := out.record(key, value); err != nil {
			return err
		}
	}
	if !replaced {
		return fmt.Errorf("%w: it holds no cluster's secrets: it is from before a cluster had formed", ErrSnapshot)
	}
	if _, err := ours.writeUpTo(nil, nil, time); err != nil {
		return err
	}
	if ours.quotas.DroppedReports {
		m.fsm.logger.Warn("the backup is from another cluster after its upgrade: quotas that were not used since that upgrade begin again")
	}
	return out.end()
}

// isResetCode reports whether a record is a reset code. Neither side's codes are kept: a restore brings back the old password,
// and with it a used code would be valid again. The index by time stays, and is pruned as usual.
func isResetCode(key, value []byte) bool {
	if record.KindOf(key) != record.Once {
		return false
	}
	var once state.OnceRecord
	return state.Unmarshal(value, &once) == nil && once.Kind == state.OnceResetCode
}

// adopted are the backup's secrets in the place of this cluster's: the cluster keeps its id, by which nodes know each other,
// and the key of its buckets' names, under which windows are being counted.
func adopted(value []byte, own *state.ClusterSecrets) ([]byte, error) {
	var secrets state.ClusterSecrets
	if err := state.Unmarshal(value, &secrets); err != nil {
		return nil, fmt.Errorf("decode cluster secrets: %w", err)
	}
	secrets.ClusterID, secrets.BucketKey = own.ClusterID, own.BucketKey
	return state.Marshal(secrets)
}

// laterCertificate returns the record whose certificate expires later. In a tie the cluster keeps its own, and so it does with its
// account.
func laterCertificate(own, backup []byte) ([]byte, error) {
	var ours, theirs state.Certificate
	if err := errors.Join(state.Unmarshal(own, &ours), state.Unmarshal(backup, &theirs)); err != nil {
		return nil, fmt.Errorf("decode certificate: %w", err)
	}
	if theirs.NotAfter <= ours.NotAfter {
		return own, nil
	}
	// The authority still counts this cluster's failed orders, so their back-off stays.
	theirs.Version = ours.Version + 1
	theirs.Attempts, theirs.RetryAt = ours.Attempts, ours.RetryAt
	return state.Marshal(theirs)
}

// ended is a session that has ended at the latest by at. Its index by time stays at the expiry, by which it is pruned.
func ended(value []byte, at int64) ([]byte, error) {
	if at == 0 {
		return value, nil
	}
	var s state.Session
	if err := state.Unmarshal(value, &s); err != nil {
		return nil, fmt.Errorf("decode session: %w", err)
	}
	if s.EndedAt != 0 {
		return value, nil
	}
	s.EndedAt, s.EndReason = at, reasonRestored
	return state.Marshal(s)
}

// ownRecords are those that stay, in key order.
type ownRecords struct {
	iterator *badger.Iterator
	kept     string // see keptKinds
	out      *auditedWriter
	quotas   quota.Merge
}

func newOwnRecords(txn *badger.Txn, kept string, out *auditedWriter, takenAt int64) *ownRecords {
	o := &ownRecords{iterator: txn.NewIterator(badger.DefaultIteratorOptions), kept: kept, out: out}
	o.quotas = quota.Merge{TakenAt: takenAt, Put: func(key, value []byte) error { return out.record(record.QuotaKey(key), value) }}
	o.iterator.Rewind()
	o.skip()
	return o
}

// skip goes on to the next record that stays; whole kinds that do not are jumped over.
func (o *ownRecords) skip() {
	for o.iterator.Valid() {
		kind := o.iterator.Item().Key()[0]
		if bytes.IndexByte([]byte(o.kept+joined+merged), kind) >= 0 {
			return
		}
		o.iterator.Seek([]byte{kind + 1})
	}
}

// writeUpTo writes the cluster's records up to the backup's record key, or all that are left if key is nil. done reports that the
// backup's record needs no writing: the cluster has the same key, or the record was merged.
func (o *ownRecords) writeUpTo(key, value []byte, time int64) (done bool, err error) {
	for ; o.iterator.Valid() && !done; o.skip() {
		item := o.iterator.Item()
		if key != nil && bytes.Compare(item.Key(), key) > 0 {
			break
		}
		var same []byte
		if done = bytes.Equal(item.Key(), key); done {
			same = value
		}
		if err := item.Value(func(own []byte) error { return o.write(item.Key(), own, same, time) }); err != nil {
			return false, err
		}
		o.iterator.Next()
	}
	switch {
	case done:
	case key == nil || record.KindOf(key) > record.Quota:
		err = o.quotas.End()
	case record.KindOf(key) == record.Quota:
		done, err = true, o.quotas.Add(key[1:], nil, value)
	}
	return done, err
}

// write writes one of the cluster's records. backup is the backup's value of the same key, or nil. time is the backup's.
func (o *ownRecords) write(key, value, backup []byte, time int64) error {
	switch {
	case record.KindOf(key) == record.Quota:
		return o.quotas.Add(key[1:], value, backup)
	case record.KindOf(key) == record.Certificate && backup != nil:
		var err error
		if value, err = laterCertificate(value, backup); err != nil {
			return err
		}
	case isResetCode(key, value):
		return nil
	case string(key) == string(record.AtApplied):
		at, ok := record.DecodeApplied(value)
		if !ok {
			return errors.New("applied index is garbled")
		}
		at.Time = max(at.Time, time)
		value = at.Encode()
	}
	if record.KindOf(key) > record.Quota {
		if err := o.quotas.End(); err != nil {
			return err
		}
	}
	return o.out.record(key, value)
}
