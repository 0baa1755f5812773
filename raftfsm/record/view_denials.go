package record

import (
	"slices"

	"sluice/raftfsm/state"
)

// fewDenials is how many denials a View keeps in memory. With more, every new token costs two reads.
const fewDenials = 64

// knownDenials is the first denials of one epoch.
type knownDenials struct {
	epoch uint64
	list  []state.Denial // all of them, unless it is longer than fewDenials
}

// Denied returns the denial that refuses a token of another issuer at a time, or nil. subject and tokenID must not be empty.
func (v *View) Denied(issuer, subject, tokenID string, at int64) (*state.Denial, error) {
	known := v.denials.Load()
	if epoch := v.Epoch(); known == nil || known.epoch != epoch {
		list, err := v.Denials("", fewDenials+1)
		if err != nil {
			return nil, err
		}
		known = &knownDenials{epoch, list}
		v.denials.Store(known)
	}
	if len(known.list) <= fewDenials && !slices.ContainsFunc(known.list, func(d state.Denial) bool { return d.Subject == subject || d.TokenID == tokenID }) {
		return nil, nil
	}
	for _, wanted := range [...]state.Denial{{Issuer: issuer, Subject: subject}, {Issuer: issuer, TokenID: tokenID}} {
		hash := wanted.Hash()
		if d, err := one[state.Denial](v, Denial.Key(string(hash[:]))); err != nil || d != nil && d.HoldsAt(at) {
			return d, err
		}
	}
	return nil, nil
}

// Denials lists denials, expired ones too, by their hash, after the hash `after` ("" for the first page).
func (v *View) Denials(after string, limit int) ([]state.Denial, error) {
	return listAfter[state.Denial](v, Denial, after, limit)
}
