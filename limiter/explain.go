package limiter

// Reason is why a request was not admitted. The numbers cross the wire between nodes: never change or reuse one.
type Reason uint8

// The reasons before ReasonMark come with Refused, the others with Undecided.
const (
	// ReasonUsedUp means that this node's share is used up, and other nodes are believed to have nothing to spare.
	ReasonUsedUp Reason = 1
	// ReasonWait means that other nodes are believed to have shares, but no share arrived in time.
	ReasonWait Reason = 2
	// ReasonCost means that the request costs more than the limit.
	ReasonCost Reason = 3
	// ReasonLost means that this node has no base share in the window, because it does not know what it spent there before its
	// last start.
	ReasonLost Reason = 4
	// ReasonOverflow means that the memory for counters is full. The bucket shares a counter with others, and that counter is
	// exhausted.
	ReasonOverflow Reason = 5
	// ReasonQueue means that too many requests wait for shares of this bucket already.
	ReasonQueue Reason = 6
	// ReasonSilent means that this node's share is used up, and some nodes that may have shares to spare do not answer.
	ReasonSilent Reason = 7
	// ReasonDebt means that charges after the answer have to be worked off first.
	ReasonDebt Reason = 12

	// ReasonMark means that the clock is beyond the time mark that is safely on disk.
	ReasonMark Reason = 16
	// ReasonRoster means that this node knows no list of the nodes that hold shares in the window.
	ReasonRoster Reason = 17
	// ReasonHorizon means that the window begins beyond the horizon, because the node does not receive the cluster's log.
	ReasonHorizon Reason = 18
	// ReasonGone means that the clock stepped back into a window whose counters may have been dropped.
	ReasonGone Reason = 19
	// ReasonRoom means that the memory for counters is full, overflow cells included.
	ReasonRoom Reason = 20
	// ReasonOpenNext comes only from nodes of earlier versions: the next window begins beyond the horizon.
	ReasonOpenNext Reason = 21
	// ReasonClosed means that the limiter is closed.
	ReasonClosed Reason = 22
	// ReasonLeft means that the node is leaving the cluster permanently.
	ReasonLeft Reason = 23
	// ReasonPledge means that the node has used what it pledged, and the log has not taken a higher pledge.
	ReasonPledge Reason = 24
)

// Milli is a number of units in thousandths: token buckets gain parts of units.
type Milli int64

// Explanation is what one node holds and believes of a bucket at one instant. All times are Unix milliseconds by the
// node's clock. The names of its fields, and of those of its parts, are on the wire between nodes: never change one.
type Explanation struct {
	Bucket     BucketID // the bucket's name before any reset
	Generation uint64   // of the last reset, 0 for none
	Rule       Rule
	AtMillis   int64
	// Known is true if the node has counters for the bucket. Otherwise it has spent, given and received nothing.
	Known bool
	// Shared is true if the counters belong to an overflow cell, which stands for many buckets.
	Shared bool
	// Idle is true if nodes that are gone hold a part of the limit.
	Idle bool

	Window                 int64 // its number: Unix time div length
	BeginMillis, EndMillis int64
	RosterIndex            uint64 // of the roster that governs the window
	HorizonMillis          int64

	// Base, Used, Given, Received, Charge and Room are the terms of the rule: Used + Given − Received + Charge may reach Base.
	// Charge is what is left of the loans of past parts. Room is what is left. All of them include what this node has inherited; Cells
	// does not.
	Base, Used, Given, Received, Charge, Room Milli
	UsedBefore                                Milli // in the fixed window before
	// Free is what this node's share leaves in the present part of the window and in the following ones, if nothing more is spent.
	Free []Milli
	// Lost is true if Base is 0 because the node cannot prove what it did in the window.
	Lost bool
	// Undecided is why the node can decide nothing now, 0 if it can.
	Undecided Reason

	// Debt is the units that all nodes have yet to take for charges after the answer, as far as this node knows.
	Debt int64

	Cells []CellView
	Ask   *AskView // under way
	Peers []PeerView
	// Refusal is this node's last refusal for the bucket, or nil. Few refusals are remembered, so another bucket's may have
	// replaced it.
	Refusal *Refusal
	// NextMillis is when a request of one unit would pass here as far as this node knows, if nothing else is spent.
	NextMillis int64
}

