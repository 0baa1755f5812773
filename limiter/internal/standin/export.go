package standin

import (
	"encoding/binary"
	"math"

	"sluice/limiter/internal/clock"
	"sluice/limiter/internal/ledger"
	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/tokenbucket"
	"sluice/limiter/internal/wire"
)

// An export has this format. All numbers are unsigned varints, and a name is its length and its bytes. Capitalized words are fields
// of clock.Absence, clock.Epoch, table.Table, tokenbucket.Holding, tokenbucket.Stock, table.Subwindow and wire.TransferCounter.
//
//	export     magic · Incarnation · sequence number · end of the stand-in · To · Ended · both of Lost · TokensTo ·
//	           First · Last · Refilled · Births · Refill · number of nodes · their names, first that of the shares' node ·
//	           with strictMagic: history · buckets
//	history    1 if long windows move, otherwise 0 · LongLost · Boot · LostThrough · number of epochs, which is 0 without long windows ·
//	           From, To, MinWindow, Ended and Boot of each
//	bucket     ID (16 bytes) · tenant · window in seconds · algorithm · Limit · tokens, or the number of subwindows and each subwindow ·
//	           with strictMagic, for a window: its stamps (see table.Bucket.AppendStamps)
//	tokens     Burst · Highest · Generation · Content · Lent
//	subwindow  N · Used · Given · Received · Lost · number of transfer counters · each counter
//	counter    the peer's position among the names · Inc · Value · Out · Kind · After

const (
	magic = "SLSTAND1"
	// strictMagic takes the place of magic from level 16 on.
	strictMagic = "SLSTAND2"
	// seqMargin is added to the sequence number, because a stopped ledger may still number packets that it does not send.
	seqMargin = 1 << 24
)

// Export stops l from spending and lending, and returns the shares that the stand-in takes over. The caller must have stopped sending
// l's packets. Export returns ErrFull if an overflow bucket counts in one of their windows.
func Export(l *ledger.Ledger, t rule.Instant, in rule.StandIn) (data []byte, err error) {
	Pause(l, true)
	v, holding := l.View.Load(), l.Tokens.Holding(t)
	var body []byte
	strict := v.State.Strict || in.Long
	eachMoved(l, in, func(b *table.Bucket) {
		if b.Overflow {
			err = ErrFull
		} else if b.Tokens != nil || len(b.Subwindows) > 0 {
			body = appendBucket(body, l, v, b, t)
			if strict && b.Tokens == nil {
				body = b.AppendStamps(body)
			}
		}
	})
	after := l.Tokens.Holding(t)
	if after.First != holding.First || after.Last != holding.Last || after.Refill != holding.Refill {
		// The shares have changed during the export. A Last of 0 makes the receiver start its token buckets empty.
		holding.Last = 0
		holding.Refill = after.Refill
	}
	// The clock's history is read last, because it tells which counters may have been dropped meanwhile.
	a := absenceOf(l, v.OwnLoss)
	peers := *l.Peers.List.Load()
	data = []byte(magic)
	if strict {
		data = []byte(strictMagic)
	}
	data = appendNumbers(data, int64(l.Inc), int64(l.Seq.Load()+seqMargin), in.UntilMillis)
	data = appendNumbers(data, a.To, a.Ended, a.Lost[0], a.Lost[1], a.TokensTo)
	data = appendNumbers(data, int64(holding.First), int64(holding.Last))
	data = appendNumbers(data, holding.Refilled, holding.Births, int64(holding.Refill))
	data = appendNumbers(data, int64(len(peers)))
	for _, p := range peers {
		data = append(appendNumbers(data, int64(len(p.ID))), p.ID...)
	}
	if strict {
		data = appendHistory(data, l, in.Long, a.LongLost)
	}
	return append(data, body...), err
}

// appendHistory appends what tells a Share which counters of long windows it lacks.
func appendHistory(data []byte, l *ledger.Ledger, long bool, longLost int64) []byte {
	var epochs []clock.Epoch
	if long {
		epochs = l.History.Load().Epochs
	}
	data = appendNumbers(data, int64(rule.Bit(long)), longLost, int64(l.Boot), l.LostThrough, int64(len(epochs)))
	for _, e := range epochs {
		data = appendNumbers(data, e.From, e.To, e.MinWindow, e.Ended, int64(e.Boot))
	}
	return data
}

// absenceOf returns when l and its predecessors may have used the shares, and which of their counters l lacks.
func absenceOf(l *ledger.Ledger, waived *rule.Loss) (a clock.Absence) {
	if before := l.Absence.Load(); before != nil {
		a = *before
		for i, lost := range a.Lost {
			if waived.Waives(lost, 0) {
				a.Lost[i] = 0
			}
		}
	}
	for _, epoch := range l.History.Load().Epochs {
		a.To = max(a.To, epoch.To)
		a.Ended = max(a.Ended, epoch.Ended)
		if epoch.EarlierProcess && !a.Complete && !waived.Waives(epoch.To, 0) {
			a.Lost[0] = max(a.Lost[0], epoch.To) // windows under a minute are never recorded
			a.Lost[1] = max(a.Lost[1], unrecorded(l, &epoch))
		}
	}
	return a
}

