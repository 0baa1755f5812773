// Package standin moves a node's shares of short windows to another node for the duration of a restart, and back again.
//
// The node that stops calls [Export]. The other node, its stand-in, calls [Open], and runs the resulting [Share] alongside its own
// ledger. A Share is the stopped node's ledger under the same name and incarnation. It gets no requests, and only lends. So no
// roster changes, and the peers continue as before. The restarted node calls [Resume], and then [TakeBack] with the Share's export.
//
// The guarantees:
//   - The shares are in one place at a time. A ledger stops before it is exported, and the caller opens each export at most once.
//   - If the export does not come back, the shares are lost in every window in which the stand-in may have lent. The stand-in stops
//     at a fixed time, or as soon as the log revokes it. It cannot learn of a later horizon without also seeing the revocation.
//
// Like the ledger, the package is deterministic.
package standin

import (
	"errors"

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

// Share is the ledger of a stopped node, on its stand-in.
type Share struct {
	*ledger.Ledger
	// UntilMillis is when the Share stops lending, in Unix milliseconds.
	UntilMillis int64
}

// Open returns the Share of an export. The parameter host is the stand-in's own ledger, whose settings and state the Share gets.
// The caller must renew the Share's history of the clock, as for any ledger.
func Open(data []byte, host *ledger.Ledger, t rule.Instant) (*Share, error) {
	in, err := readHead(data)
	if err != nil {
		return nil, err
	}
	s := &Share{UntilMillis: in.until, Ledger: ledger.New(table.Config{
		Self: in.node, Inc: in.absence.Incarnation, StartMono: t.Mono,
		SkewMillis: host.SkewMillis, MaxBuckets: host.MaxPerShard * rule.ShardCount,
	})}
	s.RanBefore = true
	s.ShortOnly = true
	s.Disabled, s.DisabledStrict = host.Disabled, host.DisabledStrict
	s.Seq.Store(in.seq) // peers ignore a report with a lower number than they have seen from this incarnation
	valid := s.Follow(host.View.Load().State)
	if !valid {
		return nil, ErrUnsettled
	}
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
	state.HorizonMillis = min(state.HorizonMillis, s.UntilMillis)
	s.SetState(state)
	return true
}

// Check returns why the shares of l should not be moved at the time t, or nil.
func Check(l *ledger.Ledger, t rule.Instant) (err error) {
	holding := l.Tokens.Holding(t)
	// If the clock was once far ahead, a stand-in would mistake the current windows for old ones.
	wasAhead := l.History.Load().MaxMillis() > t.Millis+table.HighWaterLead.Milliseconds()+l.SlackMillis
	if holding.Last == 0 || wasAhead {
		return ErrUnsettled
	}
	eachShort(l, func(b *table.Bucket) {
		if b.Overflow {
			err = ErrFull
		}
	})
	return err
}

// Pending returns the absence that the given process of a node must store durably before it calls [Export]. A stand-in lends
// until untilMillis at the latest.
func Pending(incarnation uint64, untilMillis int64) clock.Absence {
	return clock.Absence{
		Incarnation: incarnation, Pending: true,
		To: untilMillis, Lost: [2]int64{untilMillis, untilMillis}, TokensTo: untilMillis,
	}
}

// Resume passes the stored absence to the ledger of a node that has just started. If it is pending, the node has no share of
// short windows until [TakeBack] or [Settle].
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
	eachShort(l, func(b *table.Bucket) { ids = append(ids, b.ID) })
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
// l must not decide or get packets during the call. The caller should then store l's new absence. After an error, it stays pending.
func TakeBack(l *ledger.Ledger, data []byte, t rule.Instant) error {
	in, err := readHead(data)
	if err != nil {
		return err
	}
	pending := l.Absence.Load()
	if pending == nil || !pending.Pending {
		return ErrUnsettled // the node may have spent since, and the export does not show that
	}
	if in.node != l.Self || in.absence.Incarnation != pending.Incarnation {
		return ErrUnsettled
	}
	if err := in.fill(l, t); err != nil {
		l.Absence.Store(pending)
		return err
	}
	return nil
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
	settled := Pending(a.Incarnation, min(a.To, state.HorizonMillis))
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

// eachShort calls visit for each bucket with a short window, with its shard locked. The bucket may be a temporary copy.
func eachShort(l *ledger.Ledger, visit func(b *table.Bucket)) {
	for i := range l.Shards {
		sh := &l.Shards[i]
		sh.Mu.Lock()
		if !sh.Closed {
			sh.All(func(b *table.Bucket) {
				if b.Span.Short() {
					visit(b)
				}
			})
		}
		sh.Mu.Unlock()
	}
}
