package policy

import (
	"log/slog"
	"math/bits"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"sluice/authapi/base/queue"
	"sluice/limiter"
)

const (
	// shadowPlaces bounds the shadow decisions that wait for another node or for the log. One tenant gets a ninth of them.
	shadowPlaces = 8192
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

// shadowCounter has the counts of one shadow policy. It fills a cache line, so that policies do not slow each other down.
type shadowCounter struct {
	admitted, refused, undecided atomic.Uint64
	logged                       uint64 // the refusals that were logged so far; only Report uses it
	_                            [32]byte
}

// Shadows evaluates shadow policies without making requests wait. What this node can decide alone is decided at once, so that
// requests do not all share one lock. Each other decision waits in its own goroutine. Counting only this node's share
// would report refusals that enforcing would not cause.
type Shadows struct {
	limits  Limits
	log     *slog.Logger
	now     atomic.Pointer[shadowSet] // what is reported
	places  *queue.Semaphore          // of the decisions that wait; one that gets no place counts as undecided
	started sync.Once

	mu   sync.Mutex // is held while stop is closed, and while a decision is added to done
	stop chan struct{}
	done sync.WaitGroup
}

// shadowSet holds the shadow policies of one Settings, with their counters.
type shadowSet struct {
	policies []*Limit
	counters []*shadowCounter // by Limit.index; nil for those that are enforced
}

// NewShadows returns a Shadows. Call Start before its first use.
func NewShadows(limits Limits, log *slog.Logger) *Shadows {
	return &Shadows{limits: limits, log: log, places: queue.NewSemaphore("shadow_decisions", shadowPlaces, 0), stop: make(chan struct{})}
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
		i := slices.IndexFunc(last.policies, func(old *Limit) bool { return old.Name == c.Name })
		if i >= 0 {
			shadows.counters[c.index] = last.counters[last.policies[i].index]
		}
	}
	return shadows
}

// Start makes the reports cover the given set of policies. It starts them with the first set that has a shadow policy.
func (s *Shadows) Start(set *Settings) {
	shadows := set.shadows
	s.now.Store(shadows)
	if len(shadows.policies) == 0 {
		return
	}
	s.started.Do(func() { s.done.Go(s.reportAll) })
}

// Close ends the reports, and waits for the decisions that are under way. Later decisions that would have to wait are not made.
func (s *Shadows) Close() {
	s.mu.Lock()
	if !s.closed() {
		close(s.stop)
	}
	s.mu.Unlock()
	s.done.Wait()
}

func (s *Shadows) closed() bool {
	select {
	case <-s.stop:
		return true
	default:
		return false
	}
}

// takeShadow spends from the shadow policies of a request that was admitted, each by itself. What they say changes
// nothing about the request.
func (d *Decision) takeShadow(s *Shadows) {
	counters := d.live.shadows.counters
	of := d.subjectParts()
	for i, configured := range d.set.shadow {
		p := d.applied(configured)
		if p == nil {
			continue
		}
		at := d.n + d.shadows // the next policy overwrites this position, unless this one admits the request
		d.policies[at] = p
		charge := &d.charges[at]
		*charge = p.charge(d.limits, &of, max(d.cost, 1))
		charge.Cost = d.advance(p, charge)
		charge.Estimate = d.readsAnswer(p) || d.holds(p, charge)
		if d.spares(at) {
			continue
		}
		outcome, wouldWait := d.limits.TryTake(d.charges[at:at+1], d.verdicts[at:at+1])
		if wouldWait {
			if !charge.Estimate {
				s.later(counters[p.index], *charge)
				continue
			}
			// An advance that is taken later could not be corrected. So the ending charges the whole cost.
			outcome = d.limits.Peek(*charge).Outcome
		}
		counters[p.index].note(outcome)
		if outcome == limiter.Refused {
			d.wouldRefuse |= 1 << i
		}
		if outcome == limiter.Admitted { // otherwise there would be no answer if the policy were enforced
			it := d.addItem()
			it.deferred = wouldWait
			d.shadows++
		}
	}
	d.subject = of.buf[:0] // the buffer may have grown
}

// AppendShadowRefusals appends the names of the shadow policies that would have refused the request. It leaves out a decision that is
// made later: that one has to wait because other nodes still have units.
func (d *Decision) AppendShadowRefusals(names []string) []string {
	for rest := d.wouldRefuse; rest != 0; rest &= rest - 1 {
		names = append(names, d.set.shadow[bits.TrailingZeros64(rest)].Name)
	}
	return names
}

// later makes a decision that has to wait in a new goroutine. So it does not wait for other decisions, and one commit can serve
// many quotas.
func (s *Shadows) later(counter *shadowCounter, charge limiter.Charge) {
	tenant := strconv.FormatUint(uint64(charge.Tenant), 36)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed() {
		counter.undecided.Add(1)
		return
	}
	hasPlace := s.places.Begin(tenant)
	if !hasPlace {
		counter.undecided.Add(1)
		return
	}
	s.done.Go(func() {
		defer s.places.End(tenant)
		outcome := s.limits.Take([]limiter.Charge{charge}, make([]limiter.Verdict, 1))
		counter.note(outcome)
	})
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

// reportAll calls Report at intervals until Close.
func (s *Shadows) reportAll() {
	ticker := time.Tick(shadowLogEvery)
	for {
		select {
		case <-s.stop:
			return
		case <-ticker:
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
		refused := n.refused.Load()
		if refused != n.logged {
			s.log.Info("shadow policy would have refused", "policy", p.Name, "requests", refused-n.logged,
				"admitted_in_all", n.admitted.Load(), "refused_in_all", refused)
			n.logged = refused
		}
	}
}

// ShadowCounts returns what each shadow policy would have done, in the order of the configuration. Safe for concurrent
// use.
func (set *Settings) ShadowCounts() []ShadowCount {
	shadows := set.shadows
	out := make([]ShadowCount, 0, len(shadows.policies))
	for _, p := range shadows.policies {
		n := shadows.counters[p.index]
		out = append(out, ShadowCount{p.Name, n.admitted.Load(), n.refused.Load(), n.undecided.Load()})
	}
	return out
}

// Take spends one charge from the shadow policy p. If that needs another node, it spends later and returns the verdict of Peek.
func (s *Shadows) Take(set *Settings, p *Limit, charge limiter.Charge) limiter.Verdict {
	charges, verdicts := [1]limiter.Charge{charge}, [1]limiter.Verdict{}
	counter := set.shadows.counters[p.index]
	outcome, wouldWait := s.limits.TryTake(charges[:], verdicts[:])
	if wouldWait {
		s.later(counter, charge)
		return s.limits.Peek(charge)
	}
	counter.note(outcome)
	return verdicts[0]
}

// Queue returns how many decisions are waiting.
func (s *Shadows) Queue() queue.Count { return s.places.Count() }
