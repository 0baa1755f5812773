package sim

import (
	"flag"
	"runtime"
	"sync"
	"sync/atomic"
)

var (
	simSeed      = flag.Uint64("seed", 0, "run this one schedule of the simulator; with -v, print it")
	SimFirst     = flag.Uint64("first", 1, "the first seed of the simulator's schedules")
	SimSchedules = flag.Int("schedules", 1000, "number of schedules for the simulator")
)

// simTotals is what schedules did, all together.
type simTotals struct {
	admitted atomic.Int64
	packed   [2]atomic.Int64
	counts   atomic.Int64
}

// RunSchedules runs count schedules and returns the failing one with the least seed among those that ran, nil for none.
func RunSchedules(count int, plan func(seed uint64) *schedule, unsafely func(*SimOptions)) (failed *schedule, failure string, total *simTotals) {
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
					p.Opt.Calm, p.Opt.Ending = false, false // what is looked for is I1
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

// ClusterSizes are the numbers of nodes on which the use of limits is tried. The race detector, under which the larger ones take
// minutes, has nothing to find in a simulator of one goroutine.
func ClusterSizes() []int {
	if RaceEnabled {
		return []int{2, 3}
	}
	return []int{2, 3, 5, 10, 20}
}

func (s *Sim) Gossip() {
	for _, n := range s.Nodes {
		s.News(n)
	}
}
