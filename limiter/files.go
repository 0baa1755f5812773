package limiter

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"sluice/limiter/base/durable"
	"sluice/limiter/internal/clock"
	"sluice/limiter/internal/mapped"
	"sluice/limiter/internal/table"
)

// bootID returns the ID of the machine's current boot. If the operating system provides no ID, bootID returns a new one, so that
// every start counts as a reboot.
func bootID() string {
	id, err := durable.BootID()
	if err != nil || id == "" {
		return fmt.Sprintf("unknown at %d", time.Now().UnixNano())
	}
	return id
}

// load opens the files in Config.Dir. It fills lc with the state that this node left in them before its restart.
func (l *Limiter) load(lc *table.Config) error {
	if l.cfg.Dir == "" {
		if lc.Inc > 1 {
			// The node has run before. Without files, it cannot know what it spent then, or what its clock showed.
			lc.Past = l.unknownPast()
		}
		return nil
	}
	highWater, fresh, err := clock.OpenHighWater(l.cfg.Dir)
	if err != nil {
		return err
	}
	l.highWater = highWater
	if err := takeBackRecords(l.cfg.Dir, highWater.Inc); err != nil {
		return errors.Join(fmt.Errorf("open records: %w", err), highWater.Close())
	}
	if err := l.loadFiles(lc, fresh); err != nil {
		return errors.Join(err, highWater.Close())
	}
	return nil
}

// loadFiles chooses the incarnation (the number of this process) and writes it to disk. It then maps the records file and the
// token buckets' file into memory. l.highWater must be open. The parameter fresh is true if the high-water mark's file did not
// exist before this start.
func (l *Limiter) loadFiles(lc *table.Config, fresh bool) error {
	highWater := l.highWater
	switch {
	case lc.Inc == 0:
		lc.Inc = highWater.Inc + 1
	case lc.Inc <= highWater.Inc:
		return fmt.Errorf("%w: incarnation %d is not above %d", ErrConfig, lc.Inc, highWater.Inc)
	}
	if lc.Past = highWater.Past; fresh && lc.Inc > 1 {
		lc.Past = l.unknownPast()
	}
	previousInc := highWater.Inc
	l.quotas.previousInc = previousInc
	l.shutdown = clock.OpenCleanShutdown(l.cfg.Dir, l.cfg.BootID, previousInc, lc.Inc)
	lc.Boot, _ = table.BootWords(l.shutdown.Name)
	var err error
	unproven := clock.Unproven(lc.Past, lc.Boot)
	// LoadRecords replaces the file of another boot. What has reached the disk was spent all the same.
	lc.Salvaged, err = table.SalvageOtherBoot(l.cfg.Dir, l.shutdown.Name)
	if err != nil {
		return fmt.Errorf("open records: %w", err)
	}
	lc.Records, lc.Restored, lc.LostThrough, err = table.LoadRecords(l.cfg.Dir, l.cfg.MaxBuckets, l.shutdown.Name, unproven)
	if err != nil {
		return err
	}
	if err := lc.Records.LoadTenants(); err != nil {
		return errors.Join(err, lc.Records.Unmap())
	}
	for i := range lc.Past {
		if epoch := &lc.Past[i]; epoch.Boot == clock.BootUnnamed && lc.LostThrough < epoch.To {
			// An older release stored this epoch (a period in which the wall clock did not jump) without a boot ID. Records are
			// valid for only one boot, and they still cover the epoch. So treat the epoch as part of the machine's current boot.
			epoch.Boot = lc.Boot
		}
	}
	if fresh && len(lc.Restored) > 0 {
		// The high-water file was removed, but the records were not. That file holds the number of the node's latest process, so
		// the numbering would begin at 1 again. A loan is addressed to a process by its number, so the node would accept old
		// loans a second time.
		return errors.Join(ErrDamaged, lc.Records.Unmap())
	}
	// Store the incarnation (the number of this process) before the node acts, so that no later process reuses the number.
	if err := highWater.Write(lc.Inc, &clock.History{Epochs: lc.Past}); err != nil {
		return errors.Join(err, lc.Records.Unmap())
	}
	// This write also syncs the directory.
	if err := l.shutdown.Write(l.cfg.Dir); err != nil {
		return errors.Join(fmt.Errorf("write seal: %w", err), lc.Records.Unmap())
	}
	start := mapped.TokenStart{
		Instant: l.instant(), Uptime: clock.SinceBoot(), Boot: lc.Boot, Before: previousInc, Inc: lc.Inc, First: len(lc.Past) == 0,
	}
	if lc.Tokens, err = mapped.LoadTokens(l.cfg.Dir, l.cfg.MaxBuckets, start); err != nil {
		return errors.Join(err, lc.Records.Unmap())
	}
	return nil
}

