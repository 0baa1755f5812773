package rules

import (
	"sluice/raftfsm/record"
	"sluice/raftfsm/state"
)

// maxSealedKey bounds one sealed key in the gossip keyring, in bytes.
const maxSealedKey = 256

// putGossipKeyring replaces the keyring by the next version.
func putGossipKeyring(b *Batch, c state.PutGossipKeyring) state.Result {
	k := c.Keyring
	if k.Version == 0 || len(k.Keys) == 0 || len(k.Keys) > state.MaxGossipKeys {
		return refuse(state.CodeInvalid)
	}
	seen := make(map[string]bool, len(k.Keys))
	for _, key := range k.Keys {
		if !validID(key.ID) || seen[key.ID] || len(key.Sealed) == 0 || len(key.Sealed) > maxSealedKey {
			return refuse(state.CodeInvalid)
		}
		seen[key.ID] = true
	}
	if !seen[k.Primary] {
		return refuse(state.CodeInvalid)
	}
	var present uint64
	if old := load[state.GossipKeyring](b, record.AtGossipKeyring); old != nil {
		present = old.Version
	}
	if b.err != nil {
		return state.Result{} // it says why
	}
	if k.Version != present+1 {
		return refuse(state.CodeConflict)
	}
	b.store(record.AtGossipKeyring, k)
	b.effects |= ChangedCluster | ChangedKeyring
	audit(b, c.Audit)
	return state.Result{}
}

// resealGossipKey keeps the keyring's version, because the keys themselves do not change. So it does not make an operator's
// PutGossipKeyring fail. If that command brings back old ciphertexts, the leader's next scan finds them.
func resealGossipKey(b *Batch, r *state.ResealedRecord) bool {
	keyring := load[state.GossipKeyring](b, record.AtGossipKeyring)
	if keyring == nil {
		return false
	}
	for i := range keyring.Keys {
		if key := &keyring.Keys[i]; key.ID == string(r.ID) && replaceSealed(&key.Sealed, r) {
			b.store(record.AtGossipKeyring, keyring)
			b.effects |= ChangedCluster | ChangedKeyring
			return true
		}
	}
	return false
}
