package meter

import (
	"hash/maphash"
	"slices"
	"sync"
	"time"
)

// firstDraft is the lowest number of a draft's batch. Drafts sort after the other batches of their run.
const firstDraft = 1<<63 | 1<<31

// Pending is a request whose cost or tag is known only at the end of its answer. It is counted once both Begin and Done have been
// called, in any order. It is safe for concurrent use.
//
// In between, a draft of the request lies in the journal, in a separate batch that this process never sends. If the process is
// killed, the next one sends the draft. So the request then counts with what it had paid in advance.
type Pending struct {
	meter *Meter
	clock func() time.Time

	mu          sync.Mutex // taken before a shard's; guards what follows
	request     Request
	begun, done bool
	draft       tail
}

// Defer returns a new Pending.
func (m *Meter) Defer(clock func() time.Time) *Pending { return &Pending{meter: m, clock: clock} }

// Charge sets what a policy has charged. Before Begin, call it with the advance if the cost is not known yet.
func (p *Pending) Charge(policy string, units int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.request.setCharge(Charge{policy, units})
}

func (r *Request) setCharge(c Charge) {
	r.Charges = append(slices.DeleteFunc(r.Charges, func(old Charge) bool { return old.Policy == c.Policy }), c)
}

// Tag sets the request's tag.
func (p *Pending) Tag(tag string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.request.Tag = tag
}

// Begin describes the request. Charge and Tag take precedence over r. Call it at most once.
func (p *Pending) Begin(r Request) {
	p.mu.Lock()
	defer p.mu.Unlock()
	r.Charges = slices.Clone(r.Charges)
	for _, c := range p.request.Charges {
		r.setCharge(c)
	}
	if p.request.Tag != "" {
		r.Tag = p.request.Tag
	}
	if p.request, p.begun = r, true; p.done {
		p.meter.Record(&p.request, p.clock())
		return
	}
	if m := p.meter; m.labeled() && m.Bytes() < crowdedJournal {
		p.withShard(func(s *shard, hash uint32) {
			p.draft.batch.id = s.batch.id
			p.draft.batch.id.number = firstDraft + m.drafts.Add(1)
			m.write(s, &p.draft, new(index), &p.request, hash, p.clock())
		})
	}
}

// Done says that cost and tag are final. Later calls do nothing.
func (p *Pending) Done() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.done {
		return
	}
	if p.done = true; p.begun {
		p.withShard(func(*shard, uint32) { p.meter.journal.release(p.draft.batch) })
		p.meter.Record(&p.request, p.clock())
	}
}

// withShard calls f with the request's shard locked, unless the meter is closed.
func (p *Pending) withShard(f func(s *shard, hash uint32)) {
	s, hash := p.meter.shardOf(maphash.String(p.meter.seed, p.request.Subject))
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.parts != nil {
		f(s, hash)
	}
}