// unknownPast returns the period in which a restarted node without files may have spent. The period covers all of the past and
// the next few seconds. It includes those seconds because the lost high-water mark was ahead of the clock, and because clocks
// differ.
func (l *Limiter) unknownPast() []clock.Epoch {
	now := l.clock().Add(table.HighWaterLead + 2*l.cfg.MaxClockSkew).UnixMilli()
	return []clock.Epoch{{From: clock.LongAgo, To: now, Ended: now, Boot: clock.BootUnknown}}
}

// raiseHighWater writes a new high-water mark to disk, a few seconds ahead of the clock. After the write has succeeded, the
// ledger may decide requests up to that time.
func (l *Limiter) raiseHighWater() error {
	l.highWaterMu.Lock()
	defer l.highWaterMu.Unlock()
	next := l.ledger.NextHistory(l.instant())
	if l.highWater != nil {
		if err := l.highWater.Write(l.ledger.Inc, next); err != nil {
			return err
		}
	}
	l.ledger.History.Store(next)
	return nil
}

// highWaterLoop is the goroutine that raises the high-water mark periodically. The same write updates the node's history of jumps
// of the wall clock, and drops the entries that no longer matter. The goroutine also reserves disk space for the
// records file. It runs until Close.
func (l *Limiter) highWaterLoop() {
	defer l.done.Done()
	failing, full := false, false
	// A signal on l.kick means that the clock has passed the high-water mark or has jumped, that the horizon has advanced, or
	// that the records file must grow.
	repeat(highWaterEvery, l.kick, l.stop, func() {
		err := l.raiseHighWater()
		if (err != nil) != failing {
			failing = err != nil
			l.highWaterFailing.Store(failing)
			if failing {
				l.log.Error("mark cannot be raised; decisions stop when the clock reaches it", "error", err)
			} else {
				l.log.Info("mark is raised again")
			}
		}
		if err = errors.Join(l.growRecords(), l.standIns.growRecords()); err != nil && !full {
			l.log.Warn("no disk space for more records; buckets without a record lose their share at a restart", "error", err)
		}
		full = err != nil
	})
}

// growRecords reserves more disk space for the records file, if the file needs it.
func (l *Limiter) growRecords() error {
	if l.ledger.Records == nil {
		return nil
	}
	return l.ledger.Records.Grow()
}

// wakeHighWater makes highWaterLoop raise the high-water mark at once. It never blocks.
func (l *Limiter) wakeHighWater() {
	select {
	case l.kick <- struct{}{}:
	default:
	}
}

func (l *Limiter) closeFiles() error {
	errs := []error{l.collector.Debts.Close(), l.doubt.Counts.Close(), l.quotas.closeFiles()}
	if l.ledger.Records != nil {
		errs = append(errs, l.ledger.Records.Unmap(), l.ledger.Tokens.Evidence.TokenFile.Unmap())
	}
	if l.highWater != nil {
		errs = append(errs, l.highWater.Close())
	}
	return errors.Join(errs...)
}

// noteCleanShutdown syncs the mapped files, and then notes on disk that they are complete. With that note, the next process
// trusts the files even after a reboot. So nothing may write to the mapped files after this call.
func (l *Limiter) noteCleanShutdown() error {
	if l.highWater == nil {
		return nil
	}
	l.ledger.Tokens.Evidence.TokenFile.Stamp(l.instant(), clock.SinceBoot())
	records, tokens := l.ledger.Records, l.ledger.Tokens.Evidence.TokenFile
	if err := errors.Join(mapped.Sync(records.Words), mapped.Sync(records.Tenants.Words), mapped.Sync(tokens.Words),
		mapped.Sync(tokens.Tenants.Words), l.quotas.file.sync()); err != nil {
		return fmt.Errorf("sync records: %w", err)
	}
	l.shutdown.Closed = true
	return l.shutdown.Write(l.cfg.Dir)
}

// asidePrefix begins the name of a records file that an earlier release set aside. That release kept a downgrade possible while
// the cluster's feature level was below 4 (see docs/operate/nodes.md#upgrading). At shutdown, it renamed its records file and left one in the
// older format under table.RecordsName. The prefix is followed by the number of the process (its incarnation), so that the file can be
// ignored if another process has run since.
const asidePrefix = table.RecordsName + "-"

// takeBackRecords restores the records file that an earlier release renamed at shutdown (see asidePrefix). It takes only the file
// of the process with the incarnation inc, and removes the files of other processes.
func takeBackRecords(dir string, inc uint64) error {
	files, err := os.ReadDir(dir)
	for _, f := range files {
		if path := filepath.Join(dir, f.Name()); f.Name() == fmt.Sprint(asidePrefix, inc) {
			err = errors.Join(err, os.Rename(path, filepath.Join(dir, table.RecordsName)))
		} else if strings.HasPrefix(f.Name(), asidePrefix) {
			err = errors.Join(err, clock.RemoveFile(path))
		}
	}
	return err
}
