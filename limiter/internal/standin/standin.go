// Package standin moves a node's shares to another node for the duration of a restart, and back again.
//
// The node that stops calls [Export]. The other node, its stand-in, calls [Open], and runs the resulting [Share] alongside its own
// ledger. A Share is the stopped node's ledger under the same name and incarnation. It gets no requests, and only lends. So no
// roster changes, and the peers continue as before. The restarted node calls [Resume], and then [TakeBack] with the Share's export.
//
// The guarantees:
//   - The shares are in one place at a time. A ledger stops before it is exported, and the caller opens each export at most once.
//   - If the export does not come back, the shares are lost in every window in which the stand-in may have lent. The stand-in stops
//     at a fixed time, or as soon as the log revokes it. It cannot learn of a later horizon without also seeing the revocation.
//   - A Share records the counters of long windows. If it has stopped without an export, [Recover] ends their loss with those records.
//
// Like the ledger, the package is deterministic.
package standin

import (
	"errors"
	"slices"

	"sluice/limiter/internal/clock"
	"sluice/limiter/internal/ledger"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
)

// The reasons why shares cannot be moved.
var (
	ErrUnsettled = errors.New("the node's shares are not settled")
	ErrFull      = errors.New("the table of buckets is full")
	ErrMalformed = errors.New("malformed shares")
)

// maxLongBuckets is the most buckets with which a node gives its long windows away. More would take too long for a stop.
const maxLongBuckets = 250_000

// Share is the ledger of a stopped node, on its stand-in. Its field StandIn says what it lends, and until when.
type Share struct{ *ledger.Ledger }

// Of returns the node whose shares an export has, and what a stand-in may do with them. The result names no holder.
func Of(data []byte) (rule.StandIn, error) {
	in, err := readHead(data)
	if err != nil {
		return rule.StandIn{}, err
	}
	return in.standIn, nil
}

// Open returns the Share of an export. The parameter host is the stand-in's own ledger, whose settings and state the Share gets.
// records is an empty file for its counters, or nil. The caller must call [Share.Follow] before the Share gets a packet, and renew its
// history of the clock, as for any ledger.
func Open(data []byte, host *ledger.Ledger, records *table.RecordFile, t rule.Instant) (*Share, error) {
	in, err := readHead(data)
	if err != nil {
		return nil, err
	}
	s := &Share{ledger.New(table.Config{
		Self: in.standIn.Node, Inc: in.standIn.Incarnation, StartMono: t.Mono,
		SkewMillis: host.SkewMillis, MaxBuckets: host.MaxPerShard * rule.ShardCount,
		Boot: in.boot, LostThrough: in.lostThrough, Records: records,
	})}
	s.RanBefore = true
	s.History.Store(&clock.History{Epochs: in.epochs, Mono: t.Mono})
	s.StandIn = &in.standIn
	s.Disabled, s.DisabledStrict = host.Disabled, host.DisabledStrict
	s.Seq.Store(in.seq) // peers ignore a report with a lower number than they have seen from this incarnation
	s.Follow(host.View.Load().State)
	s.History.Store(s.NextHistory(t))
	return s, in.fill(s.Ledger, t)
}

// Follow passes the replicated state to the Share. It reports false if the state has revoked the Share, which must then be dropped.
func (s *Share) Follow(state rule.State) bool {
	if state.Revoked(s.Self, s.Inc) {
		return false
	}
	// Even if the export never comes back, the restarted node spends in the windows after UntilMillis. A loan from
	// the Share in such a window would be spent on top of that.
	state.HorizonMillis = min(state.HorizonMillis, s.StandIn.UntilMillis)
	s.SetState(state)
	return true
}

// Check returns why the shares of l should not be moved at the time t, or nil. The result long is the value for rule.StandIn.Long.
func Check(l *ledger.Ledger, t rule.Instant) (long bool, err error) {
	holding := l.Tokens.Holding(t)
	// If the clock was once far ahead, a stand-in would mistake the current windows for old ones.
	wasAhead := l.History.Load().MaxMillis() > t.Millis+table.HighWaterLead.Milliseconds()+l.SlackMillis
	if holding.Last == 0 || wasAhead {
		return false, ErrUnsettled
	}
	long = l.View.Load().State.Strict
	count := 0
	eachMoved(l, rule.StandIn{Long: long}, func(b *table.Bucket) {
		count++
		switch {
		case b.Overflow && b.Span.Short():
			err = ErrFull
		case b.Overflow:
			long = false
		}
	})
	return long && count <= maxLongBuckets, err
}

// Pending returns the absence that a node must store durably before it calls [Export]. before is its absence so far, or nil.
func Pending(before *clock.Absence, in rule.StandIn) clock.Absence {
	a := clock.Absence{Incarnation: in.Incarnation, Pending: true, Long: in.Long}
	if before != nil {
		a.LongLostBefore = before.LongLost
	}
	return lostUntil(a, in.UntilMillis)
}

// lostUntil returns a with the shares lost that the stand-in has got, in the windows that begin by the time ms.
func lostUntil(a clock.Absence, ms int64) clock.Absence {
	a.To, a.Lost, a.TokensTo = ms, [2]int64{ms, ms}, ms
	a.LongLost = a.LongLostBefore
	if a.Long {
		a.LongLost = max(a.LongLost, ms)
	}
	return a
}

