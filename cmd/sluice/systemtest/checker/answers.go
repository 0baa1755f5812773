package checker

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"time"
)

// Balancer is the Node of a call that was sent to the load balancer.
const Balancer = "the balancer"

const (
	// answerWithin is when the shipped files for forward auth give up.
	answerWithin = 2 * time.Second
	// slowDiskGrace is how long a slow disk may fail requests under a quota.
	slowDiskGrace = 15 * time.Second
	// fenceDelay is how long a leader whose disk stalls keeps sending heartbeats: storage.append_timeout, and two checks of the disk.
	fenceDelay = 2500 * time.Millisecond
	// enoughProbes is how many probes it takes to prove a promise.
	enoughProbes = 10
)

// Probe is a request through the load balancer, from a client that stays within 60 % of its limit.
type Probe struct {
	Span
	Limit  string
	Window time.Duration // of a rate; 0 for a quota
	Node   string        // to which the balancer sent it; "" for none
	Status int
	Detail string // the body of a refusal
}

// duty is what the cluster owes to a probe.
type duty int

const (
	nothing   duty = iota
	decision       // 200 or 429, within answerWithin
	admission      // 200, within answerWithin
)

// owed states the promise. Nothing is owed for History.Grace after a fault begins or is repaired. After that:
//
//   - With "serve", a probe is admitted if any member runs and has a working disk.
//   - With "refuse", a probe is decided if a majority of the members is healthy and connected. It is admitted, unless more than a
//     third of the shares of its rate may be missing. A node without gossip cannot borrow, so it may answer 503 under a rate.
//
// Slow disks on all nodes excuse only quotas. One slow disk excuses them for slowDiskGrace. An unsteady disk may start its
// election at any moment of that time, so with "refuse" it also excuses rates. So does the loss of a node while all disks are
// slow: a vote then takes longer than Raft's random delays, and the two other nodes can split it again and again. The election
// after a leader's stall begins fenceDelay later than after its death, so "refuse" may answer 503 for that much longer.
func (h *History) owed(p *Probe) duty {
	// A later fault does not excuse a probe that was already late.
	waited := Span{p.Call, p.Call.Add(min(p.Return.Sub(p.Call), answerWithin))}
	faults := h.faultsAt(p.Call)
	young := slices.DeleteFunc(slices.Clone(faults), func(f Fault) bool { return p.Call.Sub(f.From) >= slowDiskGrace })
	slowLog := includes(faults, SlowDisks) || includes(young, SlowDisk, Unsteady)
	slowDraw := p.Window == 0 && slowLog
	slowElection := includes(faults, SlowDisks) && includes(faults, Down, Paused, CutOff, FullDisk)
	lateElection := p.Status == http.StatusServiceUnavailable && slices.ContainsFunc(h.LeaderStalls, func(stall time.Time) bool {
		return waited.overlaps(stall, stall.Add(fenceDelay+h.Grace))
	})
	mayElect := includes(young, Unsteady) || slowElection || lateElection
	leaderless := mayElect && !h.Serve
	if !h.steady(waited) || slowDraw || leaderless {
		return nothing
	}
	faults = without(faults, SlowDisks)
	if h.Serve {
		if _, running := h.count(waited, without(faults, CutOff, NoGossip, Delayed)); running == 0 {
			return nothing
		}
		return admission
	}
	cannotBorrow := slices.ContainsFunc(faults, func(f Fault) bool { return f.Harm == NoGossip && f.hits(p.Node) })
	if !h.hasMajority(p.Call, faults) || cannotBorrow && p.Window > 0 && p.Status == http.StatusServiceUnavailable {
		return nothing
	}
	// The other nodes take over a share of a sliding window after two windows.
	recent := Span{p.Call.Add(-2 * p.Window), p.Call}
	// A new node is ready before the roster that gives it a share takes effect. Until then, the others' shares are larger.
	joins := slices.DeleteFunc(h.faultsIn(Span{recent.Call.Add(-h.RefillDelay), p.Call}), func(f Fault) bool { return f.Harm != Joining })
	members, healthy := h.count(recent, append(joins, without(h.faultsIn(recent), SlowDisks, Delayed)...))
	if p.Window > 0 && 3*healthy < 2*members {
		return decision
	}
	return admission
}

func (p *Probe) got(d duty) bool {
	decided := p.Status == http.StatusOK || d == decision && p.Status == http.StatusTooManyRequests
	return decided && p.Return.Sub(p.Call) <= answerWithin
}

// Answers returns how many probes were owed an answer, and how many of them did not get it.
func (h *History) Answers() (owed, failed int) {
	for _, t := range h.tallies() {
		owed += t.owed
		failed += len(t.failed)
	}
	return owed, failed
}

// tally is the probes between two changes of the faults.
type tally struct {
	owed   int
	failed []Probe
}

// tallies returns the tallies by the time of the change before them.
func (h *History) tallies() map[time.Time]tally {
	all := map[time.Time]tally{}
	for _, p := range h.Probes {
		if d := h.owed(&p); d != nothing {
			since := h.lastChange(p.Call)
			t := all[since]
			t.owed++
			if !p.got(d) {
				t.failed = append(t.failed, p)
			}
			all[since] = t
		}
	}
	return all
}

// checkAnswers lets 1 % of the probes fail, rounded up, because a loan may come too late even in a healthy cluster. It judges each
// time between two changes by itself, so that a long run cannot hide a short outage.
func (h *History) checkAnswers() (found []Violation) {
	all := h.tallies()
	for _, since := range slices.SortedFunc(maps.Keys(all), time.Time.Compare) {
		t := all[since]
		if len(t.failed) <= (t.owed+99)/100 {
			continue
		}
		var lines string
		for _, f := range h.faultsAt(t.failed[0].Call) {
			lines += fmt.Sprintf("\n\tsince %s: %s %s", clock(f.From), f.Harm, f.Node)
		}
		for _, p := range t.failed[:min(len(t.failed), 5)] {
			lines += fmt.Sprintf("\n\t%s to %s, %q at %q: %d %s", clock(p.Call), clock(p.Return), p.Limit, p.Node, p.Status, p.Detail)
		}
		found = append(found, violation(Unanswered, "%d of %d requests through the balancer failed after %s:%s", len(t.failed), t.owed, clock(since), lines))
	}
	return found
}

// unprovenAnswers requires owed admissions under rates and under quotas, during faults. With "serve", those faults must have left
// no majority.
func (h *History) unprovenAnswers() (missing []string) {
	var rates, quotas int
	for _, p := range h.Probes {
		faults := without(h.faultsAt(p.Call), Joining, Leaving, Delayed, SlowDisks)
		switch {
		case len(faults) == 0, h.owed(&p) != admission, h.Serve && h.hasMajority(p.Call, faults):
		case p.Window == 0:
			quotas++
		default:
			rates++
		}
	}
	if min(rates, quotas) >= enoughProbes {
		return nil
	}
	when := "during a fault"
	if h.Serve {
		when = "without a majority"
	}
	return []string{fmt.Sprintf("only %d requests under rates and %d under quotas were owed an admission %s", rates, quotas, when)}
}
