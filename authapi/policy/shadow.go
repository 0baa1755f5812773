package policy

import (
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"sluice/authapi/queue"
	"sluice/limiter"
)

const (
	// shadowQueue bounds the shadow decisions that have to wait for a message of another node; shadowWorkers wait for them.
	shadowQueue   = 1024
	shadowWorkers = 4
	// shadowDraws bounds the shadow decisions that wait for a quota's units from the log. They wait together, not in the workers.
	shadowDraws = 1024
	// shadowLogEvery is how often the log tells of a shadow policy that would have refused.
	shadowLogEvery = 10 * time.Second
)

// ShadowCount is what a shadow policy would have done since the server was made.
type ShadowCount struct {
	Policy    string
	Admitted  uint64
	Refused   uint64 // would have been refused
	Undecided uint64 // the node could not decide, or too many decisions were waiting
}

// shadowCounter is a ShadowCount in the making. It fills a cache line, so that policies do not slow each other down.
type shadowCounter struct {
	admitted, refused, undecided atomic.Uint64
	logged                       uint64 // refusals told so far; the reporting goroutine's own
	_                            [32]byte
}

// Shadows evaluates shadow policies without making requests wait. What this node can decide alone is decided at once, so that
// requests do not all share the queue's lock. Workers ask other nodes for the rest. Counting only this node's share would
// report refusals that enforcing would not cause.
type Shadows struct {
	limits  Limits
	log     *slog.Logger
	now     atomic.Pointer[shadowSet] // what is reported
	queue   chan shadowCharge
	draws   chan struct{} // has an element for each decision that waits for the log
	dropped atomic.Uint64 // decisions that found it full: counted as undecided
	stop    chan struct{}
	started sync.Once
	stopped sync.Once
	done    sync.WaitGroup
}

// shadowSet holds the shadow policies of one Set, with their counters.
type shadowSet struct {
	policies []*Limit
	counters []*shadowCounter // by Limit.index; nil for those that are enforced
}

type shadowCharge struct {
	counter *shadowCounter
	charge  limiter.Charge
}

// NewShadows returns the workers for shadow policies. They run once Start sees a set that has such a policy.
func NewShadows(limits Limits, log *slog.Logger) *Shadows {
	return &Shadows{
		limits: limits, log: log, queue: make(chan shadowCharge, shadowQueue), draws: make(chan struct{}, shadowDraws), stop: make(chan struct{}),
	}
}

// newShadowSet continues the counters that last has under the same name. last may be nil.
func newShadowSet(p *policies, last *shadowSet) *shadowSet {
	shadows := &shadowSet{counters: make([]*shadowCounter, len(p.names))}
	for _, c := range p.configured {
		if !c.Shadow {
			continue
		}
		shadows.policies = append(shadows.policies, c)
		shadows.counters[c.index] = new(shadowCounter)
		if last == nil {
			continue
		}
		if i := slices.IndexFunc(last.policies, func(old *Limit) bool { return old.Name == c.Name }); i >= 0 {
			shadows.counters[c.index] = last.counters[last.policies[i].index]
		}
	}
	return shadows
}

// Start makes set the set that is reported on, and starts the workers if set is the first set with a shadow policy.
func (s *Shadows) Start(set *Set) {
	shadows := set.shadows
	s.now.Store(shadows)
	if len(shadows.policies) == 0 {
		return
	}
	s.started.Do(func() {
		for range shadowWorkers {
			s.done.Go(s.work)
		}
		s.done.Go(s.reportAll)
	})
}

// Close ends the workers; decisions that still wait are not made.
func (s *Shadows) Close() {
	s.stopped.Do(func() { close(s.stop) })
	s.done.Wait()
}

