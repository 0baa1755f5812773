package usage

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"sluice/authapi/base/tick"
	"sluice/authapi/traffic/meter"
	"sluice/raftfsm/state"
)

const (
	// For a report, a node sends up to askedEntries, and pauses between two such batches. So readers cannot flood the log.
	askedEntries = meter.SmallBatch
	askedPause   = 100 * time.Millisecond

	// syncEvery and roundTimeout add up to less than the minute that a power cut may take.
	syncEvery    = 20 * time.Second
	roundTimeout = 30 * time.Second
	pruneEvery   = time.Minute
	hourlyDays   = 7 // days before today that keep their hours
)

// uploader moves this node's counts into the replicated state.
type uploader struct {
	cfg       *Config
	complete  atomic.Int64  // the cluster has all that this node counted before; Unix milliseconds, 0 if unknown
	begun     atomic.Uint64 // attempts to send
	usesIndex atomic.Uint64 // in the log, of the last state.AddKeyUses that was answered

	turn     chan struct{} // holds an element while a goroutine sends; guards what follows
	done     uint64        // the last attempt that succeeded
	sent     time.Time     // when the last attempt with entries ended
	schedule meter.Schedule
	noted    time.Time // when the progress was last recorded
	left     bool      // that progress was final
}

// sender sends none, some or all of a backlog with so many entries. Its caller has the turn.
type sender func(entries int, propose meter.Propose) error

// send passes the backlog to a sender. It does nothing if another goroutine has sent all that was counted before the call.
func (u *uploader) send(ctx context.Context, how sender) error {
	before := u.begun.Load()
	select {
	case u.turn <- struct{}{}:
		defer func() { <-u.turn }()
	case <-ctx.Done():
		return ctx.Err()
	}
	if u.done > before {
		return nil
	}
	now := u.cfg.Clock()
	propose := func(cmd state.Command) (state.Result, error) { return u.propose(ctx, cmd) }
	if err := u.cfg.Meter.SendGaps(propose); err != nil { // first, so that no report looks complete without its gaps
		return err
	}
	if backlog := u.cfg.Meter.Backlog(); backlog.Entries > 0 {
		u.complete.Store(backlog.Oldest.UnixMilli())
		return how(backlog.Entries, propose)
	}
	u.schedule = meter.Schedule{Opened: time.Now()}
	u.complete.Store(now.UnixMilli())
	return nil
}

// all is the sender that sends everything at once.
func (u *uploader) all(_ int, propose meter.Propose) error {
	attempt := u.begun.Add(1)
	now := u.cfg.Clock() // before sending: later requests go into the next batch
	err := u.cfg.Meter.Send(propose)
	u.sent = time.Now()
	if err != nil {
		return err
	}
	u.schedule = meter.Schedule{Opened: u.sent}
	u.done = attempt
	u.complete.Store(now.UnixMilli())
	return nil
}

func (u *uploader) propose(ctx context.Context, cmd state.Command) (state.Result, error) {
	if add, ok := cmd.(state.AddUsage); ok {
		add.MaxRows = uint64(u.cfg.MaxRows)
		cmd = add
	}
	result, err := u.cfg.Cluster.Propose(ctx, cmd)
	if err == nil && cmd.CommandType() == state.TypeAddKeyUses {
		u.usesIndex.Store(result.Index)
	}
	return result, err
}

// onSchedule is the sender of a node that is not asked. It is called once a second.
func (u *uploader) onSchedule(entries int, propose meter.Propose) error {
	m, s, now := u.cfg.Meter, &u.schedule, time.Now()
	switch {
	case !u.cfg.Cluster.Fresh():
		return nil
	case s.Spread == 0: // no closed batch is being sent
		phase, err := u.phase()
		if err != nil {
			return err
		}
		spread, due := s.Due(now, entries, m.Bytes(), phase)
		if !due {
			return nil
		}
		if spread == 0 || !m.CloseBatch() {
			return u.all(entries, propose)
		}
		s.Begin(now, spread, m.Bytes())
	}
	done, err := m.SendClosed(s.Part(now, m.Bytes()), propose)
	if done {
		s.Spread = 0
	}
	return err
}

