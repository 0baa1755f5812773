package checker

import (
	"slices"
	"time"
)

// Member is a node from its first start until its removal. Until is zero while it is a member.
type Member struct {
	Name        string
	From, Until time.Time
}

// Harm is what a fault does to a node.
type Harm string

// The kinds of harm.
const (
	Down      Harm = "down"       // the node was killed, or told to stop
	DataLost  Harm = "data lost"  // a power cut, or a machine that never returns; the node is also Down
	Paused    Harm = "paused"     // the process does not run
	CutOff    Harm = "cut off"    // some or all packets between the node and its peers are lost
	NoGossip  Harm = "no gossip"  // like CutOff, but the node keeps its leader
	Delayed   Harm = "delayed"    // packets are late, by up to three seconds, and a few are lost
	FullDisk  Harm = "full disk"  // this may end the process
	SlowDisk  Harm = "slow disk"  // a sync takes up to three seconds
	SlowDisks Harm = "slow disks" // on every node, a sync takes half a second
	// Unsteady is like SlowDisk, but only some syncs are slow.
	Unsteady Harm = "unsteady disk"
	Joining  Harm = "joining"
	Leaving  Harm = "leaving"
)

// Fault is harm to a node. It must be added to the history before it begins. Times that have not come yet are zero.
type Fault struct {
	Harm      Harm
	Node      string // "" for all nodes
	From      time.Time
	Repaired  time.Time // when the cause ended, for example when the node was started again
	Recovered time.Time // when the status was clean again
}

// overlaps reports whether s has a moment between from and until. A zero until is in the future.
func (s Span) overlaps(from, until time.Time) bool {
	return !s.Return.Before(from) && (until.IsZero() || !s.Call.After(until))
}

func (f *Fault) hits(node string) bool { return f.Node == "" || f.Node == node }

// faultsIn returns the faults from which the cluster had not recovered at some moment of s.
func (h *History) faultsIn(s Span) (faults []Fault) {
	for _, f := range h.Faults {
		if s.overlaps(f.From, f.Recovered) {
			faults = append(faults, f)
		}
	}
	return faults
}

// faultsAt returns the faults whose cause lasts at t.
func (h *History) faultsAt(t time.Time) []Fault {
	now := Span{t, t}
	return slices.DeleteFunc(h.faultsIn(now), func(f Fault) bool { return !now.overlaps(f.From, f.Repaired) })
}

func without(faults []Fault, harms ...Harm) []Fault {
	return slices.DeleteFunc(slices.Clone(faults), func(f Fault) bool { return slices.Contains(harms, f.Harm) })
}

func includes(faults []Fault, harms ...Harm) bool {
	return slices.ContainsFunc(faults, func(f Fault) bool { return slices.Contains(harms, f.Harm) })
}

func anyHits(faults []Fault, node string) bool {
	return slices.ContainsFunc(faults, func(f Fault) bool { return f.hits(node) })
}

// count returns how many nodes were members during s, and how many of them none of the faults hits.
func (h *History) count(s Span, faults []Fault) (members, healthy int64) {
	for _, m := range h.Members {
		if s.overlaps(m.From, m.Until) {
			members++
			if !anyHits(faults, m.Name) {
				healthy++
			}
		}
	}
	return members, healthy
}

func (h *History) hasMajority(t time.Time, faults []Fault) bool {
	members, healthy := h.count(Span{t, t}, faults)
	return 2*healthy > members
}

// lastChange returns when a fault last began or was repaired, up to t.
func (h *History) lastChange(t time.Time) (last time.Time) {
	for _, f := range h.Faults {
		for _, change := range []time.Time{f.From, f.Repaired} {
			if change.After(last) && !change.After(t) {
				last = change
			}
		}
	}
	return last
}

// steady reports whether no fault began or was repaired during s, or in the grace time before it.
func (h *History) steady(s Span) bool { return h.lastChange(s.Return).Add(h.Grace).Before(s.Call) }