func appendNumbers(b []byte, numbers ...int64) []byte {
	for _, n := range numbers {
		b = binary.AppendUvarint(b, uint64(n))
	}
	return b
}

func appendBucket(out []byte, l *ledger.Ledger, v *roster.View, b *table.Bucket, t rule.Instant) []byte {
	out = appendNumbers(append(out, b.ID[:]...), int64(b.Tenant), b.Span.Window(), int64(b.Alg))
	if b.Tokens != nil {
		s := l.Tokens.Stock(b, t)
		return appendNumbers(out, s.Limit, s.Burst, s.Highest, int64(s.Generation), s.Content, s.Lent)
	}
	out = appendNumbers(out, b.Limit, int64(len(b.Subwindows)))
	for i := range b.Subwindows {
		w := &b.Subwindows[i]
		lost := w.Lost && l.LostFor(v, b, w.N) > 0 // a restore may have waived the loss
		out = appendNumbers(out, w.N, w.Used, w.Given, w.Received, int64(rule.Bit(lost)), int64(len(w.Transfers)))
		for _, c := range w.Transfers {
			out = appendNumbers(out, int64(c.Peer), int64(c.Inc), c.Value, int64(rule.Bit(c.Out)), int64(c.Kind), int64(c.After))
		}
	}
	return out
}

// reader reads an export. It checks every value, because the bytes come from another node or from a disk.
type reader struct {
	wire.Reader
	strict  bool // true if the export has stamps
	standIn rule.StandIn
	names   []string
	seq     uint64
	absence clock.Absence
	holding tokenbucket.Holding

	epochs      []clock.Epoch
	boot        uint64
	lostThrough int64
}

// readHead reads an export up to its first bucket.
func readHead(data []byte) (*reader, error) {
	in := &reader{Reader: wire.Reader{B: data}}
	format := string(in.bytes(len(magic)))
	in.strict = format == strictMagic
	ok := in.strict || format == magic
	in.absence.Incarnation = in.Uvarint()
	in.seq = in.Uvarint()
	in.standIn.UntilMillis = in.amount()
	in.absence.To = in.amount()
	in.absence.Ended = in.amount()
	in.absence.Lost[0] = in.amount()
	in.absence.Lost[1] = in.amount()
	in.absence.TokensTo = in.amount()
	in.holding = tokenbucket.Holding{
		First:    in.Uvarint(),
		Last:     in.Uvarint(),
		Refilled: in.Bounded(rule.MaxRefill),
		Births:   in.amount(),
		Refill:   in.Uvarint(),
	}
	for range in.Bounded(roster.MaxPeers) {
		length := int(in.Bounded(math.MaxUint8))
		in.names = append(in.names, string(in.bytes(length)))
	}
	if in.strict {
		in.readHistory()
	}
	if !ok || in.Bad || len(in.names) == 0 || in.absence.Incarnation == 0 {
		return nil, ErrMalformed
	}
	in.standIn.Node, in.standIn.Incarnation = in.names[0], in.absence.Incarnation
	return in, nil
}

// readHistory reads the result of appendHistory.
func (in *reader) readHistory() {
	in.standIn.Long = in.Bounded(1) == 1
	in.absence.LongLost = in.amount()
	in.boot = in.Uvarint()
	in.lostThrough = in.amount()
	time := func() int64 { return min(max(int64(in.Uvarint()), clock.LongAgo), rule.MaxWireUnit) }
	for range in.Bounded(clock.MaxEpochs) {
		in.epochs = append(in.epochs, clock.Epoch{
			From: time(), To: time(), MinWindow: time(), Ended: time(), Boot: in.Uvarint(), EarlierProcess: true,
		})
	}
}

// amount reads milliunits, or a time in milliseconds.
func (in *reader) amount() int64 { return in.Bounded(rule.MaxWireUnit) }

// bytes reads n bytes. It returns zeros if fewer are left.
func (in *reader) bytes(n int) (b []byte) {
	if len(in.B) < n {
		in.Bad, in.B = true, nil
		return make([]byte, n)
	}
	b, in.B = in.B[:n], in.B[n:]
	return b
}

