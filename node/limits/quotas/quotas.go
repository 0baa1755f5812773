// Package quotas connects the limiter's quotas to Raft's log.
package quotas

import (
	"cmp"
	"context"
	"log/slog"
	"time"

	"sluice/authapi/base/tick"
	"sluice/limiter"
	"sluice/node/cluster/consensus"
	"sluice/raftfsm/state"
)

// retryPause is the pause before a Sync is proposed again.
const retryPause = 50 * time.Millisecond

// Sync commits the draws and reports of the node self until ctx ends.
func Sync(ctx context.Context, self string, lim *limiter.Limiter, replica *consensus.Replica, log *slog.Logger) {
	failing := false
	lim.QuotaLog().Sync(ctx, func(ctx context.Context, sync []byte) {
		result, err := replica.Propose(ctx, [16]byte{}, state.SyncQuotas{Node: self, Sync: sync})
		err = cmp.Or(err, result.Err())
		switch {
		case ctx.Err() != nil:
		case err != nil && !failing:
			log.Warn("cannot draw from quotas: a request may fail if this node's allowance is used up", "error", err)
		case err == nil && failing:
			log.Info("drawing from quotas again")
		}
		failing = err != nil
		if lim.Quotas().Pending() {
			tick.Pause(ctx, retryPause)
		}
	})
}

// Report waits until the cluster reaches level 5, from which the log keeps the quotas. It then commits the counts of quotas that the
// node self has in its ledger.
func Report(ctx context.Context, self string, lim *limiter.Limiter, replica *consensus.Replica) {
	lim.QuotaLog().ReportLedger(ctx, func(ctx context.Context, report []byte) error {
		result, err := replica.Propose(ctx, [16]byte{}, state.ReportLedger{Node: self, Report: report})
		return cmp.Or(err, result.Err())
	})
}

// A node with many quotas gets drainPerQuota for each of them to return its allowances, up to longestDrain.
const (
	drainPerQuota = 250 * time.Microsecond
	longestDrain  = 5 * time.Second
)

// Drain returns the allowances of a node that has stopped serving. It gives up after timeout, or later if the node has many quotas.
func Drain(ctx context.Context, timeout time.Duration, lim *limiter.Limiter, log *slog.Logger) {
	if lim == nil {
		return
	}
	forQuotas := min(time.Duration(lim.Quotas().Len())*drainPerQuota, longestDrain)
	ctx, cancel := context.WithTimeout(ctx, max(timeout, forQuotas))
	defer cancel()
	if err := lim.QuotaLog().Drain(ctx); err != nil {
		log.Info("some allowances of quotas stay with this node", "error", err)
	}
}
