package main

import (
	"io"
	"math"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"sluice/bench/compare"
)

// busyPeriod is a time in which a simulated server uses so many cores.
type busyPeriod struct {
	from   time.Time
	length time.Duration
	cores  float64
}

// The first server leaves work behind, of which one part may begin only during the second server's turn.
func TestTurns_ChargeLaterWorkAndKeepItOutOfOtherTurns(t *testing.T) {
	t.Parallel()
	for seed := range uint64(100) {
		synctest.Test(t, func(t *testing.T) {
			const requests, turn = 1000, 8 * time.Second
			rng := rand.New(rand.NewPCG(seed, 1))
			tail, delayed := time.Duration(rng.IntN(50))*2*time.Second, time.Duration(rng.IntN(2))*3*time.Second
			busy := []busyPeriod{{time.Now(), time.Hour, 0.05}}
			lazy := &server{cpuClock: func() (sum time.Duration) {
				for _, b := range busy {
					sum += time.Duration(b.cores * float64(min(max(time.Since(b.from), 0), b.length)))
				}
				return sum
			}}
			prompt := &server{cpuClock: func() time.Duration { return 0 }}
			p := &plan{rounds: 2, duration: turn, stderr: io.Discard}
			var want []float64 // the lazy server's CPU seconds after each turn
			peers, err := p.takeTurns(t.Context(), "", []*server{lazy, prompt}, func(s *server) (compare.PeerRound, error) {
				time.Sleep(turn) // on the test's own clock
				if s == lazy {
					for at := time.Second; at < tail; at += 2 * time.Second { // every other second is quiet
						busy = append(busy, busyPeriod{time.Now().Add(at), time.Second, 0.2})
					}
					busy = append(busy, busyPeriod{time.Now().Add(tail + turn), delayed, 1})
					want, delayed = append(want, 0.1*tail.Seconds()+delayed.Seconds()), 0
				}
				return compare.PeerRound{Admitted: requests, ServerMicros: 50}, nil
			})
			if err != nil {
				t.Fatal(err)
			}
			for round, seconds := range want {
				if got, want := peers[0].Rounds[round].ServerMicros, 50+seconds*1e6/requests; math.Abs(got-want) > 1 {
					t.Errorf("seed %d, round %d: got %.0f us a request, want %.0f", seed, round, got, want)
				}
				if got := peers[1].Rounds[round]; math.Abs(got.OtherCores-0.05) > 0.001 || got.ServerMicros != 50 {
					t.Errorf("seed %d, round %d: the other server has %+v, want 50 us beside 0.05 cores", seed, round, got)
				}
			}
		})
	}
}