// fill puts the rest of the export into l.
func (in *reader) fill(l *ledger.Ledger, t rule.Instant) error {
	a := in.absence
	a.Complete = true
	a.Boot = l.Boot
	// Under other rosters, the tokens may exceed the share. The buckets then start empty, once all leases have ended.
	fits := l.Tokens.ReceiveHolding(in.holding, t)
	if !fits {
		a.TokensTo = max(a.TokensTo, t.Millis)
	}
	l.Absence.Store(&a)
	for len(in.B) > 0 {
		name := wire.BucketName{
			ID:     rule.BucketID(in.bytes(len(rule.BucketID{}))),
			Tenant: rule.Tenant(in.Bounded(math.MaxUint32)),
		}
		rl := rule.Rule{
			Window:    in.Bounded(math.MaxInt32),
			Algorithm: rule.Algorithm(in.Bounded(math.MaxUint8)),
			Limit:     in.Bounded(rule.MaxLimit),
		}
		var stock tokenbucket.Stock
		if rl.Algorithm == rule.TokenBucket {
			rl.Burst = in.Bounded(rule.MaxLimit)
			stock = tokenbucket.Stock{
				Limit: rl.Limit, Burst: rl.Burst, Highest: in.Bounded(2 * rule.MaxLimit), Generation: in.Uvarint(),
				Content: in.amount(), Lent: in.amount(),
			}
		}
		if in.Bad || !rule.ValidRule(&rl) || !in.standIn.Moves(rule.SpanOf(rl.Window), rl.Algorithm) {
			return ErrMalformed
		}
		if rl.Algorithm == rule.TokenBucket && !fits {
			continue
		}
		name.Rule = rl
		if err := in.fillBucket(l, &name, &stock, t); err != nil {
			return err
		}
	}
	if in.Bad {
		return ErrMalformed
	}
	return nil
}

// fillBucket sets one bucket of l. For a window, it reads the subwindows.
func (in *reader) fillBucket(l *ledger.Ledger, name *wire.BucketName, stock *tokenbucket.Stock, t rule.Instant) error {
	sh := &l.Shards[rule.ShardOf(&name.ID)]
	sh.Mu.Lock()
	defer sh.Mu.Unlock()
	defer l.Trim(sh, t.Mono)
	b := l.ObtainRemote(sh, name, name.Rule.Limit, t)
	if b == nil && !sh.Closed {
		existing := sh.Get(&name.ID)
		if existing == nil {
			// The exporting node had room for the bucket. A tenant that has filled its room must not cost the others their shares.
			b = sh.Add(&name.ID, rule.SpanOf(name.Rule.Window), name.Rule.Algorithm, name.Tenant)
		}
	}
	if b == nil {
		return ErrFull
	}
	if b.Alg == rule.TokenBucket {
		l.Tokens.SetStock(sh, b, stock, t)
		return nil
	}
	b.Limit = max(b.Limit, name.Rule.Limit)
	var released []table.Subwindow // the releases whose transfer counters l does not get
	for range in.Bounded(math.MaxUint16) {
		got := table.Subwindow{
			N:        in.Bounded(1 << 40),
			Used:     in.amount(),
			Given:    in.amount(),
			Received: in.amount(),
			Lost:     in.Bounded(1) == 1,
		}
		for range in.Bounded(math.MaxUint16) {
			c, holds, err := in.transfer(l, b)
			switch {
			case err != nil:
				return err
			case holds:
				got.Transfers = append(got.Transfers, c)
			case c.IsGivenRelease():
				released = append(released, table.Subwindow{N: got.N, Transfers: []wire.TransferCounter{c}})
			}
		}
		wholeUnits := got.Used%rule.Unit == 0 && got.Given%rule.Unit == 0 && got.Received%rule.Unit == 0
		if in.Bad || !wholeUnits {
			return ErrMalformed
		}
		if l.Gone(b, got.N) {
			continue
		}
		// A restarted node has counters from its records already. They only rise, so that a crash cannot leave them too low.
		w := b.Open(got.N)
		w.Used = max(w.Used, got.Used)
		w.Lost = w.Lost || got.Lost
		w.Inexact = true // the export does not say which counts were inexact
		w.Transfers = got.Transfers
		w.SetNet(got.Net())
		l.Persist(b, w)
		for i := range w.Transfers {
			l.PersistGrant(b, w, &w.Transfers[i])
		}
	}
	if in.strict {
		table.ReadStamps(&in.Reader, b)
	}
	for i := range released {
		l.UnstampReleases(b, &released[i])
	}
	sh.MarkDirtyNormal(b)
	return nil
}

// transfer reads a transfer counter of b, and reports whether it holds for l.
func (in *reader) transfer(l *ledger.Ledger, b *table.Bucket) (c wire.TransferCounter, holds bool, err error) {
	name := in.names[in.Bounded(int64(len(in.names)-1))]
	c = wire.TransferCounter{
		Inc: in.Uvarint(), Value: in.amount(), Out: in.Bounded(1) == 1,
		Kind: wire.TransferKind(in.Bounded(int64(wire.TransferRelease))), After: uint8(in.Bounded(math.MaxUint8)),
	}
	var known bool
	c.Peer, known = l.Peers.Add(name)
	if !known || in.Bad || c.Value%rule.Unit != 0 {
		return c, false, ErrMalformed
	}
	// The total of a transfer belongs to one incarnation. A stand-in continues that incarnation, but the restarted node does not. If
	// it sent an old total again, the peer would credit it again. Only a received or recorded grant stays valid.
	lasting := c.Kind == wire.TransferGrant && (!c.Out || b.RecordsGrants())
	// A stand-in needs all totals. Without them, it would credit a repeated packet a second time.
	continues := l.Inc == in.absence.Incarnation && l.Disabled.Keeps(rule.MoveTransfers)
	return c, lasting || continues, nil
}