// phase returns this node's time within the schedule's cycle. The nodes that have recorded their progress divide the cycle evenly.
func (u *uploader) phase() (time.Duration, error) {
	coverage, err := u.cfg.Table.UsageCoverage()
	rank := 0
	for _, progress := range coverage.Nodes {
		if progress.Node < u.cfg.Node {
			rank++
		}
	}
	return meter.Cycle * time.Duration(rank) / time.Duration(max(len(coverage.Nodes), 1)), err
}

// forReport is the sender of a node that is asked for a report.
func (u *uploader) forReport(entries int, propose meter.Propose) error {
	if entries > askedEntries {
		return nil
	}
	time.Sleep(askedPause - time.Since(u.sent))
	return u.all(entries, propose)
}

// Flush sends all that this node has counted. What it cannot send stays in the journal.
func (s *Service) Flush(ctx context.Context) error {
	return s.uploader.send(ctx, s.uploader.all)
}

// Run sends and syncs this node's counts until ctx ends. On the leader it also removes old usage.
func (s *Service) Run(ctx context.Context) {
	m, log := s.cfg.Meter, s.cfg.Logger
	synced := time.Now()
	pruned := time.Now()
	var lost uint64 // requests that were logged as lost
	for tick.Wait(ctx, time.Second) {
		err := m.Reserve()
		if time.Since(synced) >= syncEvery {
			err = errors.Join(err, m.Sync(s.cfg.Clock()))
			if err != nil || m.Lost() > lost {
				log.Error("usage cannot be written to the journal", "error", err, "requests_lost", m.Lost()-lost)
			}
			synced = time.Now()
			lost = m.Lost()
		}
		round, cancel := context.WithTimeout(ctx, roundTimeout)
		err = errors.Join(s.uploader.send(round, s.uploader.onSchedule), s.uploader.noteProgress(round, false))
		if time.Since(pruned) >= pruneEvery && s.cfg.Leader() {
			pruned = time.Now()
			err = errors.Join(err, s.Prune(round))
		}
		cancel()
		if err != nil {
			log.Debug("usage not recorded yet", "error", err)
		}
	}
}

// Prune drops the days that are too old, and sums up old hours. If usage is too large, days lose their detail, and then go. If nothing is due, it proposes nothing.
func (s *Service) Prune(ctx context.Context) error {
	for s.cfg.ClockConfirmed() { // a clock that is far ahead would drop usage that is not yet invoiced
		extent, err := s.cfg.Table.UsageExtent()
		if err != nil {
			return err
		}
		oldest, err := s.cfg.Table.NextUsageDay(nil)
		if err != nil || oldest < 0 {
			return err
		}
		hourly, err := s.cfg.Table.NextUsageDay(extent.Folded)
		if err != nil {
			return err
		}
		detailed, err := s.cfg.Table.NextUsageDay(extent.Summed)
		if err != nil {
			return err
		}
		now := s.cfg.Clock()
		today := int(clampTime(now.Unix()) / daySeconds)
		keepFrom := s.cfg.Zone.DayStart(clampTime(now.Add(-s.cfg.Retention).Unix()))
		drop := max(int(keepFrom/daySeconds), int(extent.DaysFrom))
		cmd := s.fold(hourly, today)
		switch {
		case oldest < drop, cmd.FoldBefore > 0: // this comes first, because it may free enough room
		case extent.Bytes > s.cfg.MaxBytes && detailed >= 0 && detailed < today && s.cfg.State.Level() >= state.Level16:
			cmd.SumBefore = uint16(detailed + 1)
			s.cfg.Logger.Warn("a day of usage loses its keys, routes and tags; raise usage.max_bytes", "day", formatDate(int64(detailed)))
		case extent.Bytes > s.cfg.MaxBytes && oldest < today:
			drop = oldest + 1
			s.cfg.Logger.Warn("a day of usage is dropped early; raise usage.max_bytes", "day", formatDate(int64(oldest)))
		default:
			return nil
		}
		cmd.DropBefore = uint16(drop)
		if result, err := s.cfg.Cluster.Propose(ctx, cmd); err != nil || result.Count == 0 {
			return err
		}
	}
	return nil
}

// fold returns the command that sums up the hours of a day of UTC. It returns the zero value if the day keeps its hours for now.
func (s *Service) fold(day, today int) state.PruneUsage {
	if day < 0 || day >= today-hourlyDays {
		return state.PruneUsage{}
	}
	midnight := s.cfg.Zone.LastMidnight(int64(day))
	return state.PruneUsage{FoldBefore: uint16(day + 1), Midnight: midnight}
}