// CellView is what was handed from one node to another in the window.
type CellView struct {
	Peer        string
	Incarnation uint64 // the peer's; what was given to an earlier one is lost with it
	Given       bool   // true: to the peer; false: by the peer
	Units       Milli
}

// AskView is a request for shares on its way.
type AskView struct {
	Peer      string
	AgeMillis int64
	Waiting   int   // requests that wait for its answer
	Units     Milli // what those requests need
}

// PeerView is what a node last said of itself: knowledge, not a right.
type PeerView struct {
	Peer            string
	Window          int64 // negative if it has said nothing of the bucket
	Base, Used, Net Milli
	Owing           bool // an ask went unanswered: the peer may have debited units that never arrived
	Silent          bool // it leaves asks unanswered and is not asked for now
	QuietMillis     int64
}

// Refusal is a decision not to admit.
type Refusal struct {
	AtMillis int64
	Cost     int64
	Reason   Reason
}

// refusalSlots is how many buckets' last refusals a shard remembers.
const refusalSlots = 32

// refusalNote is the last refusal of the bucket with the first name id. A bucket under attack keeps to its one slot.
type refusalNote struct {
	id   BucketID
	ms   int64
	cost int64
	why  Reason
}

func (sh *shard) refusalSlot(id *BucketID) *refusalNote { return &sh.refusals[id[9]%refusalSlots] }

// note remembers a refusal.
func (sh *shard) note(c *Charge, ms int64, why Reason) {
	*sh.refusalSlot(&c.Bucket) = refusalNote{c.Bucket, ms, c.Cost, why}
}

// whyRefused returns the reason for a refusal. lost is true if this node has lost its share. last is true if the request has waited without
// success.
func (l *bucketTable) whyRefused(v *view, b *bucket, c *Charge, lost bool, t instant, last bool) Reason {
	switch {
	case c.Cost > c.Rule.most():
		return ReasonCost
	case b.cell:
		return ReasonOverflow
	case last:
		return ReasonWait
	case lost:
		return ReasonLost
	case b.ask.queued >= maxWaiters:
		return ReasonQueue
	}
	if r := v.governing(b.grid().begin(b.grid().at(t.ms))); r != nil {
		for pos, p := range r.peers {
			if pos != r.self && l.peers.at(p).suspect(t.mono) {
				return ReasonSilent
			}
		}
	}
	return ReasonUsedUp
}

// whyUndecided returns why try could not decide. It repeats try's work: a node in that state has the time.
func (l *windows) whyUndecided(v *view, c *Charge, t instant) Reason {
	if sh, b := l.at(c); b != nil {
		if st := l.stand(sh, v, b, b.grid().at(t.ms), c.Rule.Limit, t); st.undecided {
			return st.undecidedBy
		}
		if l.pledges(b) {
			return ReasonPledge
		}
	}
	return ReasonRoom
}

// newBucket returns a scratch bucket that belongs to no shard.
func newBucket(id BucketID, rule Rule) *bucket {
	b := &bucket{id: id, span: spanOf(rule.Window), alg: rule.Algorithm, limit: rule.Limit}
	b.wins = b.first[:0]
	return b
}

// explain implements Limiter.Explain for the bucket with the first name id.
func (l *ledger) explain(t instant, id BucketID, rule Rule) (e Explanation, ok bool) {
	v := l.view.Load()
	sh := &l.shards[shardOf(&id)]
	sh.mu.Lock()
	defer sh.mu.Unlock()
	defer l.trim(sh, t.mono)
	if rule.Window == 0 {
		if rule, ok = sh.ruleInMemory(v, &id); !ok {
			return e, false
		}
	}
	if !validRule(&rule) {
		return e, false
	}
	c := Charge{Bucket: id, Rule: rule, Cost: 1}
	ticketOf(&c).id = v.name(id, rule.Window, t.ms)
	e = Explanation{Bucket: id, Rule: rule, AtMillis: t.ms, HorizonMillis: v.horizon}
	if ticketOf(&c).id != id {
		e.Generation = v.gens.names[id].number
	}
	if n := sh.refusalSlot(&id); n.id == id && n.ms != 0 {
		e.Refusal = &Refusal{AtMillis: n.ms, Cost: n.cost, Reason: n.why}
	}
	b := sh.get(&ticketOf(&c).id)
	if b == nil {
		b = sh.cells[overflowID(&ticketOf(&c).id, spanOf(rule.Window), rule.Algorithm)]
	}
	e.Known, e.Shared = b != nil, b != nil && b.cell
	if b == nil {
		b = newBucket(ticketOf(&c).id, rule)
	}
	l.explainBucket(sh, v, b, t, &e)
	return e, true
}

