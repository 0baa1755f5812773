package netfault

import (
	"slices"
	"time"

	"sluice/cmd/sluice/systemtest/checker"
)

// noteFault tells the checker that harm to a node begins. The name "" stands for all nodes.
func (l *load) noteFault(node string, harm checker.Harm) {
	l.record(func(h *checker.History) {
		h.Faults = append(h.Faults, checker.Fault{Harm: harm, Node: node, From: time.Now()})
	})
}

// noteRepair tells the checker that these kinds of harm to a node have ended, if they began before the given time. The name ""
// stands for all nodes.
func (l *load) noteRepair(node string, before time.Time, harms ...checker.Harm) {
	l.record(func(h *checker.History) {
		for i, f := range h.Faults {
			if f.From.Before(before) && f.Repaired.IsZero() && f.Recovered.IsZero() && (node == "" || f.Node == node) && slices.Contains(harms, f.Harm) {
				h.Faults[i].Repaired = time.Now()
			}
		}
	})
}

// noteStart repairs a node's earlier stops once its new process answers anything. Sluice promises no time for loading the program.
func (l *load) noteStart(node target, p *process) {
	started := time.Now()
	l.all.Go(func() {
		for l.pause(50 * time.Millisecond) {
			select {
			case <-p.done:
				return
			default:
			}
			if _, err := send(node.machine, request{path: "/readyz"}); err == nil {
				l.noteRepair(node.name, started, checker.Down, checker.DataLost)
				return
			}
		}
	})
}

// noteRecovery tells the checker that the status is clean, which ends all faults.
func (l *load) noteRecovery() {
	l.record(func(h *checker.History) {
		for i, f := range h.Faults {
			if f.Recovered.IsZero() {
				h.Faults[i].Recovered = time.Now()
			}
		}
	})
}

func (l *load) noteRemoval(node string) {
	l.record(func(h *checker.History) {
		i := slices.IndexFunc(h.Members, func(m checker.Member) bool { return m.Name == node })
		h.Members[i].Until = time.Now()
	})
}

// watchStalls records a pause of all nodes whenever this process has not run for half a second. On a machine that busy, the nodes
// miss each other's heartbeats too. A run with too many stalls fails, because it proves nothing.
func (l *load) watchStalls() {
	for last := time.Now(); l.pause(50 * time.Millisecond); last = time.Now() {
		if now := time.Now(); now.Sub(last) > 500*time.Millisecond {
			l.t.Logf("the machine has stalled for %v", now.Sub(last))
			stall := checker.Fault{Harm: checker.Paused, From: last, Repaired: now, Recovered: now.Add(grace)}
			l.record(func(h *checker.History) { h.Faults = append(h.Faults, stall) })
		}
	}
}
