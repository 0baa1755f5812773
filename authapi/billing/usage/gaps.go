package usage

import (
	"cmp"
	"context"
	"slices"
	"time"

	"sluice/raftfsm/state"
)

// Gap is a time of which some usage may be missing. Times are as in RFC 3339, and Until is not included.
type Gap struct {
	From   string `json:"from"`
	Until  string `json:"until"`
	Reason string `json:"reason"`
}

// These reasons are found when a report is made. Package state has those that are stored.
const (
	gapUnreachable = "node_unreachable"
	gapDropped     = "dropped"
	gapRounded     = "rounded"
	gapTooManyRows = "too_many_rows"
)

// gaps returns the gaps in an organization's usage between two times, together with more. The result is never nil.
func (s *Service) gaps(organization string, since, until time.Time, more ...state.UsageGap) ([]Gap, error) {
	departed, err := s.departed() // first, so that a gap that is stored meanwhile is not missed
	if err != nil {
		return nil, err
	}
	coverage, err := s.cfg.Table.UsageCoverage()
	if err != nil {
		return nil, err
	}
	if err := s.addSummedDays(&coverage, organization, since.Unix(), until.Unix()); err != nil {
		return nil, err
	}
	gaps := []Gap{}
	for _, g := range slices.Concat(coverage.Gaps, departed, more) {
		// Gaps are in milliseconds. They are rounded outwards, so that no second with a loss looks complete.
		from := max(g.From/1000, since.Unix())
		to := min((g.Until+999)/1000, until.Unix())
		if from < to {
			gaps = append(gaps, Gap{formatTime(from), formatTime(to), g.Reason})
		}
	}
	slices.SortStableFunc(gaps, func(a, b Gap) int { return cmp.Compare(a.From, b.From) })
	return gaps, nil
}

// departed returns the gaps of nodes that were just removed. Reports no longer ask such a node, and the leader stores its gap a
// moment later.
func (s *Service) departed() (gaps []state.UsageGap, err error) {
	if s.cfg.Departed == nil {
		return nil, nil
	}
	coverage, err := s.cfg.Table.UsageCoverage()
	if err != nil {
		return nil, err
	}
	nodes, err := s.cfg.Departed()
	for _, node := range nodes {
		if progress := coverage.ProgressOf(node); !progress.Final {
			gaps = append(gaps, state.UsageGap{From: progress.Until, Until: s.cfg.Clock().UnixMilli(), Reason: state.GapNodeLost})
		}
	}
	return gaps, err
}

// addSummedDays adds the days on which some of an organization's rows have lost their keys.
func (s *Service) addSummedDays(coverage *state.UsageCoverage, organization string, since, until int64) error {
	if organization == "" {
		return nil
	}
	return eachDay(s.cfg.Table, since, until, func(day int64) (bool, error) {
		room, err := s.cfg.Table.UsageRoom(uint16(day), organization)
		if room.Summed {
			coverage.Add(state.UsageGap{From: day * daySeconds * 1000, Until: (day + 1) * daySeconds * 1000, Reason: gapTooManyRows})
		}
		return true, err
	})
}

// unreachable returns the gap of a report that not all members have contributed to.
func (s *Service) unreachable(members int) (state.UsageGap, error) {
	gap := state.UsageGap{Until: s.cfg.Clock().UnixMilli(), Reason: gapUnreachable}
	coverage, err := s.cfg.Table.UsageCoverage()
	if len(coverage.Nodes) >= members { // otherwise a member has never recorded its progress, and anything may be missing
		gap.From = coverage.CompleteUntil()
	}
	return gap, err
}

// noteEvery is how often a node records its progress. The gap of a lost node may begin this much too early.
const noteEvery = time.Minute

// noteProgress records how far this node has sent its counts, if that is due. After a final note it does nothing.
func (u *uploader) noteProgress(ctx context.Context, final bool) error {
	select {
	case u.turn <- struct{}{}:
		defer func() { <-u.turn }()
	case <-ctx.Done():
		return ctx.Err()
	}
	progress := state.UsageProgress{Node: u.cfg.Node, Until: u.complete.Load(), Final: final}
	if !final {
		if time.Since(u.noted) < noteEvery || !u.cfg.Cluster.Fresh() {
			return nil
		}
	}
	known := progress.Node != "" && progress.Until != 0
	if u.left || !known {
		return nil
	}
	if _, err := u.propose(ctx, state.NoteUsage{Progress: progress}); err != nil {
		return err
	}
	u.noted = time.Now()
	u.left = final
	return nil
}

// Leave is [Service.Flush] for a node that has stopped serving for good. If it succeeds, the node's removal leaves no gap.
func (s *Service) Leave(ctx context.Context) error {
	if err := s.Flush(ctx); err != nil {
		return err
	}
	return s.uploader.noteProgress(ctx, s.cfg.Meter.Bytes() == 0)
}
