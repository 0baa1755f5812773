package quotas

import (
	"bytes"
	"context"
	"log/slog"
	"time"

	"sluice/limiter/quota"
	"sluice/node/consensus"
	"sluice/node/wait"
	"sluice/raftfsm"
	"sluice/raftfsm/state"
)

// The leader reads pageKeys keys of quotas after each pagePause, and waits for passPause when it has read them all.
const (
	pageKeys  = 1024
	pagePause = time.Second
	passPause = 10 * time.Minute
)

// Pruner deletes the records of quotas that hold nothing, and the periods that are older than the retention. Its position is not
// replicated: each leader has its own. All exported fields are required.
type Pruner struct {
	View    *raftfsm.View
	Propose func(context.Context, [16]byte, state.Command) (state.Result, error)
	// Active reports whether this node is the leader, and the others have confirmed its clock.
	Active    func() bool
	Clock     func() time.Time
	Retention time.Duration
	Log       *slog.Logger

	next []byte // the first key of the next page
}

// Run prunes slowly while the node is active, until ctx ends.
func (p *Pruner) Run(ctx context.Context) {
	for pause := passPause; wait.Pause(ctx, pause); {
		if pause = passPause; !p.Active() {
			continue
		}
		more, err := p.Page(ctx)
		if err != nil && ctx.Err() == nil {
			p.Log.Warn("unused quotas not deleted", "error", err)
		}
		if more {
			pause = pagePause
		}
	}
}

// Page reads the next keys, and proposes to delete those that it can. It reports whether the pass over all keys has more pages.
func (p *Pruner) Page(ctx context.Context) (more bool, err error) {
	value, err := p.View.Quota(quota.BookKey())
	if err != nil {
		return false, err
	}
	book, err := quota.Decode[quota.Book](value)
	if err != nil {
		return false, err
	}
	now := p.Clock()
	c, keepFrom, read := quota.Prune{At: now.UnixMilli()}, now.Add(-p.Retention).UnixMilli(), 0
	var next []byte
	err = p.View.EachQuota(nil, p.next, func(key, value []byte) (bool, error) {
		if read++; read > pageKeys || c.Len() == quota.MaxItems {
			next = bytes.Clone(key)
			return false, nil
		}
		return true, c.Consider(book, key, value, keepFrom)
	})
	if err == nil && c.Len() > 0 {
		ctx, cancel := context.WithTimeout(ctx, consensus.ProposeTimeout)
		defer cancel()
		var result state.Result
		if result, err = p.Propose(ctx, [16]byte{}, state.PruneQuotas{Prune: quota.Encode(c)}); err == nil && result.Refused != "" {
			err = &state.Refusal{Code: result.Refused}
		}
	}
	if err != nil {
		return false, err
	}
	p.next = next
	return next != nil, nil
}