// takeShadow spends from the shadow policies of a request that was admitted, each by itself. What they say changes
// nothing about the request.
func (d *Decision) takeShadow(s *Shadows) {
	counters := d.live.shadows.counters
	of := d.counted()
	for _, m := range d.set.shadow {
		at := d.n + d.shadows
		d.policies[at], d.charges[at] = m, m.charge(d.limits, &of, d.advance(m, d.charges[0].Cost))
		outcome, wait := d.limits.TryTake(d.charges[at:at+1], d.verdicts[at:at+1])
		if wait && d.Proxied && m.finder != nil {
			// A bill could not correct an advance that a worker has taken. So the bill charges the whole cost.
			counters[m.index].note(d.limits.Peek(d.charges[at]).Outcome)
			continue
		}
		if wait {
			s.later(counters[m.index], d.charges[at])
			continue
		}
		counters[m.index].note(outcome)
		if outcome == limiter.Admitted {
			d.shadows++ // a refund gives it back with the rest
		}
	}
	d.subject = of.buf[:0]
}

// later leaves a decision that would have to wait to the workers.
func (s *Shadows) later(counter *shadowCounter, charge limiter.Charge) {
	select {
	case s.queue <- shadowCharge{counter, charge}:
	default:
		s.dropped.Add(1)
		counter.undecided.Add(1)
	}
}

func (n *shadowCounter) note(outcome limiter.Outcome) {
	switch outcome {
	case limiter.Admitted:
		n.admitted.Add(1)
	case limiter.Refused:
		n.refused.Add(1)
	default:
		n.undecided.Add(1)
	}
}

// work makes the decisions that have to wait.
func (s *Shadows) work() {
	charges, verdicts := make([]limiter.Charge, 1), make([]limiter.Verdict, 1)
	for {
		select {
		case <-s.stop:
			return
		case q := <-s.queue:
			if !q.charge.Quota.IsZero() {
				s.draw(q)
				continue
			}
			charges[0] = q.charge
			q.counter.note(s.limits.Take(charges, verdicts))
		}
	}
}

// draw decides a quota's charge in a new goroutine, so that one commit can serve many. It waits while too many are under way.
func (s *Shadows) draw(q shadowCharge) {
	select {
	case <-s.stop:
	case s.draws <- struct{}{}:
		s.done.Go(func() {
			q.counter.note(s.limits.Take([]limiter.Charge{q.charge}, make([]limiter.Verdict, 1)))
			<-s.draws
		})
	}
}

func (s *Shadows) reportAll() {
	ticker := time.NewTicker(shadowLogEvery)
	defer ticker.Stop()
	for {
		select {
		case <-s.stop:
			return
		case <-ticker.C:
			s.Report()
		}
	}
}

// Report logs how often each shadow policy would have refused after the previous report. It writes at most one line for each
// policy, and names no client.
func (s *Shadows) Report() {
	shadows := s.now.Load()
	for _, p := range shadows.policies {
		n := shadows.counters[p.index]
		if refused := n.refused.Load(); refused != n.logged {
			s.log.Info("shadow policy would have refused", "policy", p.Name, "requests", refused-n.logged, "admitted_in_all", n.admitted.Load(), "refused_in_all", refused)
			n.logged = refused
		}
	}
}

// ShadowCounts returns what each shadow policy would have done, in the order of the configuration. Safe for concurrent
// use.
func (set *Set) ShadowCounts() []ShadowCount {
	shadows := set.shadows
	out := make([]ShadowCount, 0, len(shadows.policies))
	for _, p := range shadows.policies {
		n := shadows.counters[p.index]
		out = append(out, ShadowCount{p.Name, n.admitted.Load(), n.refused.Load(), n.undecided.Load()})
	}
	return out
}

// Take spends one charge from the shadow policy p. If that needs another node, it queues the charge and returns the verdict of
// Peek.
func (s *Shadows) Take(set *Set, p *Limit, charge limiter.Charge) limiter.Verdict {
	charges, verdicts := [1]limiter.Charge{charge}, [1]limiter.Verdict{}
	counter := set.shadows.counters[p.index]
	outcome, wait := s.limits.TryTake(charges[:], verdicts[:])
	if wait {
		s.later(counter, charge)
		return s.limits.Peek(charge)
	}
	counter.note(outcome)
	return verdicts[0]
}

// Queue returns how many charges wait for a worker.
func (s *Shadows) Queue() queue.Count {
	return queue.Count{Name: "shadow_decisions", Length: int64(len(s.queue)), Max: shadowQueue, Rejected: s.dropped.Load()}
}
