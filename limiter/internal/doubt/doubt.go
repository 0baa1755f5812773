// Package doubt lets the reachable nodes spend the shares of a rate that are lost or unreachable. Start at [Spender.Take].
//
// It counts outside the ledger, and only for requests that the ledger could not admit. The ledger reports how many units a bucket
// is missing. The nodes that reach each other divide those units into equal parts, and each node counts its part in a mapped file
// ([Counts]). If a node's part is used up, it asks the others to pay from theirs. No units move, so there is nothing to reconcile.
//
// The guarantees:
//   - In any window, the nodes on one side of a partition together admit at most the shares that this side is missing.
//   - A count ends only with its window. So neither a peer that comes and goes, nor a restart, renews a part.
//   - A request is charged to all its buckets or to none. If a call to a peer fails, its units may stay spent.
package doubt

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"

	"sluice/limiter/internal/ledger"
	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
)

const (
	// recheckMillis is the longest time for which a node relies on what its peers have said about a bucket. So a flood of refused
	// requests costs one round of calls a second.
	recheckMillis = 1000
	// quietMillis is the time without an admission after which the node no longer counts as serving in doubt.
	quietMillis = 60_000
)

// Spender decides the requests that the ledger has found doubtful. All methods are safe for concurrent use.
type Spender struct {
	Ledger *ledger.Ledger
	Counts Counts
	// Now reads the clocks.
	Now func() rule.Instant
	// TakeRest takes charges from the ledger alone. If mayWait is false, it only reports whether it would wait.
	TakeRest func(charges []rule.Charge, verdicts []rule.Verdict, mayWait bool) (outcome rule.Outcome, wouldWait bool)
	// Call has a peer apply a debit to its Counts, at most once. It is nil if there are no peers.
	Call func(node string, d Debit) (Receipt, error)

	units         atomic.Uint64
	since, latest atomic.Int64 // the first and the last admission of the present stretch, in Unix milliseconds
}

// scratch is the memory for one request. It is reused, so a request that this node pays allocates nothing.
type scratch struct {
	rest     []rule.Charge // what the ledger must still pay
	verdicts []rule.Verdict
	nodes    []member
}

var scratches = sync.Pool{New: func() any { return new(scratch) }}

// member is a node that answers.
type member struct {
	id   string
	rank uint64 // the nodes with the lowest ranks get the remainder of a division
}

// division is how the nodes that answer divide what one bucket lacks.
type division struct {
	ledger.Missing
	base  Debit // without a part and without units
	nodes []member
	self  int // this node's index in nodes
}

// divide returns the division for c's bucket. Its Units are 0 if nothing is missing. It is valid until sc is used again.
func (s *Spender) divide(t rule.Instant, c *rule.Charge, sc *scratch) division {
	d := division{Missing: s.Ledger.Missing(t, c)}
	if d.Units == 0 {
		return d
	}
	v, low := s.Ledger.View.Load(), rule.LowHash(&c.Bucket)
	self := member{s.Ledger.Self, rule.Mix64(low ^ s.Ledger.SelfHash)}
	sc.nodes = append(sc.nodes[:0], self)
	newest := &v.Rosters[len(v.Rosters)-1]
	for pos, peer := range newest.Peers {
		if pos == newest.Self || newest.Left(pos) {
			continue
		}
		// A stand-in sends packets in a stopped node's name, so that node is not silent. But it cannot answer a call.
		if p := s.Ledger.Peers.At(peer); !p.Silent(t.Mono) && !p.Replaced() {
			sc.nodes = append(sc.nodes, member{p.ID, rule.Mix64(low ^ p.Hash)})
		}
	}
	slices.SortFunc(sc.nodes, func(a, b member) int { return cmp.Compare(a.rank, b.rank) })
	d.nodes = sc.nodes
	d.self = slices.Index(sc.nodes, self)
	d.base = debitOf(c, t.Millis, 0)
	return d
}

func debitOf(c *rule.Charge, ms, units int64) Debit {
	return Debit{Bucket: rule.TicketOf(c).ID, Rule: c.Rule, Tenant: c.Tenant, Millis: ms, Units: units}
}

// part returns the units of nodes[i].
func (d *division) part(i int) int64 {
	n := int64(len(d.nodes))
	return d.Units/n + int64(rule.Bit(int64(i) < d.Units%n))
}

