package ratelimit

import (
	"encoding/binary"
	"sync/atomic"

	"sluice/authapi/policy"
	"sluice/limiter"
	"sluice/raftfsm/state"
)

// chargesAfter reports whether a check has "charge": "after". Only such calls are worth the writes of an Idempotency-Key.
func chargesAfter(list []check) bool {
	for i := range list {
		if string(list[i].charge) == policy.ChargeAfter {
			return true
		}
	}
	return false
}

// spendChecks charges the checks with "charge": "after". It comes last, because it cannot be undone. covered is false if one
// of them leaves a debt.
func (s *Service) spendChecks(set *policy.Settings, slots []checkSlot) (covered bool, err error) {
	for i := range slots { // a call that fails must have charged none
		if slot := &slots[i]; slot.after {
			if err := slot.policy.Prepare(s.cfg.Limits, slot.charge); err != nil {
				return false, err
			}
		}
	}
	covered = true
	for i := range slots {
		slot := &slots[i]
		if !slot.after {
			continue
		}
		uncovered := slot.policy.IsBalance() && s.cfg.Limits.Peek(slot.charge).Reason == limiter.ReasonBalance
		if slot.verdict = s.cfg.Limits.Spend(slot.charge); uncovered && slot.verdict.Outcome == limiter.Admitted {
			slot.verdict.Outcome, slot.verdict.Reason = limiter.Refused, limiter.ReasonBalance // a missing balance shows no debt
		}
		set.Count(slot.policy, &slot.charge.Bucket, &slot.verdict, slot.verdict.Outcome)
		if slot.verdict.Outcome == limiter.Undecided {
			return false, state.ErrUnavailable
		}
		covered = covered && slot.verdict.Outcome == limiter.Admitted
	}
	return covered, nil
}

// looks counts, by bucket, the looks that have passed and whose charge has not come yet. A cell has 48 bits of the bucket's name
// above the count. Buckets that meet in a cell replace each other.
type looks [1 << 12]atomic.Uint64

// add changes the bucket's count by 1 or -1, and reports whether that was possible.
func (l *looks) add(bucket *limiter.BucketID, delta int) bool {
	const most = 1<<16 - 1
	name := binary.LittleEndian.Uint64(bucket[8:])
	cell := &l[name%uint64(len(l))]
	for {
		old, n := cell.Load(), delta
		if old&^most == name&^most {
			n += int(old & most)
		}
		if n < 0 || n > most {
			return false
		}
		if cell.CompareAndSwap(old, name&^most|uint64(n)) {
			return true
		}
	}
}

// mayBeLate reports whether the descriptor's hits can be a charge after the response. A single hit is always a request.
func (d *DescriptorStatus) mayBeLate() bool {
	return d.Policy != "" && d.cost > 1 && d.policy.Charge != policy.ChargeBefore
}

// seemsLate reports whether a decided call is a charge after the response. Envoy's protocol does not say. If all refused hits
// counted, a client that retries would dig itself into a debt without end. So they count if a look has announced them, or if
// they are the ones that cross the limit.
func (s *Service) seemsLate(statuses []DescriptorStatus, whole limiter.Outcome) (late bool) {
	for i := range statuses {
		switch st := &statuses[i]; {
		case st.Policy == "" || st.Shadow:
		case st.cost == 0 && whole == limiter.Admitted:
			s.looks.add(&st.unit.Bucket, 1)
		case st.mayBeLate():
			crosses := st.Over() && st.Verdict.Remaining > 0 && policy.Postponed(&st.Verdict) == ""
			late = s.looks.add(&st.unit.Bucket, -1) || crosses || late
		}
	}
	return late
}

// chargeLate spends the hits of a decided call that count although they were not taken.
func (s *Service) chargeLate(statuses []DescriptorStatus, whole limiter.Outcome) {
	late := s.seemsLate(statuses, whole)
	for i := range statuses {
		st := &statuses[i]
		refused := st.Verdict.Outcome == limiter.Refused
		switch {
		case !st.mayBeLate():
			continue
		case st.Shadow && refused && st.Verdict.Remaining == 0:
			continue // if the policy were enforced, there would have been no response
		case whole == limiter.Admitted && !refused, whole != limiter.Admitted && !late && st.policy.Charge != policy.ChargeAfter:
			continue
		}
		st.Verdict = s.cfg.Limits.Spend(st.charge(st.cost))
		if refused && !policy.Never(st.Rule, st.cost) && policy.Postponed(&st.Verdict) == "" {
			st.Verdict = s.cfg.Limits.Peek(st.charge(st.cost)) // for the time when the same hits pass
		}
		if refused {
			st.Verdict.Outcome = limiter.Refused
		}
	}
}
