package window_test

import (
	"fmt"
	"slices"
	"testing"

	"sluice/limiter/internal/ledger"
	"sluice/limiter/internal/sim"
)

// observed is all that a schedule lets others see.
func observed(s *sim.Sim) []string {
	return append(s.Trace, fmt.Sprintf("%d admitted, %d refused, %d undecided, %d bytes", s.Admitted, s.Refused, s.Undecided, s.Bytes))
}

func withoutHeadroom(l *ledger.Ledger) { l.Windows.NoHeadroom = true }

func wantSame(t *testing.T, seed uint64, with, without []string) {
	t.Helper()
	if slices.Equal(with, without) {
		return
	}
	i := 0
	for i < min(len(with), len(without))-1 && with[i] == without[i] {
		i++
	}
	t.Fatalf("seed %d, line %d:\nwith headroom: %s\nwithout:       %s", seed, i, with[i], without[i])
}

func TestHeadroom_ChangesNoSchedule(t *testing.T) {
	t.Parallel()
	for seed := range uint64(*sim.SimSchedules / (20 + 80*sim.Btoi(sim.RaceEnabled))) {
		p := sim.RandomSchedule(seed + *sim.SimFirst)
		with := p.Run(true)
		p.Opt.Unsafely = withoutHeadroom
		wantSame(t, p.Seed, observed(with), observed(p.Run(true)))
	}
}

func TestHeadroom_ChangesNoVerdictAndNoPacket(t *testing.T) {
	t.Parallel()
	all, none := 0, 0
	for seed := range uint64(60 - 50*sim.Btoi(sim.Short())) {
		with, covered := sim.BusyBuckets(seed, nil)
		without, spared := sim.BusyBuckets(seed, withoutHeadroom)
		wantSame(t, seed, with, without)
		if failure := with[len(with)-1]; failure != "" {
			t.Fatalf("seed %d: %s", seed, failure)
		}
		all, none = all+covered, none+spared
	}
	if all < 10*max(none, 50) {
		t.Errorf("%d admissions seem to come from headroom, and %d with headroom switched off", all, none)
	}
}
