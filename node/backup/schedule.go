package backup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"sluice/authapi/base/tick"
	"sluice/limiter/base/durable"
	"sluice/node/config"
	"sluice/raftfsm/backupfile"
)

const (
	// The pause after a failure begins with minRetryPause, because an election is soon over. It doubles up to a tenth of the
	// interval, or up to maxRetryPause.
	minRetryPause = 10 * time.Second
	maxRetryPause = 5 * time.Minute
	// backupLook is how often the schedule checks the wall clock, which may jump while a timer runs.
	backupLook = time.Minute

	backupPrefix     = "sluice-"
	backupSuffix     = ".backup"
	backupTemporary  = ".tmp"
	backupTimeLayout = "20060102T150405Z"
)

// backupSchedule writes backups of this node's state into a directory. It runs on leaders and followers alike.
type backupSchedule struct {
	service *Service
	config  config.BackupConfig
	room    func(path string, size int64) error // see Config.Room

	began    time.Time                 // when the schedule was created
	last     atomic.Int64              // Unix milliseconds: the newest in the directory, by its name; 0 for none
	written  atomic.Pointer[time.Time] // when this process wrote the last one, with its monotonic reading; nil for never
	failures atomic.Uint64
	failure  atomic.Pointer[error] // of the last attempt; nil if it succeeded
	size     atomic.Int64          // bytes, of the last that this process wrote
	took     atomic.Int64          // nanoseconds, the same
}

// run writes a backup whenever one is due, until ctx ends.
func (s *backupSchedule) run(ctx context.Context) {
	select {
	case <-s.service.cfg.Ready: // before that it would only fail
	case <-ctx.Done():
		return
	}
	log := s.service.cfg.Log.With("component", "backup", "dir", s.config.Dir)
	if err := s.lookAround(); err != nil {
		log.Warn("directory of backups not read", "error", err)
	}
	longestPause := min(max(time.Duration(s.config.Interval)/10, minRetryPause), maxRetryPause)
	for pause := minRetryPause; ; {
		wait := s.due()
		if wait <= 0 {
			err := s.write(ctx)
			switch {
			case ctx.Err() != nil:
				return
			case err != nil:
				s.failures.Add(1)
				s.failure.Store(&err)
				log.Error("backup failed", "error", err)
				wait = pause
				pause = min(2*pause, longestPause)
			default:
				s.failure.Store(nil)
				pause = minRetryPause
				log.Info("backup written", "bytes", s.size.Load(), "took", time.Duration(s.took.Load()).Round(time.Millisecond).String())
				if err := s.prune(); err != nil {
					log.Error("old backups not removed", "error", err)
				}
				continue
			}
		}
		if !tick.Pause(ctx, min(wait, backupLook)) {
			return
		}
	}
}

// due returns the time until the next backup.
func (s *backupSchedule) due() time.Duration {
	now, last := s.service.cfg.Clock(), s.last.Load()
	if last == 0 || last > now.UnixMilli() { // the clock was set back: its time means nothing
		return 0
	}
	return time.UnixMilli(last).Add(time.Duration(s.config.Interval)).Sub(now)
}

// age returns the age of the newest backup, or of the schedule if there is no backup. A backup that was written while the clock
// was ahead is as old as the monotonic clock says.
func (s *backupSchedule) age(now time.Time) time.Duration {
	at := s.began
	if written := s.written.Load(); written != nil {
		at = *written
	}
	age := max(now.Sub(at), 0)
	if last := s.last.Load(); last != 0 {
		age = max(age, now.Sub(time.UnixMilli(last)))
	}
	return age
}

// prefix returns what the names of this cluster's backups begin with. Other nodes and clusters may share the directory.
func (s *backupSchedule) prefix() string { return backupPrefix + s.service.cfg.ClusterID() + "-" }

// own returns the prefix of the backups that this node writes.
func (s *backupSchedule) own() string { return s.prefix() + s.service.cfg.Self + "-" }

