package checker

import (
	"slices"
	"testing"
	"time"
)

var three = []Member{{Name: "a"}, {Name: "b"}, {Name: "c"}}

// fault returns a fault from which the cluster recovers a second after the repair.
func fault(harm Harm, node string, from, repaired float64) Fault {
	return Fault{harm, node, at(from), at(repaired), at(repaired + 1)}
}

func probes(n int, window time.Duration, status int, call float64) []Probe {
	return slices.Repeat([]Probe{{Span: span(call, call+0.1), Node: "a", Window: window, Status: status}}, n)
}

func TestCheck_Answers(t *testing.T) {
	rate := func(status int, call float64) []Probe { return probes(2, 10*time.Second, status, call) }
	quota := func(status int, call float64) []Probe { return probes(2, 0, status, call) }
	slow := func(call, answer float64) []Probe {
		return slices.Repeat([]Probe{{Span: span(call, answer), Status: 200}}, 2)
	}
	hit := func(harm Harm, nodes ...string) (faults []Fault) {
		for _, node := range nodes {
			faults = append(faults, fault(harm, node, 10, 40))
		}
		return faults
	}
	for _, c := range []struct {
		name          string
		faults        []Fault
		probes        []Probe
		refuse, serve bool // whether it is a violation in that mode
	}{
		{"admitted", nil, rate(200, 1), false, false},
		{"refused without a fault", nil, rate(429, 1), true, true},
		{"no answer", nil, rate(Unknown, 1), true, true},
		{"two of 200", nil, append(rate(503, 1), probes(198, 0, 200, 1)...), false, false},
		{"two of 100", nil, append(rate(503, 1), probes(98, 0, 200, 1)...), true, true},
		{"good times hide no outage", hit(Down, "a"), append(rate(503, 20), probes(900, 0, 200, 1)...), true, true},
		{"under way when the fault begins", hit(Paused, "a"), slow(9, 18), false, false},
		{"late before the fault begins", hit(Paused, "a"), slow(7, 16), true, true},
		{"in the grace time", hit(Down, "a"), rate(503, 14.9), false, false},
		{"after the grace time", hit(Down, "a"), rate(503, 15.1), true, true},
		{"a fault that still lasts", []Fault{{Harm: Down, From: at(10)}}, rate(503, 99), false, false},
		{"two thirds are enough", hit(Down, "a"), rate(429, 20), true, true},
		{"a new node has no share yet", append(hit(Down, "a"), fault(Joining, "b", -10, -9)), rate(429, 20), false, true},
		{"a new node has its share", append(hit(Down, "a"), fault(Joining, "b", -20, -19)), rate(429, 20), true, true},
		{"no majority", hit(Down, "a", "b"), rate(503, 20), false, true},
		{"all are cut off", hit(CutOff, "a", "b", "c"), quota(503, 20), false, true},
		{"a node that cannot borrow", hit(NoGossip, "a"), rate(503, 20), false, true},
		{"another node cannot borrow", hit(NoGossip, "b"), rate(503, 20), true, true},
		{"no node runs", hit(Down, "a", "b", "c"), rate(503, 20), false, false},
		{"the survivor's disk is full", append(hit(Down, "a", "b"), hit(FullDisk, "c")...), rate(503, 20), false, false},
		{"the nodes are starting", hit(DataLost, "a", "b", "c"), rate(503, 44), false, false},
		{"undecided after a power cut", hit(DataLost, "a", "b", "c"), rate(503, 46), true, true},
		{"refused after a power cut", hit(DataLost, "a", "b", "c"), rate(429, 46), false, true},
		{"refused long after a power cut", hit(DataLost, "a", "b", "c"), rate(429, 62), true, true},
		{"a rate with a slow disk", hit(SlowDisk, "a"), rate(503, 20), true, true},
		{"a quota with a slow disk", hit(SlowDisk, "a"), quota(503, 24), false, false},
		{"a quota with a disk that stays slow", hit(SlowDisk, "a"), quota(503, 26), true, true},
		{"a rate with an unsteady disk", hit(Unsteady, "a"), rate(503, 24), false, true},
		{"a quota with an unsteady disk", hit(Unsteady, "a"), quota(503, 24), false, false},
		{"a rate with a disk that stays unsteady", hit(Unsteady, "a"), rate(503, 26), true, true},
		{"a quota with a disk that stays unsteady", hit(Unsteady, "a"), quota(503, 26), true, true},
		{"a rate with all disks slow", hit(SlowDisks, ""), rate(503, 30), true, true},
		{"a rate with all disks slow, and a node down", append(hit(SlowDisks, ""), hit(Down, "a")...), rate(503, 30), false, true},
		{"a quota with all disks slow", hit(SlowDisks, ""), quota(503, 30), false, false},
	} {
		h := History{Grace: 5 * time.Second, RefillDelay: 10 * time.Second, Members: three, Faults: c.faults, Probes: c.probes}
		wantViolation(t, c.name+", refuse", h, Unanswered, c.refuse)
		h.Serve = true
		wantViolation(t, c.name+", serve", h, Unanswered, c.serve)
	}
}

func TestCheck_AnswersAfterALeadersStall(t *testing.T) {
	for _, c := range []struct {
		name      string
		status    int
		call      float64
		serve     bool
		violation bool
	}{
		{"before the stall", 503, 9, false, true},
		{"during the election", 503, 17.4, false, false},
		{"after the election", 503, 17.6, false, true},
		{"no response", Unknown, 16, false, true},
		{"refused", 429, 16, false, true},
		{"with serve", 503, 16, true, true},
	} {
		h := History{
			Serve: c.serve, Grace: 5 * time.Second, Members: three, Faults: []Fault{fault(SlowDisk, "a", 10, 40)},
			LeaderStalls: []time.Time{at(10)}, Probes: probes(2, 10*time.Second, c.status, c.call),
		}
		wantViolation(t, c.name, h, Unanswered, c.violation)
	}
}
