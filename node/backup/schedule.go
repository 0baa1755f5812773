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

	"sluice/node/backupfile"
	"sluice/node/config"
	"sluice/node/durable"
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
	case <-s.service.ready: // before that it would only fail
	case <-ctx.Done():
		return
	}
	log := s.service.log.With("component", "backup", "dir", s.config.Dir)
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
		select {
		case <-time.After(min(wait, backupLook)):
		case <-ctx.Done():
			return
		}
	}
}

// due returns the time until the next backup.
func (s *backupSchedule) due() time.Duration {
	now, last := s.service.clock(), s.last.Load()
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

// own returns the prefix of this node's backup files. Other nodes and clusters may share the directory.
func (s *backupSchedule) own() string {
	return backupPrefix + s.service.clusterID() + "-" + s.service.self + "-"
}

// list is this node's backups, oldest first, and the times in their names.
func (s *backupSchedule) list() (names []string, times []time.Time, err error) {
	entries, err := os.ReadDir(s.config.Dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil, nil
	}
	if err != nil {
		return nil, nil, err
	}
	for _, entry := range entries { // by name, so by time
		text, ok := strings.CutPrefix(entry.Name(), s.own())
		if !ok {
			continue
		}
		if text, ok = strings.CutSuffix(text, backupSuffix); !ok {
			continue
		}
		at, err := time.Parse(backupTimeLayout, text)
		if err == nil && entry.Type().IsRegular() {
			names, times = append(names, entry.Name()), append(times, at)
		}
	}
	return names, times, nil
}

// lookAround finds the newest backup, and removes what an earlier process left unfinished. A backup with a name from the future
// was written while the clock was ahead, so it is ignored.
func (s *backupSchedule) lookAround() error {
	_, times, err := s.list()
	if err != nil {
		return err
	}
	now := s.service.clock()
	for _, at := range times {
		if !at.After(now) {
			s.last.Store(at.UnixMilli())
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
	if err := s.service.replica.UpToDate(ctx); err != nil {
		return err
	}
	if err := os.MkdirAll(s.config.Dir, 0o700); err != nil {
		return err
	}
	began, written := time.Now(), s.service.clock()
	now := written.UTC().Truncate(time.Second)
	path := filepath.Join(s.config.Dir, s.own()+now.Format(backupTimeLayout)+backupSuffix)
	file, err := os.OpenFile(path+backupTemporary, os.O_CREATE|os.O_WRONLY|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	out := &boundedWriter{file: file, ctx: ctx}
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

// prune removes this node's oldest backups until backup.keep remain. Files dated after the last backup were written while the
// clock was ahead, and are removed first.
func (s *backupSchedule) prune() error {
	names, times, err := s.list()
	if err != nil {
		return err
	}
	last := time.UnixMilli(s.last.Load())
	later := slices.IndexFunc(times, last.Before)
	if later >= 0 {
		names = slices.Concat(names[later:], names[:later])
	}
	for _, name := range names[:max(len(names)-s.config.Keep, 0)] {
		err = errors.Join(err, os.Remove(filepath.Join(s.config.Dir, name)))
	}
	return err
}

// boundedWriter stops with its context.
type boundedWriter struct {
	file  *os.File
	ctx   context.Context
	bytes int64
}

func (b *boundedWriter) Write(data []byte) (int, error) {
	if err := b.ctx.Err(); err != nil {
		return 0, context.Cause(b.ctx)
	}
	n, err := b.file.Write(data)
	b.bytes += int64(n)
	return n, err
}

// Sync implements backupfile.Paced's file.
func (b *boundedWriter) Sync() error { return b.file.Sync() }
