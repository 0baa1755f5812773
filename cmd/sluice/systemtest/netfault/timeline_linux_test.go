package netfault

import (
	"net/http"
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

// rebuildTime is the most that a node gets for building its state again after a power cut. That takes a second of processor time
// for about 10,000 entries of the log, and all nodes share this machine.
const rebuildTime = 10 * time.Second

// noteStart repairs a node's earlier stops once its new process answers anything. Sluice promises no time for loading the program.
// A power cut lasts until the node is ready, or for rebuildTime.
func (l *load) noteStart(node target, p *process) {
	started, check := time.Now(), request{path: "/readyz"}
	if serves() {
		check.path += "?noleader"
	}
	l.all.Go(func() {
		for l.pause(50 * time.Millisecond) {
			select {
			case <-p.done:
				return
			default:
			}
			res, err := send(node.machine, check)
			if err != nil {
				continue
			}
			l.noteRepair(node.name, started, checker.Down)
			if res.status == http.StatusOK || time.Since(started) > rebuildTime {
				l.noteRepair(node.name, started, checker.DataLost)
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
