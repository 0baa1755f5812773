package sim

import (
	"flag"
	"runtime"
	"sync"
	"sync/atomic"

	"sluice/limiter/base/longtest"
)

// The command-line flags that select the schedules to run.
var (
	simSeed      = flag.Uint64("seed", 0, "run this one schedule of the simulator; with -v, print it")
	SimFirst     = flag.Uint64("first", 1, "the first seed of the simulator's schedules")
	SimSchedules = flag.Int("schedules", defaultSchedules(), "number of schedules for the simulator")
)

// Short reports whether tests should keep their simulations small.
func Short() bool { return RaceEnabled || !longtest.Enabled() }

func defaultSchedules() int {
	if longtest.Enabled() || RaceEnabled { // with the detector, each test takes fewer by itself
		return 1000
	}
	return 100
}

// simTotals holds the sums of some of Sim's counters over all schedules. Tests use them to check that the schedules cover enough.
type simTotals struct {
	admitted atomic.Int64
	packed   [2]atomic.Int64
	counts   atomic.Int64
}

// RunSchedules runs the given number of schedules in parallel, and stops early if one fails. The function plan makes the schedule
// for each seed. If the function unsafely is not nil, it changes each schedule's options to provoke a failure.
//
// The result failed is the failing schedule with the lowest seed among those that ran, or nil if all passed.
func RunSchedules(
	count int, plan func(seed uint64) *schedule, unsafely func(*SimOptions),
) (failed *schedule, failure string, total *simTotals) {
	var next atomic.Int64
	total = &simTotals{}
	var mu sync.Mutex
	var wg sync.WaitGroup
	for range runtime.GOMAXPROCS(0) {
		wg.Go(func() {
			for {
				seed := uint64(next.Add(1))
				mu.Lock()
				stop := failed != nil
				mu.Unlock()
				if stop || seed > uint64(count) {
					return
				}
				p := plan(seed + *SimFirst - 1)
				if unsafely != nil {
					unsafely(&p.Opt)
					p.Opt.Calm, p.Opt.Ending = false, false // The test expects an exceeded limit (I1), so skip the other checks.
				}
				s := p.Run(false)
				total.admitted.Add(int64(s.Admitted))
				total.counts.Add(int64(s.counts))
				for i := range s.packed {
					total.packed[i].Add(int64(s.packed[i]))
				}
				if s.Failure != "" {
					mu.Lock()
					if failed == nil || p.Seed < failed.Seed {
						failed, failure = p, s.Failure
					}
					mu.Unlock()
				}
			}
		})
	}
	wg.Wait()
	return failed, failure, total
}

// ClusterSizes returns the cluster sizes on which tests measure how much of a limit a client can use. A short run leaves out
// the larger sizes.
func ClusterSizes() []int {
	if Short() {
		return []int{2, 3}
	}
	return []int{2, 3, 5, 10, 20}
}

// Gossip runs one gossip round on every node.
func (s *Sim) Gossip() {
	for _, n := range s.Nodes {
		s.SendUpdates(n)
	}
}
