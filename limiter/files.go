// Package limiter enforces rate limits over a whole cluster, and decides on the node that took the request.
//
// Start with [Open] and [Limiter.Take]. Every node holds a share of each limit and spends only that share. Messages move shares
// between nodes, and the shares never add up to more than the limit. So a lost, repeated or late message never admits a request
// too many; at worst a share stays idle until its window ends. DESIGN.md is the guide to the code.
//
// The package knows nothing of consensus or HTTP. The caller supplies the replicated state and carries the packets.
//
// # Contents
//
//   - Opening and closing: [Config], [DefaultMaxClockSkew], [Isolation], [Open], [Limiter], [Limiter.Close].
//   - Limits: [Rule], [Algorithm], [BucketID], [Limiter.Bucket].
//   - Decisions: [Charge], [Verdict], [Outcome], [Limiter.Take], [Limiter.TryTake], [Limiter.Peek], [Limiter.Refund],
//     [Limiter.Spend], [Limiter.Debts].
//   - The replicated state: [State], [Roster], [Reset], [Leave], [Limiter.SetState].
//   - Packets: [Transport], [MaxPacket], [PacketNumber], [Limiter.Receive].
//   - Leaving: [Limiter.Leave], [Limiter.Leaving], [Bequest], [Limiter.WriteBequest], [Limiter.StoreBequest].
//   - Token buckets under a new roster: [Limiter.TakeCensus], [Limiter.Census], [Limiter.StoreCensus], [MaxCensus].
//   - Pledges: [Pledge], [Limiter.ResumePledges], [Limiter.NextPledges], [Limiter.Pledged], [Limiter.MayInherit], [Limiter.StorePledges].
//   - Explanations: [Limiter.Explain], [Explanation], [CellView], [AskView], [PeerView], [Refusal], [Reason], [Milli], [Sum],
//     [Total].
//   - Metrics: [Limiter.Stats], [Stats], [AuditStats], [WaitBounds], [Limiter.Peers], [PeerStats].
//   - Errors: [ErrConfig], [ErrDamaged], [ErrInUse], [ErrNotLeaving], [ErrLeaving], [ErrBequest].
package limiter

import (
	"errors"
	"fmt"
	"time"

	"sluice/limiter/internal/clock"
	"sluice/limiter/internal/mapped"
	"sluice/limiter/internal/table"
)

// bootID names this boot of the machine; if the system does not tell, every start counts as a boot.
func bootID() string {
	id, err := clock.ReadBootID()
	if err != nil || id == "" {
		return fmt.Sprintf("unknown at %d", time.Now().UnixNano())
	}
	return id
}

// load reads what earlier starts left.
func (l *Limiter) load(lc *table.Config) error {
	if l.cfg.Dir == "" {
		if lc.Inc > 1 {
			// Nothing tells what the earlier incarnations did, nor by which clock.
			lc.Past = l.unknownPast()
		}
		return nil
	}
	m, fresh, err := clock.OpenHighWater(l.cfg.Dir)
	if err != nil {
		return err
	}
	l.highWater = m
	if err := table.TakeBackRecords(l.cfg.Dir, m.Inc); err != nil {
		return errors.Join(fmt.Errorf("open records: %w", err), m.Close())
	}
	if err := l.loadFiles(lc, fresh); err != nil {
		return errors.Join(err, m.Close())
	}
	return nil
}

func (l *Limiter) loadFiles(lc *table.Config, fresh bool) error {
	m := l.highWater
	switch {
	case lc.Inc == 0:
		lc.Inc = m.Inc + 1
	case lc.Inc <= m.Inc:
		return fmt.Errorf("%w: incarnation %d is not above %d", ErrConfig, lc.Inc, m.Inc)
	}
	if lc.Past = m.Past; fresh && lc.Inc > 1 {
		lc.Past = l.unknownPast()
	}
	before := m.Inc
	l.shutdown = clock.OpenCleanShutdown(l.cfg.Dir, l.cfg.BootID, before, lc.Inc)
	lc.Boot, _ = table.BootWords(l.shutdown.Name)
	var err error
	lc.Records, lc.Restored, lc.LostThrough, err = table.LoadRecords(l.cfg.Dir, l.cfg.MaxBuckets, l.shutdown.Name, clock.Unproven(lc.Past, lc.Boot))
	if err != nil {
		return err
	}
	for i := range lc.Past {
		if s := &lc.Past[i]; s.Boot == clock.BootUnnamed && lc.LostThrough < s.To {
			s.Boot = lc.Boot // written by a version that did not name it; the records are of this boot
		}
	}
	if fresh && len(lc.Restored) > 0 {
		// Only the mark was removed. The incarnation would restart at 1, and old loans to it would count again.
		return errors.Join(ErrDamaged, lc.Records.Unmap())
	}
	// The incarnation is durable before anything is done under it.
	if err := m.Write(lc.Inc, &clock.History{Epochs: lc.Past}); err != nil {
		return errors.Join(err, lc.Records.Unmap())
	}
	if err := l.shutdown.Write(l.cfg.Dir); err != nil { // this syncs the directory too
		return errors.Join(fmt.Errorf("write seal: %w", err), lc.Records.Unmap())
	}
	start := mapped.TokenStart{Instant: l.instant(), Uptime: clock.SinceBoot(), Boot: lc.Boot, Before: before, Inc: lc.Inc, First: len(lc.Past) == 0}
	if lc.Tokens, err = mapped.LoadTokens(l.cfg.Dir, l.cfg.MaxBuckets, start); err != nil {
		return errors.Join(err, lc.Records.Unmap())
	}
	return nil
}

// unknownPast is what a node that ran before and has no files may have done: anything, up to now.
func (l *Limiter) unknownPast() []clock.Epoch {
	now := l.clock().Add(table.HighWaterLead + 2*l.cfg.MaxClockSkew).UnixMilli()
	return []clock.Epoch{{From: clock.LongAgo, To: now, Ended: now, Boot: clock.BootUnknown}}
}

// raiseHighWater makes a mark ahead of the clock durable, then lets decisions go on up to it.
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

// highWaterLoop is the goroutine that raises the mark, and forgets what has ended; Close ends it.
func (l *Limiter) highWaterLoop() {
	defer l.done.Done()
	failing := false
	// A kick means that the clock ran past the mark, or jumped.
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
	})
}

func (l *Limiter) wakeHighWater() {
	select {
	case l.kick <- struct{}{}:
	default:
	}
}

func (l *Limiter) closeFiles() error {
	errs := []error{l.collector.Debts.Close()}
	if l.ledger.Records != nil {
		errs = append(errs, l.ledger.Records.Unmap(), l.ledger.Tokens.TokenFile.Unmap())
	}
	if l.highWater != nil {
		errs = append(errs, l.highWater.Close())
	}
	return errors.Join(errs...)
}

// noteCleanShutdown runs after the last store to the mapped files.
func (l *Limiter) noteCleanShutdown() error {
	if l.highWater == nil {
		return nil
	}
	l.ledger.Tokens.TokenFile.Stamp(l.instant(), clock.SinceBoot())
	if err := errors.Join(mapped.Sync(l.ledger.Records.Words), mapped.Sync(l.ledger.Tokens.TokenFile.Words)); err != nil {
		return fmt.Errorf("sync records: %w", err)
	}
	l.shutdown.Closed = true
	return l.shutdown.Write(l.cfg.Dir)
}
