package rules

import (
	"bytes"
	"crypto/sha256"

	"sluice/raftfsm/batch"
	"sluice/raftfsm/record"
	"sluice/raftfsm/state"
)

// Bounds on sealed values, part of the rules as those in rules.go are.
const (
	maxCheck = 256 // bytes of ClusterSecrets.SealedCheck
	// sealSlack is how much longer a value may become when it is re-encrypted: another way of sealing may need more room.
	sealSlack = 256
)

func rotateSecretsKey(b *batch.Batch, c state.RotateSecretsKey) state.Result {
	if len(c.NewCheck) == 0 || len(c.NewCheck) > maxCheck {
		return batch.Refuse(state.CodeInvalid)
	}
	secrets := batch.Load[state.ClusterSecrets](b, record.AtSecrets)
	if secrets == nil {
		return batch.Refuse(state.CodeNotFound)
	}
	if !bytes.Equal(secrets.SealedCheck, c.OldCheck) {
		return batch.Refuse(state.CodeConflict)
	}
	secrets.SealedCheck = c.NewCheck
	b.Store(record.AtSecrets, secrets)
	b.Note(batch.ChangedCluster)
	batch.Audit(b, c.Audit)
	return state.Result{}
}

// reseal looks at each record by itself. What a record says does not change, so the epoch does not either.
func reseal(b *batch.Batch, c state.Reseal) state.Result {
	if len(c.Records) == 0 || len(c.Records) > state.MaxResealed {
		return batch.Refuse(state.CodeInvalid)
	}
	lastKind := state.SealedGossipKey
	switch {
	case b.Level() >= sealedCertificatesLevel:
		lastKind = state.SealedCertificateKey
	case b.Level() >= sealedSeedsLevel:
		lastKind = state.SealedSeed
	}
	signing := false
	for i := range c.Records {
		r := &c.Records[i]
		if len(r.Sealed) == 0 || len(r.OldHash) != sha256.Size || (r.Kind == state.SealedRefreshKey) != (len(r.ID) == 0) ||
			r.Kind == state.SealedAnswer && len(r.ID) != record.HashSize || r.Kind < state.SealedRefreshKey || r.Kind > lastKind ||
			r.Kind == state.SealedGossipKey && len(r.Sealed) > maxSealedKey {
			return batch.Refuse(state.CodeInvalid)
		}
		signing = signing || r.Kind == state.SealedSigningKey
	}
	signingKeys := map[string][]byte{} // looked up by id only
	if signing {
		for _, r := range b.Scan(record.SigningKey.Prefix(), nil, maxSigningKeys) {
			if key := batch.Load[state.SigningKey](b, r.Key); key != nil {
				signingKeys[key.ID] = r.Key
			}
		}
	}
	count := 0
	for i := range c.Records {
		r := &c.Records[i]
		done := false
		switch r.Kind {
		case state.SealedRefreshKey:
			if secrets := batch.Load[state.ClusterSecrets](b, record.AtSecrets); secrets != nil && replaceSealed(&secrets.SealedRefreshKey, r) {
				b.Store(record.AtSecrets, secrets)
				done = true
			}
		case state.SealedSigningKey:
			at := signingKeys[string(r.ID)]
			if at == nil {
				continue
			}
			if key := batch.Load[state.SigningKey](b, at); key != nil && replaceSealed(&key.SealedSecret, r) {
				b.Store(at, key)
				done = true
			}
		case state.SealedAnswer:
			at := record.Idempotency.Key(string(r.ID))
			if answer := batch.Load[state.Idempotency](b, at); answer != nil && replaceSealed(&answer.SealedBody, r) {
				b.Store(at, answer)
				done = true
			}
		case state.SealedGossipKey:
			done = resealGossipKey(b, r)
		case state.SealedSeed:
			done = resealSeed(b, r)
		case state.SealedCertificateKey:
			done = resealCertificate(b, r)
		}
		if done {
			count++
		}
	}
	return state.Result{Count: count}
}

func replaceSealed(sealed *[]byte, r *state.ResealedRecord) bool {
	if sum := sha256.Sum256(*sealed); !bytes.Equal(sum[:], r.OldHash) || len(r.Sealed) > len(*sealed)+sealSlack {
		return false
	}
	*sealed = r.Sealed
	return true
}