// debit returns a debit of up to the given units for nodes[i].
func (d *division) debit(i int, units int64) Debit {
	debit := d.base
	debit.Units = units
	debit.Part = d.part(i)
	debit.LastsMillis = d.LastsMillis
	debit.RefillNanos = rule.CeilDiv(d.FillNanos, max(debit.Part, 1))
	return debit
}

// free returns what is left of this node's part, and an estimate of the peers' parts. Without a recent answer, those count
// as unspent.
func (s *Spender) free(d *division) (own int64, estimate peerEstimate) {
	own, estimate = s.Counts.look(d.debit(d.self, 0))
	ms := d.base.Millis
	otherDivision := estimate.missing != d.Units || estimate.nodes != len(d.nodes)
	clockSteppedBack := ms < estimate.until-2*recheckMillis
	if otherDivision || ms >= estimate.until || clockSteppedBack {
		estimate = peerEstimate{missing: d.Units, nodes: len(d.nodes), free: d.Units - d.part(d.self), until: ms + recheckMillis}
		if g := rule.GridOf(&d.base.Rule); d.base.Rule.Algorithm != rule.TokenBucket {
			estimate.until = min(estimate.until, g.End(g.At(ms)))
		} else if d.FillNanos > 0 {
			estimate.until = min(estimate.until, ms+1+d.FillNanos/d.Units/2e6) // half the time of one token, in milliseconds
		}
	}
	return own, estimate
}

// Peek is like the ledger's Peek, but counts the missing shares as unspent if the charge may use them.
func (s *Spender) Peek(t rule.Instant, c rule.Charge) rule.Verdict {
	v := s.Ledger.Peek(t, c)
	if v.Outcome != rule.Admitted && s.Ledger.Doubtful([]rule.Charge{c}, []rule.Verdict{v}) {
		sc := scratches.Get().(*scratch)
		defer scratches.Put(sc)
		rule.TicketOf(&c).ID = s.Ledger.View.Load().Name(c.Bucket, c.Rule.Window, t.Millis)
		free, fits := s.fits(t, &c, &v, sc)
		if fits {
			s.admit(&v, &c, t, max(free, c.Cost))
		}
	}
	return v
}

// fits reports whether c seems to fit into the missing shares and the ledger together. It also returns what is free of the
// missing shares. If c does not fit, fits corrects the ledger's verdict v.
func (s *Spender) fits(t rule.Instant, c *rule.Charge, v *rule.Verdict, sc *scratch) (free int64, ok bool) {
	d := s.divide(t, c, sc)
	if d.Units == 0 {
		return 0, false
	}
	own, estimate := s.free(&d)
	free = own + estimate.free
	rest := *c
	rest.Cost -= free
	if rest.Cost <= 0 {
		return free, true
	}
	if free > 0 { // otherwise the rest is the whole charge, which the ledger has not admitted
		ofRest := s.Ledger.Peek(t, rest)
		if ofRest.Outcome == rule.Admitted {
			return free, true
		}
	}
	refuse(v, t, estimate.failed)
	v.Remaining = min(v.Remaining+free, c.Cost-1)
	return free, false
}

// admit overwrites the ledger's verdict for a charge that the missing shares can pay.
func (s *Spender) admit(v *rule.Verdict, c *rule.Charge, t rule.Instant, remaining int64) {
	*v = rule.Verdict{Outcome: rule.Admitted, Limit: c.Rule.Limit, Remaining: remaining, Waited: v.Waited}
	if g := s.Counts.grid(&c.Rule); c.Rule.Algorithm == rule.TokenBucket {
		lacking := max(c.Rule.Burst-remaining, 0)
		rule.SetReset(v, t.Millis+rule.MulFloor(rule.FillMillis(&c.Rule), lacking, c.Rule.Burst))
	} else {
		rule.SetReset(v, g.FreeAt(t.Millis, g.At(t.Millis)))
	}
}

// refuse corrects the ledger's verdict for a client that has spent the missing shares too. The parameter failed is true if a peer
// did not answer, so that its part may be left.
func refuse(v *rule.Verdict, t rule.Instant, failed bool) {
	v.Outcome = rule.Refused
	if failed || v.Reason == rule.ReasonUnreachable {
		v.Reason = rule.ReasonSilent
		v.RetryAfter = 1
		rule.SetReset(v, t.Millis+1)
	} else if v.Reason == rule.ReasonLost {
		v.Reason = rule.ReasonUsedUp
	}
}

