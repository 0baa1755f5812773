package rules

import (
	"strings"

	"sluice/raftfsm/batch"
	"sluice/raftfsm/record"
	"sluice/raftfsm/state"
)

// prunedDenials is how many expired denials one DenyToken removes. It is part of the rules, as the bounds in rules.go are.
const prunedDenials = 16

func denyToken(b *batch.Batch, c state.DenyToken) state.Result {
	d := c.Denial
	name := d.Subject + d.TokenID
	if !validName(d.Issuer) || !validName(name) || d.Subject != "" && d.TokenID != "" || strings.Contains(d.Issuer+name, "\x00") || d.ExpiresAt < 0 {
		return batch.Refuse(state.CodeInvalid)
	}
	sum := d.Hash()
	hash := string(sum[:])
	if old := batch.Load[state.Denial](b, record.Denial.Key(hash)); old != nil {
		dropDenial(b, hash, old.ExpiresAt)
		if d.ExpiresAt != 0 && old.HoldsAt(d.ExpiresAt) {
			d.ExpiresAt = old.ExpiresAt
		}
	} else if c.Lift {
		return batch.Refuse(state.CodeNotFound)
	}
	for _, r := range b.Scan(record.DenialEnd.Prefix(), nil, prunedDenials) {
		if at := record.TimeOf(r.Key[1:]); at < c.PruneBefore {
			dropDenial(b, string(r.Key[9:]), at)
		}
	}
	if !c.Lift {
		b.Store(record.Denial.Key(hash), d)
		if d.ExpiresAt != 0 {
			b.Put(record.DenialEnd.Timed(d.ExpiresAt, hash), nil)
		}
	}
	b.Touch(state.OnDenial(name))
	batch.Audit(b, c.Audit)
	return state.Result{ExpiresAt: d.ExpiresAt}
}

func dropDenial(b *batch.Batch, hash string, expiresAt int64) {
	b.Delete(record.Denial.Key(hash))
	if expiresAt != 0 {
		b.Delete(record.DenialEnd.Timed(expiresAt, hash))
	}
}
