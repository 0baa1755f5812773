package quota_test

import (
	"fmt"
	"slices"
	"time"

	"sluice/limiter/allowance"
	"sluice/limiter/internal/rule"
	"sluice/limiter/quota"
)

// node is a simulated machine. It knows only its own part of the log, its clock and its file.
type node struct {
	name        string
	incarnation uint64
	file        *file
	journal     journal
	skew        int64 // of its clock, in milliseconds
	cut         bool
	lagsUntil   int
	// Config.Read sees the entries up to visible, and the process has been told of those up to applied.
	visible, applied int
	*process         // nil while the node is down
}

// file is the memory in which a node counts.
type file struct {
	allowance.File
	lost bool // its counts will never be reported
}

type process struct {
	*allowance.Node
	requests []*request
	limits   map[*subject]int64 // those that differ from the true limit, because a change has not reached the process
	heardAt  map[quota.ID]int   // the tick at which its last item for a quota was applied

	woken    bool
	nextAt   int64 // when Next is due without a call of Wake
	pending  *quota.Sync
	apply    func(*quota.Rules) // the command with pending
	leaving  bool
	draining bool
	killed   bool
}

func (w *world) newFile() *file {
	w.files++
	f := &file{File: allowance.File{ID: w.files}}
	f.Grow = func() (allowance.Page, error) {
		f.Pages = append(f.Pages, allowance.NewPage(2))
		return f.Pages[len(f.Pages)-1], nil
	}
	return f
}

func (w *world) clock(n *node) rule.Instant {
	return rule.Instant{Millis: w.now + n.skew, Mono: w.mono}
}

// start begins a process. It replays the log from some snapshot.
func (w *world) start(n *node) {
	n.incarnation++
	n.applied = max(n.applied-w.IntN(2)*w.IntN(20), 0)
	n.visible = n.applied
	w.trace("%s starts at entry %d with file %d", n.name, n.applied, n.file.ID)
	p := &process{limits: map[*subject]int64{}, heardAt: map[quota.ID]int{}, woken: true}
	c := w.config
	c.Node, c.Incarnation, c.File, c.Wake = n.name, n.incarnation, n.file.File, func() { p.woken = true }
	c.Read = func(key []byte) ([]byte, error) { return w.log.at(n.visible, key).value, nil }
	w.connectJournal(n, &c)
	for _, page := range c.File.Pages {
		w.check(page.Intact(), "false alarm: the file of %s does not match its checksums", n.name)
	}
	p.Node, n.process = allowance.NewNode(w.clock(n), c), p
	for _, f := range w.onStart {
		f(n)
	}
	succeed(n.Reload(w.clock(n)))
}

// kill ends a process at once. Its file stays as it is, and its last Sync may still arrive.
func (w *world) kill(n *node) {
	w.trace("%s is killed", n.name)
	for _, r := range n.requests {
		r.forgetHolds()
	}
	n.killed, n.process = true, nil
}

// learn lets a node apply the log up to an entry, as one batch or as a snapshot.
func (w *world) learn(n *node, upTo int) {
	if upTo == n.applied {
		return
	}
	// Other goroutines run between the commit of a batch and the call of Applied.
	if n.visible = upTo; !w.calm && w.one(8) && !n.leaving && !w.isShop {
		w.randomRequest(n)
		w.sync(n)
	}
	from, snapshot := n.applied, !w.calm && w.one(12) || n.applied < w.log.restoredAt && w.log.restoredAt <= upTo
	w.trace("%s applies up to entry %d, as a snapshot: %t", n.name, upTo, snapshot)
	if n.applied = upTo; snapshot {
		succeed(n.Reload(w.clock(n)))
	} else {
		succeed(n.Applied(w.clock(n), shuffle(w, w.log.changes(from, upTo))))
	}
	if n.pending != nil && !n.Pending() {
		for _, it := range n.pending.Items {
			n.heardAt[it.Quota] = w.ticks
		}
		n.pending = nil
	}
	w.poll(n)
}

// sync does what Limiter.SyncQuotas does: it calls Next only if there is a reason, and repeats a Sync until it is applied.
func (w *world) sync(n *node) {
	var s *quota.Sync
	if n.woken || w.mono >= n.nextAt && !n.Idle() {
		n.woken, n.nextAt = false, w.mono+int64(allowance.TidyEvery)
		s = n.Next(w.clock(n))
	}
	if s != nil {
		w.traceSync(n, s)
		w.checkSizes(n, s)
		w.countRenewals(s)
		n.pending, n.apply = s, func(rules *quota.Rules) {
			if !w.log.removed[n.name] {
				succeed(rules.Sync(n.name, s))
				w.checkGrants(s)
			}
		}
	}
	if !n.cut && (s != nil || n.pending != nil && (w.calm || w.one(6))) {
		w.propose(n.apply)
	}
	w.poll(n)
}

func (w *world) traceSync(n *node, s *quota.Sync) {
	if w.logf == nil {
		return
	}
	w.trace("%s sends Sync %d.%d at %d, counted %d", n.name, s.Incarnation, s.Number, s.At, s.Counted)
	for _, it := range s.Items {
		if it.Booking != nil {
			w.trace("    %x: limit %d, part %d, booking %+v", it.Quota[18:21], it.Limit, it.Dates.Part, *it.Booking)
			continue
		}
		w.trace("    %s: limit %d, part %d, allowance %d, spent %d, refunded %d to %d, keep %d, need %d, spare %d, close %t, rise %v, late %v",
			fmt.Sprintf("%x", it.Quota[18:21]), it.Limit, it.Dates.Part, it.Allowance, it.Spent, it.Refunded, it.RefundPart, it.Keep, it.Need, it.Spare,
			it.Close, it.Rise, it.Late)
		if it.Ahead > 0 || it.Renewal.Successor != 0 {
			w.trace("        ahead %d, renewal %+v", it.Ahead, it.Renewal)
		}
	}
}

// leave stops a node in order: it finishes its requests, and returns its allowances.
func (w *world) leave(n *node) {
	switch {
	case len(n.requests) > 0:
	case !n.draining:
		w.trace("%s drains", n.name)
		n.draining = true
		n.Drain()
	case n.Drained():
		w.trace("%s has drained", n.name)
		if self := n.Book().Holder(n.name); self != nil && self.File == n.file.ID {
			for _, q := range w.subjects {
				w.check(!hasUnits(w.log.record(w.log.last(), q), self.ID), "stranded: %s has drained, but keeps units of %s", n.name, q.name)
			}
		}
		n.process = nil
	}
}

// allowanceOf returns a holder's allowance, or a zero one.
func allowanceOf(r *quota.Record, holder uint64) quota.Allowance {
	if a := r.AllowanceOf(holder); a != nil {
		return *a
	}
	return quota.Allowance{}
}

// tick lets the log and each node do their work once.
func (w *world) tick() {
	w.ticks++
	w.mono += int64(tickMillis * time.Millisecond)
	w.deliver()
	for _, n := range w.nodes {
		if n.process == nil {
			continue
		}
		switch {
		case n.cut:
		case w.calm || w.ticks >= n.lagsUntil && !w.one(4):
			w.learn(n, w.log.last())
		case w.one(3):
			w.learn(n, min(n.applied+1, w.log.last()))
		}
		w.poll(n)
		if w.sync(n); n.leaving {
			w.leave(n)
		}
	}
}

// up returns the nodes that take requests.
func (w *world) up() []*node {
	return slices.DeleteFunc(slices.Clone(w.nodes), func(n *node) bool { return n.process == nil || n.leaving })
}