// ruleInMemory is the rule by which the bucket counts here, in its present generation or the first.
func (sh *shard) ruleInMemory(v *view, id *BucketID) (Rule, bool) {
	names := []BucketID{*id}
	if v.gens != nil {
		if g, ok := v.gens.names[*id]; ok {
			names = []BucketID{g.id, *id}
		}
	}
	for i := range names {
		if b := sh.get(&names[i]); b != nil {
			rule := Rule{Limit: b.limit, Window: b.span.window(), Algorithm: b.alg}
			if b.tok != nil {
				rule.Limit, rule.Burst = b.tok.limit, b.tok.burst
			}
			return rule, true
		}
	}
	return Rule{}, false
}

func (l *windows) explainWindow(sh *shard, v *view, b *bucket, t instant, e *Explanation) {
	l.explainPeers(b, t, e)
	g, limit := b.grid(), e.Rule.Limit
	n := g.at(t.ms)
	e.Window, e.BeginMillis, e.EndMillis = b.span.at(t.ms), g.end(n-g.parts), g.end(n)
	if r := v.governing(g.begin(n)); r != nil {
		e.RosterIndex = r.index
	}
	v.holders(g, n, func(r *rosterView, pos int) { e.Idle = e.Idle || l.absent(v, r.peers[pos], t) })
	var sum window
	for i := range b.wins {
		if w := &b.wins[i]; w.n >= g.first(n) && w.n <= n {
			sum.given, sum.received = sum.given+w.given, sum.received+w.received
			for _, c := range w.cells {
				sum.raise(c, c.value)
			}
		}
	}
	for _, c := range sum.cells {
		e.Cells = append(e.Cells, CellView{l.peers.at(c.peer).id, c.inc, c.out, Milli(c.value)})
	}
	var c counters
	l.ownCounts(&c, sh, v, b, n)
	used, load, net := c.run(g, n)
	for _, p := range c.parts[1:g.parts] {
		e.Charge -= Milli(min(p.net, 0))
	}
	inherited := load + net - int64(e.Charge) - used - sum.net()
	e.Used, e.Given, e.Received = Milli(used), Milli(sum.given+max(inherited, 0)), Milli(sum.received-min(inherited, 0))
	if g.parts == 1 {
		e.UsedBefore = Milli(c.parts[1].used)
	}
	st := l.stand(sh, v, b, n, limit, t)
	e.Base, e.Room, e.Lost = Milli(st.base), Milli(st.room), st.lost
	if sh.closed {
		st = undecided(ReasonClosed)
	}
	if st.undecided {
		e.Undecided = st.undecidedBy
		return
	}
	f := l.ownForecast(sh, v, b, &st, n, limit)
	for _, free := range f[:g.parts] {
		e.Free = append(e.Free, Milli(free))
	}
	e.NextMillis = l.retryMillis(sh, v, b, &st, limit, grains, t)
}

func (l *windows) explainPeers(b *bucket, t instant, e *Explanation) {
	g := b.grid()
	for i := range b.know {
		k := &b.know[i]
		p := l.peers.at(k.peer)
		if k.askSeq != 0 {
			// It may have been sent while this call waited for the lock.
			e.Ask = &AskView{Peer: p.id, AgeMillis: max(t.mono-k.askSent, 0) / 1e6, Waiting: b.ask.queued, Units: Milli(b.ask.waiting)}
		}
		used, load, net := k.run(g, k.n)
		e.Peers = append(e.Peers, PeerView{
			Peer: p.id, Window: k.n / g.parts, Base: Milli(k.base), Used: Milli(used), Net: Milli(load + net),
			Owing: k.owing, Silent: p.suspect(t.mono), QuietMillis: max(k.quietTo-t.mono, 0) / 1e6,
		})
	}
}

