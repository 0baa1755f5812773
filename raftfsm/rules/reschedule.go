package rules

import (
	"math"
	"strings"

	"sluice/limiter/quota"
	"sluice/raftfsm/batch"
	"sluice/raftfsm/record"
	"sluice/raftfsm/state"
)

// This file moves the periods of an owner's quotas to a new billing day.
//
// An owner may have a quota for each of its keys. So from level 7 on, one entry moves some thousand, and state.PruneEnded moves the
// rest. A quota that is used in between moves at once, because each draw carries the new cycle.

// These bounds are part of the rules.
const (
	rescheduleStep  = 4000    // quotas that one entry moves
	rescheduleBytes = 1 << 20 // an entry that has written this much moves no more
)

// reschedule moves the quotas from a key of their index on, or from the first if from is nil. Call it in the command that stores the
// owner's new calendar.Billing.
func reschedule(b *batch.Batch, o *state.Owner, from []byte) {
	limit, inSteps := math.MaxInt, b.Level() >= changesInStepsLevel
	if inSteps {
		limit = rescheduleStep + 1
	}
	cursor := record.RescheduleKey(o.OrganizationID, o.ID)
	if b.Has(cursor) {
		b.Delete(cursor)
	}
	indexed := b.Scan(record.QuotaKey(quota.IndexOf(o.OrganizationID, o.ID)), from, limit)
	if len(indexed) == 0 {
		return
	}
	withQuotas(b, func(rules *quota.Rules) {
		for i, r := range indexed {
			if inSteps && rescheduledEnough(b, i) {
				b.Put(cursor, r.Key)
				return
			}
			rules.Reschedule(r.Key[1:], o.Billing)
		}
	})
}

// rescheduledEnough reports whether an entry that has moved this many quotas must stop. Counting the bytes is too slow for each quota.
func rescheduledEnough(b *batch.Batch, moved int) bool {
	if moved == rescheduleStep {
		return true
	}
	return moved%32 == 0 && b.Written() > rescheduleBytes
}

// resumeReschedule takes the next step for the first owner whose quotas have not all moved. It reports whether there was one.
func resumeReschedule(b *batch.Batch) bool {
	cursors := b.Scan(record.Reschedules, nil, 1)
	if len(cursors) == 0 {
		return false
	}
	cursor := cursors[0]
	org, id, _ := strings.Cut(string(cursor.Key[len(record.Reschedules):]), "\x00")
	if o := storedOwner(b, org, id); o != nil {
		reschedule(b, o, cursor.Value)
	} else {
		b.Delete(cursor.Key)
	}
	return true
}
