package rules

import (
	"sluice/raftfsm/batch"
	"sluice/raftfsm/record"
	"sluice/raftfsm/state"
)

// maxSealedKey bounds one sealed key in the gossip keyring, in bytes.
const maxSealedKey = 256

// putGossipKeyring replaces the keyring by the next version.
func putGossipKeyring(b *batch.Batch, c state.PutGossipKeyring) state.Result {
	k := c.Keyring
	if k.Version == 0 || len(k.Keys) == 0 || len(k.Keys) > state.MaxGossipKeys {
		return batch.Refuse(state.CodeInvalid)
	}
	seen := make(map[string]bool, len(k.Keys))
	for _, key := range k.Keys {
		if !batch.ValidID(key.ID) || seen[key.ID] || len(key.Sealed) == 0 || len(key.Sealed) > maxSealedKey {
			return batch.Refuse(state.CodeInvalid)
		}
		seen[key.ID] = true
	}
	if !seen[k.Primary] {
		return batch.Refuse(state.CodeInvalid)
	}
	var present uint64
	if old := batch.Load[state.GossipKeyring](b, record.AtGossipKeyring); old != nil {
		present = old.Version
	}
	if b.Err() != nil {
		return state.Result{} // it says why
	}
	if k.Version != present+1 {
		return batch.Refuse(state.CodeConflict)
	}
	b.Store(record.AtGossipKeyring, k)
	b.Note(batch.ChangedCluster | batch.ChangedKeyring)
	batch.Audit(b, c.Audit)
	return state.Result{}
}

// resealGossipKey keeps the keyring's version, because the keys themselves do not change. So it does not make an operator's
// PutGossipKeyring fail. If that command brings back old ciphertexts, the leader's next scan finds them.
func resealGossipKey(b *batch.Batch, r *state.ResealedRecord) bool {
	keyring := batch.Load[state.GossipKeyring](b, record.AtGossipKeyring)
	if keyring == nil {
		return false
	}
	for i := range keyring.Keys {
		if key := &keyring.Keys[i]; key.ID == string(r.ID) && replaceSealed(&key.Sealed, r) {
			b.Store(record.AtGossipKeyring, keyring)
			b.Note(batch.ChangedCluster | batch.ChangedKeyring)
			return true
		}
	}
	return false
}