// Take decides a request for which the ledger's Doubtful is true, and corrects its verdicts. If mayWait is false and the decision
// needs a peer, Take charges nothing and returns wouldWait = true.
func (s *Spender) Take(
	charges []rule.Charge, verdicts []rule.Verdict, mayWait bool,
) (outcome rule.Outcome, wouldWait bool) {
	sc := scratches.Get().(*scratch)
	defer scratches.Put(sc)
	t, final := s.Now(), false
	// The ledger may lack units for a further charge when it is asked for the rest. Each round pays at least one more charge.
	for !final && !wouldWait {
		var paid bool
		paid, wouldWait = s.payAll(t, charges, verdicts, sc, mayWait)
		if !paid {
			break
		}
		final, wouldWait = s.takeRest(charges, verdicts, sc, mayWait)
	}
	for i := range charges {
		outcome = max(outcome, verdicts[i].Outcome)
	}
	units := int64(0)
	for i := range charges {
		c := &charges[i]
		inDoubt := rule.TicketOf(c).InDoubt.Units
		units = max(units, inDoubt)
		countedByLedger := final && inDoubt != c.Cost // when it decided the rest of the charge
		if !wouldWait && !countedByLedger {
			s.Ledger.Count(t, c, outcome, verdicts[i].Reason)
		}
		if outcome != rule.Admitted || wouldWait {
			s.giveBack(c) // a request that has not passed must not use up any part
		}
	}
	if outcome == rule.Admitted && !wouldWait && s.Ledger.ServeInDoubt {
		s.note(t, units)
	}
	return outcome, wouldWait
}

// payAll pays as much as it can of each charge that the ledger has not admitted. It pays nothing if one of them is known not to fit.
func (s *Spender) payAll(
	t rule.Instant, charges []rule.Charge, verdicts []rule.Verdict, sc *scratch, mayWait bool,
) (paid, wouldWait bool) {
	paid = true
	// The first loop only checks, but overwrites the ledger's verdicts. The second loop pays, and needs them again.
	sc.verdicts = append(sc.verdicts[:0], verdicts[:len(charges)]...)
	for i := range charges {
		c, v := &charges[i], &verdicts[i]
		if v.Outcome == rule.Admitted {
			continue
		}
		if rule.TicketOf(c).InDoubt.Units > 0 { // the ledger has refused the rest of it
			refuse(v, t, false)
			paid = false
			continue
		}
		free, fits := s.fits(t, c, v, sc)
		if fits {
			s.admit(v, c, t, free) // so that a refusal names only the exhausted limits
		} else {
			paid = false
		}
	}
	for i := 0; i < len(charges) && paid; i++ {
		if sc.verdicts[i].Outcome != rule.Admitted {
			verdicts[i] = sc.verdicts[i]
			wouldWait = s.pay(t, &charges[i], &verdicts[i], sc, mayWait)
			paid = verdicts[i].Outcome == rule.Admitted
		}
	}
	return paid, wouldWait
}

// pay takes up to c's cost from this node's part, and then from the peers' parts. It notes the payments in c's ticket. If it has
// paid anything, the verdict becomes Admitted.
func (s *Spender) pay(t rule.Instant, c *rule.Charge, v *rule.Verdict, sc *scratch, mayWait bool) (wouldWait bool) {
	d := s.divide(t, c, sc)
	if d.Units == 0 {
		return false
	}
	_, estimate := s.free(&d)
	own := s.Counts.Apply(d.debit(d.self, c.Cost))
	paid := &rule.TicketOf(c).InDoubt
	*paid = rule.PaidInDoubt{Units: own.Paid, Millis: t.Millis}
	if paid.Units < c.Cost && estimate.free > 0 && s.Call != nil {
		if !mayWait {
			return true
		}
		v.Waited = true
		s.payElsewhere(t, &d, &estimate, paid, c.Cost)
		s.Counts.remember(d.base, estimate)
	}
	if paid.Units == 0 {
		refuse(v, t, estimate.failed || own.Free > 0)
	} else {
		s.admit(v, c, t, own.Free+estimate.free)
	}
	return false
}

