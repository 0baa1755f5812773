package prepaid

import (
	"context"
	"errors"
	"time"

	"sluice/authapi/replica"
	"sluice/limiter/quota"
	"sluice/raftfsm/state"
)

// The pauses between the attempts of a command. They grow, because the log's time can stay behind for a while after an outage.
const (
	firstPause   = 20 * time.Millisecond
	longestPause = 400 * time.Millisecond
)

// errOutdated means that the log has sent a command back for other dates.
var errOutdated = errors.New("the command's dates do not fit the log's time")

// proposer returns the dates for one attempt. again is as for quota.NewProposer.
func (s *Service) proposer(again bool) (quota.Proposer, error) {
	return quota.NewProposer(s.State.Quota, s.Clock().UnixMilli(), again)
}

// withDates repeats an attempt while the log finds its dates, or its plan for a refill, out of date. At the end of a period, the
// log's time and this node's may disagree.
func (s *Service) withDates(ctx context.Context, attempt func(quota.Proposer) error) error {
	again := false
	for pause := firstPause; ctx.Err() == nil; pause = min(2*pause, longestPause) {
		p, err := s.proposer(again)
		if err == nil {
			err = attempt(p)
		}
		again = errors.Is(err, errOutdated)
		if !again && !replica.RefusedWith(err, string(quota.Stale)) {
			return err
		}
		time.Sleep(pause)
	}
	return state.ErrUnavailable
}
