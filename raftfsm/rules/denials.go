package rules

import (
	"strings"

	"sluice/raftfsm/record"
	"sluice/raftfsm/state"
)

// prunedDenials is how many expired denials one DenyToken removes. It is part of the rules, as the bounds in rules.go are.
const prunedDenials = 16

func denyToken(b *Batch, c state.DenyToken) state.Result {
	d := c.Denial
	name := d.Subject + d.TokenID
	if !validName(d.Issuer) || !validName(name) || d.Subject != "" && d.TokenID != "" || strings.Contains(d.Issuer+name, "\x00") || d.ExpiresAt < 0 {
		return refuse(state.CodeInvalid)
	}
	sum := d.Hash()
	hash := string(sum[:])
	if old := load[state.Denial](b, record.Denial.Key(hash)); old != nil {
		dropDenial(b, hash, old.ExpiresAt)
		if d.ExpiresAt != 0 && old.HoldsAt(d.ExpiresAt) {
			d.ExpiresAt = old.ExpiresAt
		}
	} else if c.Lift {
		return refuse(state.CodeNotFound)
	}
	for _, r := range b.scan(record.DenialEnd.Prefix(), nil, prunedDenials) {
		if at := record.TimeOf(r.key[1:]); at < c.PruneBefore {
			dropDenial(b, string(r.key[9:]), at)
		}
	}
	if !c.Lift {
		b.store(record.Denial.Key(hash), d)
		if d.ExpiresAt != 0 {
			b.put(record.DenialEnd.Timed(d.ExpiresAt, hash), nil)
		}
	}
	b.touch(state.OnDenial(name))
	audit(b, c.Audit)
	return state.Result{ExpiresAt: d.ExpiresAt}
}

func dropDenial(b *Batch, hash string, expiresAt int64) {
	b.delete(record.Denial.Key(hash))
	if expiresAt != 0 {
		b.delete(record.DenialEnd.Timed(expiresAt, hash))
	}
}