// payElsewhere asks the peers in turn for the unpaid rest of cost, and adds their payments to paid. Some or all of that rest may
// stay unpaid. The loop goes on after the last call, to compute estimate.free. s.Call must not be nil.
func (s *Spender) payElsewhere(t rule.Instant, d *division, estimate *peerEstimate, paid *rule.PaidInDoubt, cost int64) {
	estimate.free = 0
	for i := estimate.next; i < len(d.nodes); i++ {
		switch {
		case i == d.self || d.part(i) == 0:
		case paid.Units == cost:
			estimate.free += d.part(i) // a peer that is not asked counts as unspent
		case s.Now().Mono-t.Mono > roster.LongWait && estimate.failed:
			// Further calls may time out too. This is not a deadline: while no call has failed, all peers may be asked.
		default:
			r, err := s.Call(d.nodes[i].id, d.debit(i, cost-paid.Units))
			if err != nil || r.Paid < 0 || r.Paid > cost-paid.Units {
				estimate.failed = true
				continue
			}
			// The earlier peers could not pay the rest, so they count as having nothing until the estimate expires.
			estimate.next = i
			estimate.free = min(max(r.Free, 0), d.part(i)) // the number comes from the network, so keep it in range
			if r.Paid > 0 {
				paid.Units += r.Paid
				paid.Peers = &rule.PaidByPeer{Node: d.nodes[i].id, Units: r.Paid, Next: paid.Peers}
			}
		}
	}
}

// takeRest takes from the ledger what is not paid yet. The result final is false if the ledger finds the rest doubtful too.
func (s *Spender) takeRest(
	charges []rule.Charge, verdicts []rule.Verdict, sc *scratch, mayWait bool,
) (final, wouldWait bool) {
	sc.rest = sc.rest[:0]
	for _, c := range charges {
		c.Cost -= rule.TicketOf(&c).InDoubt.Units
		if c.Cost > 0 {
			sc.rest = append(sc.rest, c)
		}
	}
	if len(sc.rest) == 0 {
		return true, false
	}
	sc.verdicts = sc.verdicts[:len(sc.rest)]
	outcome, wouldWait := s.TakeRest(sc.rest, sc.verdicts, mayWait)
	next := 0
	for i := range charges {
		ticket := rule.TicketOf(&charges[i])
		if paid := ticket.InDoubt; paid.Units < charges[i].Cost {
			verdicts[i] = sc.verdicts[next]
			*ticket = *rule.TicketOf(&sc.rest[next])
			ticket.InDoubt = paid // the ledger clears it, but a refund needs it
			next++
		}
	}
	return outcome == rule.Admitted || !s.Ledger.Doubtful(sc.rest, sc.verdicts), wouldWait
}

// Refund gives back the whole of c if any of it was paid in doubt. It waits for the peers that have paid.
func (s *Spender) Refund(c *rule.Charge) {
	if ticket := rule.TicketOf(c); ticket.InDoubt.Units > 0 {
		rest := [1]rule.Charge{*c}
		rest[0].Cost -= ticket.InDoubt.Units
		s.Ledger.Refund(rest[:])
		ticket.Charged = 0
		s.giveBack(c)
	}
}

// giveBack returns what c has paid in doubt to the nodes that paid it.
func (s *Spender) giveBack(c *rule.Charge) {
	paid := rule.TicketOf(c).InDoubt
	rule.TicketOf(c).InDoubt = rule.PaidInDoubt{}
	for p := paid.Peers; p != nil; p = p.Next {
		paid.Units -= p.Units
		_, err := s.Call(p.Node, debitOf(c, paid.Millis, -p.Units))
		if err == nil { // otherwise the units may stay spent, because a retry could refund them twice
			s.Counts.refundedElsewhere(rule.TicketOf(c).ID, p.Units)
		}
	}
	if paid.Units > 0 {
		s.Counts.Apply(debitOf(c, paid.Millis, -paid.Units))
	}
}

// Explain adds to e what is left of this node's part.
func (s *Spender) Explain(t rule.Instant, e *rule.Explanation) {
	c := rule.Charge{Bucket: e.Bucket, Rule: e.Rule}
	rule.TicketOf(&c).ID = s.Ledger.View.Load().Name(c.Bucket, c.Rule.Window, t.Millis)
	d := s.divide(t, &c, new(scratch))
	if d.Units > 0 {
		e.PartInDoubt = d.part(d.self)
		e.FreeInDoubt, _ = s.free(&d)
	}
}

// note records an admission.
func (s *Spender) note(t rule.Instant, units int64) {
	s.units.Add(uint64(units))
	previous := s.latest.Swap(t.Millis)
	if t.Millis-previous > quietMillis {
		s.since.Store(t.Millis)
	}
}

// Admitted returns the units that this process has admitted in doubt. If it has admitted any in the last minute, sinceMillis is
// when it began to, and otherwise 0.
func (s *Spender) Admitted() (units uint64, sinceMillis int64) {
	if s.Now().Millis-s.latest.Load() > quietMillis {
		return s.units.Load(), 0
	}
	return s.units.Load(), s.since.Load()
}