// list returns the cluster's backups in the directory, oldest first.
func (s *backupSchedule) list() (backups []storedBackup, err error) {
	entries, err := os.ReadDir(s.config.Dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	for _, entry := range entries {
		text, ok := strings.CutPrefix(entry.Name(), s.prefix())
		if !ok {
			continue
		}
		node, rest, _ := strings.Cut(text, "-")
		at, err := time.Parse(backupTimeLayout+backupSuffix, rest)
		if err == nil && entry.Type().IsRegular() {
			backups = append(backups, storedBackup{name: entry.Name(), node: node, at: at})
		}
	}
	// Within one second the order of the names stays, in which a node's newer id comes last.
	slices.SortStableFunc(backups, func(a, b storedBackup) int { return a.at.Compare(b.at) })
	return backups, nil
}

// lookAround finds the newest backup with this node's id, and removes what an earlier process left unfinished. A backup with a
// name from the future was written while the clock was ahead, so it is ignored.
func (s *backupSchedule) lookAround() error {
	backups, err := s.list()
	if err != nil {
		return err
	}
	now := s.service.cfg.Clock()
	for _, b := range backups {
		if b.node == s.service.cfg.Self && !b.at.After(now) {
			s.last.Store(b.at.UnixMilli())
		}
	}
	left, err := filepath.Glob(filepath.Join(s.config.Dir, s.own()+"*"+backupTemporary))
	for _, path := range left {
		err = errors.Join(err, os.Remove(path))
	}
	return err
}

// write makes a backup. The file gets its final name only when it is completely on the disk.
func (s *backupSchedule) write(ctx context.Context) error {
	recipients, err := s.config.Recipients()
	if err != nil {
		return err
	}
	done, err := s.service.BeginBackup()
	if err != nil {
		return err
	}
	defer done()
	// A stale backup that looks new would be noticed only when it is needed.
	if err := s.service.cfg.Replica.UpToDate(ctx); err != nil {
		return err
	}
	if err := s.service.cfg.Data.MakeOutside(s.config.Dir); err != nil {
		return err
	}
	began, written := time.Now(), s.service.cfg.Clock()
	now := written.UTC().Truncate(time.Second)
	path := filepath.Join(s.config.Dir, s.own()+now.Format(backupTimeLayout)+backupSuffix)
	file, err := os.OpenFile(path+backupTemporary, os.O_CREATE|os.O_WRONLY|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	s.service.cfg.Data.Give(file.Name())
	out := &boundedWriter{file: file, ctx: ctx, room: s.room}
	err = durable.Replace(path, file, func() error {
		_, err := s.service.WriteBackup(ctx, &backupfile.Paced{File: out}, recipients)
		return err
	})
	if err != nil {
		return fmt.Errorf("write %s: %w", filepath.Base(path), err)
	}
	s.written.Store(&written)
	s.last.Store(now.UnixMilli())
	s.size.Store(out.bytes)
	s.took.Store(int64(time.Since(began)))
	return nil
}

// prune removes the backups that are no longer needed after a new one.
func (s *backupSchedule) prune() error {
	backups, err := s.list()
	if err != nil {
		return err
	}
	r := retention{
		keep: s.config.Keep, interval: time.Duration(s.config.Interval), last: time.UnixMilli(s.last.Load()),
		own: append(slices.Clone(s.service.cfg.Data.FormerIDs), s.service.cfg.Self),
	}
	for _, m := range s.service.cfg.Membership.Members() {
		r.members = append(r.members, m.ID)
	}
	for _, b := range slices.Concat(r.surplus(backups), r.abandoned(backups)) {
		// Another node may have removed an abandoned backup first.
		if failed := os.Remove(filepath.Join(s.config.Dir, b.name)); !errors.Is(failed, fs.ErrNotExist) {
			err = errors.Join(err, failed)
		}
	}
	return err
}

// boundedWriter stops with its context, and before it takes disk space that the node needs.
type boundedWriter struct {
	file  *os.File
	ctx   context.Context
	room  func(path string, size int64) error
	bytes int64
}

func (b *boundedWriter) Write(data []byte) (int, error) {
	if err := b.ctx.Err(); err != nil {
		return 0, context.Cause(b.ctx)
	}
	if err := b.room(b.file.Name(), int64(len(data))); err != nil {
		return 0, err
	}
	n, err := b.file.Write(data)
	b.bytes += int64(n)
	return n, err
}

// Sync implements backupfile.Paced's file.
func (b *boundedWriter) Sync() error { return b.file.Sync() }
