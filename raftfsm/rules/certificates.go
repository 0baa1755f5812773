package rules

import (
	"strings"

	"sluice/raftfsm/batch"
	"sluice/raftfsm/record"
	"sluice/raftfsm/state"
)

// maxCertificateID leaves room for a directory of 512 bytes and the longest host name.
const maxCertificateID = 768

func putCertificate(b *batch.Batch, c state.PutCertificate) state.Result {
	next := c.Certificate
	id := next.ID()
	if next.Directory == "" || len(id) > maxCertificateID || strings.Count(id, "\x00") != 1 {
		return batch.Refuse(state.CodeInvalid)
	}
	at := record.Certificate.Key(id)
	if batch.LoadOrZero[state.Certificate](b, at).Version != next.Version {
		return batch.Refuse(state.CodeConflict)
	}
	next.Version++
	if c.Delete {
		b.Delete(at)
	} else {
		b.Store(at, &next)
	}
	b.Note(batch.ChangedCluster)
	return state.Result{}
}

// resealCertificate raises the version too, so that a concurrent change cannot bring back the value under the previous key.
func resealCertificate(b *batch.Batch, r *state.ResealedRecord) bool {
	if len(r.ID) > maxCertificateID {
		return false
	}
	c := batch.Load[state.Certificate](b, record.Certificate.Key(string(r.ID)))
	if c == nil || !replaceSealed(&c.SealedKey, r) {
		return false
	}
	return putCertificate(b, state.PutCertificate{Certificate: *c}).Refused == ""
}
