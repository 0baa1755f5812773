// Package period lists the calendar periods of quotas for invoices, and moves them when an owner's billing day changes.
//
// [List] and [Reschedule] first ask all nodes for their counts. The caller must have caught up with the log.
package period

import (
	"context"
	"time"

	"sluice/authapi/policy"
	"sluice/limiter"
	"sluice/limiter/quota"
	"sluice/raftfsm/state"
)

// recountTimeout bounds the wait for a node that does not answer.
const recountTimeout = 2 * time.Second

// reader reads quotas for one call. It asks for one recount, and only if it reads a history.
type reader struct {
	source  policy.Limits
	counted bool
	mark    uint64
}

func (r *reader) history(ctx context.Context, id quota.ID) (_ *quota.History, err error) {
	if !r.counted {
		ctx, cancel := context.WithTimeout(ctx, recountTimeout)
		defer cancel()
		r.mark, err = r.source.Recount(ctx)
		if err != nil {
			return nil, err
		}
		r.counted = true
	}
	return r.source.QuotaHistory(id)
}

// ImportSpent returns the commands that make each charge's Cost what its quota has spent in the running period before an import.
// Every charge must name a quota. What the cluster has served itself stays spent, and an earlier import's figure is replaced.
func ImportSpent(now time.Time, charges []limiter.Charge) (commands []state.ImportSpent) {
	for _, c := range quota.NewImports(now.UnixMilli(), charges) {
		commands = append(commands, state.ImportSpent{Import: quota.Encode(c)})
	}
	return commands
}