// Explain returns the state of a bucket on this node. It changes nothing. If the rule has no window, Explain takes the rule
// that this node last used for the bucket. ok is false if that rule is unknown, or if the rule is invalid.
func (l *Limiter) Explain(bucket BucketID, rule Rule) (e Explanation, ok bool) {
	if rule.Window == 0 {
		rule = l.debts.rule(bucket)
	}
	t := l.instant()
	if e, ok = l.ledger.explain(t, bucket, rule); ok {
		l.explainDebt(t, &e)
	}
	return e, ok
}

// Total is the state of a bucket in the whole cluster.
type Total struct {
	Used, UsedBefore Milli // in the window, and in the one before
	Remaining        int64 // whole units
	Debt             int64 // whole units by which the bucket is below zero
	// NextMillis is when a request would pass at the earliest, in Unix milliseconds, if nothing else is spent. It is 0 if no
	// request can ever pass, or if no node can decide.
	NextMillis int64
}

// Sum combines explanations that the nodes gave at about the same time. The result is exact if every node gave one. Fixed
// windows other than that of the first part are left out. cost is the cost of the next request.
func Sum(parts []Explanation, cost int64) (total Total) {
	defer total.deduct(parts)
	if len(parts) == 0 || !validRule(&parts[0].Rule) {
		return total
	}
	first := &parts[0]
	g, now := first.Rule.grid(), first.AtMillis
	var f forecast
	var room int64
	decided, idle := false, false
	for i := range parts {
		e := &parts[i]
		if e.Window != first.Window && g.parts == 1 {
			continue
		}
		total.Used, total.UsedBefore = total.Used+e.Used, total.UsedBefore+e.UsedBefore
		if e.Undecided != 0 {
			continue
		}
		decided, idle = true, idle || e.Idle || e.Lost
		room += max(int64(e.Room), 0)
		for k := range f {
			if k < len(e.Free) {
				f[k] += int64(e.Free[k])
			} else {
				f[k] += max(int64(e.Room), 0)
			}
		}
	}
	windows := first.Rule.Algorithm != TokenBucket
	if total.Remaining = room / grains; windows {
		total.Remaining = max(first.Rule.Limit*grains-int64(total.Used), 0) / grains
		if idle {
			total.Remaining = min(total.Remaining, f[0]/grains)
		}
	}
	switch {
	case !decided || cost > first.Rule.most():
	case windows:
		total.NextMillis = f.when(g, g.at(now), cost*grains, now)
	case room >= cost*grains:
		total.NextMillis = now
	default:
		for i := range parts {
			if at := parts[i].NextMillis; at != 0 && (total.NextMillis == 0 || at < total.NextMillis) {
				total.NextMillis = at
			}
		}
	}
	return total
}

var reasonTexts = map[Reason]string{
	ReasonUsedUp:   "used_up",
	ReasonWait:     "waited_in_vain",
	ReasonCost:     "cost_above_limit",
	ReasonLost:     "window_lost",
	ReasonOverflow: "overflow_cell",
	ReasonQueue:    "too_many_waiting",
	ReasonSilent:   "nodes_silent",
	ReasonDebt:     "in_debt",
	ReasonMark:     "clock_beyond_mark",
	ReasonRoster:   "no_roster",
	ReasonHorizon:  "beyond_horizon",
	ReasonGone:     "window_gone",
	ReasonPledge:   "pledge_pending",
	ReasonRoom:     "no_room",
	ReasonOpenNext: "next_window_open",
	ReasonClosed:   "closed",
}

// String returns the reason in snake case, or "unknown" for a reason of a later version.
func (r Reason) String() string {
	if text, ok := reasonTexts[r]; ok {
		return text
	}
	return "unknown"
}