// Resume passes the stored absence to the ledger of a node that has just started. If it is pending, the node does not have
// the moved shares until [TakeBack] or [Settle].
func Resume(l *ledger.Ledger, a clock.Absence) {
	a.Complete = false // only the process that received the counters has them all
	a.Lost[0] = a.To   // windows under a minute are never recorded
	a.Lost[1] = max(a.Lost[1], unrecorded(l, &clock.Epoch{To: a.To, Boot: a.Boot}))
	l.Absence.Store(&a)
	if !a.Pending || !l.Disabled.Keeps(rule.ForgetMovedLoans) {
		return
	}
	// The records may show loans that this node had not spent. They went to the stand-in too, which may lend
	// them on. So book them as given, or they could be spent twice.
	var ids []rule.BucketID
	eachMoved(l, rule.StandIn{Long: a.Long}, func(b *table.Bucket) { ids = append(ids, b.ID) })
	for i := range ids {
		sh := &l.Shards[rule.ShardOf(&ids[i])]
		sh.Mu.Lock()
		b := sh.Get(&ids[i])
		if b != nil {
			for j := range b.Subwindows {
				if w := &b.Subwindows[j]; w.Net() < 0 {
					w.Given -= w.Net()
					l.Persist(b, w)
				}
			}
		}
		l.Trim(sh, 0)
		sh.Mu.Unlock()
	}
}

// unrecorded returns a time in Unix milliseconds. The records may lack the subwindows of a minute's window that began by then, if
// the node acted in them during the given epoch of an earlier process.
func unrecorded(l *ledger.Ledger, epoch *clock.Epoch) int64 {
	if through := l.UnprovenThrough(epoch); through != 0 {
		return min(through+rule.RecordedMillis-1, epoch.To) // the records file counts in whole windows
	}
	return 0
}

// TakeBack gives a restarted node its shares again. The parameter data is the export of its Share. The absence must be pending, and
// l must not decide, get packets or renew its history during the call. The caller should then store l's history, and after that its
// absence. After an error, the absence stays pending.
func TakeBack(l *ledger.Ledger, data []byte, t rule.Instant) error {
	in, err := readHead(data)
	if err != nil {
		return err
	}
	pending := l.Absence.Load()
	if pending == nil || !pending.Pending {
		return ErrUnsettled // the node may have spent since, and the export does not show that
	}
	if in.standIn.Node != l.Self || in.standIn.Incarnation != pending.Incarnation || in.standIn.Long != pending.Long {
		return ErrUnsettled
	}
	if err := in.fill(l, t); err != nil {
		l.Absence.Store(pending)
		return err
	}
	if in.standIn.Long {
		// The records now have what the stand-in has lent, as if an earlier process had lent it.
		lent := clock.Epoch{From: in.absence.To, To: in.absence.To, Ended: in.absence.Ended, Boot: l.Boot, EarlierProcess: true}
		for i := range in.epochs {
			lent.From = min(lent.From, in.epochs[i].From)
		}
		history := *l.History.Load()
		history.Epochs = clock.MergeExcess(append(slices.Clone(history.Epochs), lent), t.Millis)
		l.History.Store(&history)
	}
	return nil
}

// Awaited returns the incarnation whose stand-in has counters of long windows that l lacks, or 0. It is 0 after a restore, too.
func Awaited(l *ledger.Ledger) uint64 {
	a := l.Absence.Load()
	if a == nil || !a.Long || l.View.Load().OwnLoss.Waives(a.LongLost, 0) {
		return 0
	}
	return a.Incarnation
}

// Recover gives l its shares of long windows back, and reports whether it has. list must be complete: it has all records of the last
// Share of the [Awaited] incarnation, which has stopped. The caller should then store l's new absence.
func Recover(l *ledger.Ledger, list []byte, t rule.Instant) bool {
	if Awaited(l) == 0 || !l.Learn(t, l.Self, list) {
		return false
	}
	a := *l.Absence.Load()
	a.Long, a.LongLost = false, a.LongLostBefore
	l.Absence.Store(&a)
	l.MarkAllDirty()
	return true
}

// Settle ends the pending absence of l if the stand-in is revoked or has expired, and reports whether it did. The shares are
// then lost up to the horizon at most. The caller should store l's new absence.
func Settle(l *ledger.Ledger) bool {
	a, state := l.Absence.Load(), &l.View.Load().State
	if a == nil || !a.Pending {
		return false
	}
	expired := state.HorizonMillis >= a.To
	if !state.Revoked(l.Self, a.Incarnation) && !expired {
		return false
	}
	// The shares stay lost wherever the stand-in may have lent. Otherwise this node would spend those units again.
	settled := lostUntil(*a, min(a.To, state.HorizonMillis))
	settled.Pending = false
	if !l.Disabled.Keeps(rule.AwaitStandIn) {
		settled = clock.Absence{}
	}
	l.Absence.Store(&settled)
	return true
}

// Pause stops l from spending and lending if paused is true, and lets it go on otherwise.
func Pause(l *ledger.Ledger, paused bool) {
	for i := range l.Shards {
		sh := &l.Shards[i]
		sh.Mu.Lock()
		sh.Left = paused
		sh.Mu.Unlock()
	}
}

// eachMoved calls visit for each bucket that the stand-in takes over, with its shard locked. The bucket may be a temporary copy.
func eachMoved(l *ledger.Ledger, in rule.StandIn, visit func(b *table.Bucket)) {
	for i := range l.Shards {
		sh := &l.Shards[i]
		sh.Mu.Lock()
		if !sh.Closed {
			sh.All(func(b *table.Bucket) {
				if in.Moves(b.Span, b.Alg) {
					visit(b)
				}
			})
		}
		sh.Mu.Unlock()
	}
}
