package main

import (
	"io"
	"strings"
	"testing"
	"time"
)

// TestOtherNodes_SubtractsIdleCostAndWorkForPeers has four nodes. Each uses 1,000 µs a second when idle, 100 µs for a check that it
// answers, and 15 µs for any other check.
func TestOtherNodes_SubtractsIdleCostAndWorkForPeers(t *testing.T) {
	t.Parallel()
	const bystander, busyNode = 2*1000 + 300*15, 2*1000 + 100*100 + 200*15
	round := spent{Seconds: 2, Checks: 300, AllMicros: 3*busyNode + bystander, BystanderMicros: bystander}
	o := &otherNodes{Nodes: 4, Most: 0.05, Idle: spent{Seconds: 5, AllMicros: 20_000, BystanderMicros: 5000}, Rounds: []spent{round, round}}
	var table strings.Builder
	if err := printOtherNodes(&table, []row{{Name: "four", OtherNodes: o, Failed: 7}}); err != nil {
		t.Fatal(err)
	}
	got := strings.Join(strings.Fields(table.String()), " ")
	const want = "four 150 100.0 15.0 0.150 (0.150-0.150) 0.150 <=0.05 145.0 145.0 0.004 7"
	if !strings.HasSuffix(got, want) {
		t.Errorf("the table is %q, want it to end with %q", got, want)
	}
}

// TestOtherNodes_SparesOneNodeAndCountsFailures sends more checks than the owners' limits admit.
func TestOtherNodes_SparesOneNodeAndCountsFailures(t *testing.T) {
	p := &plan{sluice: built, keys: 1, rate: 500, rounds: 2, concurrency: 16, duration: time.Second, stderr: io.Discard}
	o := &otherNodes{Nodes: 3, Limits: "30/hour"}
	s, err := startWithOwners(t.Context(), p, t.TempDir(), o.Nodes, o.Limits)
	if err != nil {
		t.Fatal(err)
	}
	defer s.stop()
	if err := o.measure(t.Context(), p, s); err != nil {
		t.Fatal(err)
	}
	if len(s.targets) != 2 {
		t.Errorf("the checks went to %v, want two of %v", s.targets, s.cluster.URLs)
	}
	all := o.whole()
	if all.Checks < 1 || all.Checks > 30 || s.failed == 0 {
		t.Errorf("%d checks were admitted and %d failed, want 1 to 30 and the rest", all.Checks, s.failed)
	}
	if all.BystanderMicros >= all.AllMicros {
		t.Errorf("the bystander used %.0f µs, want less than the cluster's %.0f", all.BystanderMicros, all.AllMicros)
	}
}
