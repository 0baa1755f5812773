package quota_test

// The simulator drives real Rules and Nodes through random schedules. A schedule has a phase with faults (sim_faults_test.go), and
// then one on a calm cluster (sim_calm_test.go). The checks compare the product with what the clients have really been served
// (sim_truth_test.go). To print one schedule:
//
//	go test ./limiter/quota -run Schedules/quotas -v -seed 17

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"runtime"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"testing"

	"sluice/limiter/base/longtest"
	"sluice/limiter/quota"
)

var (
	schedules = flag.Uint64("schedules", defaultSchedules(), "number of schedules for the simulator")
	onlySeed  = flag.Uint64("seed", 0, "run this one schedule of the simulator; with -v, print it")
	without   = flag.Uint64("without", 0, "switch off the safeguard with this number in TestSimulator_Schedules")
)

// features add to every schedule before its nodes start. They use the fields of hooks.
var features []func(*world)

// hooks let a file of its own extend a schedule.
type hooks struct {
	onStart  []func(*node) // a process has started, and has read no state yet
	onPoll   []func(*node) // a node may have decided requests
	onCommit []func()      // the log has a new entry
	onTick   []func()      // in the phase with faults
	onHealed []func()      // the faults have ended, and the counts have not been checked yet
	onCalm   []func()      // the faults have ended, and the cluster has come to rest
}

// violation is the panic that ends a schedule.
type violation string

func (w *world) check(ok bool, format string, args ...any) {
	if !ok {
		panic(violation(fmt.Sprintf(format, args...)))
	}
}

// play runs one schedule, and returns the first promise that it breaks, or "". shop runs a schedule with balances, and is nil for others.
func play(seed uint64, shop func(*world), off quota.Safeguards, logf func(string, ...any)) (broken violation) {
	defer func() {
		if p := recover(); p != nil {
			var ok bool
			if broken, ok = p.(violation); !ok {
				panic(fmt.Sprintf("seed %d: %v\n%s", seed, p, debug.Stack()))
			}
		}
	}()
	if w := newWorld(rand.New(rand.NewPCG(seed, 1)), shop != nil, off, logf); shop != nil {
		shop(w)
	} else {
		w.runWithFaults()
		w.runCalmly()
	}
	return ""
}

// search plays the seeds from 1 to last on all processors. It returns the lowest seed that breaks a promise, or 0.
func search(last uint64, shop func(*world), off quota.Safeguards) (seed uint64, broken violation) {
	var (
		next    atomic.Uint64
		mu      sync.Mutex
		workers sync.WaitGroup
	)
	for range runtime.GOMAXPROCS(0) {
		workers.Go(func() {
			for s := next.Add(1); s <= last; s = next.Add(1) {
				if v := play(s, shop, off, nil); v != "" {
					next.Add(last)
					mu.Lock()
					if seed == 0 || s < seed {
						seed, broken = s, v
					}
					mu.Unlock()
				}
			}
		})
	}
	workers.Wait()
	return seed, broken
}

func TestSimulator_Schedules(t *testing.T) {
	t.Run("quotas", func(t *testing.T) {
		playSchedules(t, nil, *schedules)
		t.Logf("%d schedules have %d renewals", renewals.schedules.Load(), renewals.items.Load())
		if *onlySeed == 0 && uint64(renewals.schedules.Load()) < *schedules/10 {
			t.Errorf("%d of %d schedules have a renewal, want at least a tenth", renewals.schedules.Load(), *schedules)
		}
	})
	t.Run("balances", func(t *testing.T) {
		playSchedules(t, runShop, *schedules/4) // these are longer
		t.Logf("%d renewals", renewals.refills.Load())
		if *onlySeed == 0 && *schedules >= 500 && renewals.refills.Load() == 0 {
			t.Error("no node has renewed an allowance of a balance")
		}
	})
	t.Run("terms", func(t *testing.T) { playSchedules(t, runTerms, *schedules/8) })
	t.Run("eras", func(t *testing.T) { playSchedules(t, runEras, max(*schedules/8, 40)) })
	t.Run("ends", func(t *testing.T) { playSchedules(t, runEnd, max(*schedules/4, 100)) })
	t.Run("quiet", func(t *testing.T) { playSchedules(t, runQuiet, max(*schedules, 200)) })
}

// In this schedule, other requests' costs take the units of an advance, whose own cost comes after the window's end.
func TestSimulator_AdvanceOutlivesItsWindow(t *testing.T) {
	if broken := play(7508, nil, 0, nil); broken != "" {
		t.Error(broken)
	}
}

// In this schedule, a node pauses for more than a sliding window between a draw and its verdicts.
func TestSimulator_PauseAfterADraw(t *testing.T) {
	if broken := play(888, nil, 0, nil); broken != "" {
		t.Error(broken)
	}
}

func defaultSchedules() uint64 {
	if longtest.Enabled() {
		return 500
	}
	return 50
}

func playSchedules(t *testing.T, shop func(*world), count uint64) {
	defer debug.SetGCPercent(debug.SetGCPercent(1000)) // a schedule leaves nothing but garbage
	off := quota.Safeguards(*without)
	var broken violation
	seed := *onlySeed
	if seed != 0 {
		broken = play(seed, shop, off, t.Logf)
	} else {
		seed, broken = search(count, shop, off)
	}
	if broken != "" {
		t.Fatalf("-seed %d: %s", seed, broken)
	}
}

// Without any one of the safeguards, some schedule breaks a promise. With it, the same schedule does not.
func TestSimulator_NeedsEverySafeguard_Long(t *testing.T) {
	longtest.Skip(t)
	defer debug.SetGCPercent(debug.SetGCPercent(1000))
	for off := quota.Safeguards(1); off < quota.EndOfSafeguards; off++ {
		shop := pick(off >= quota.ReferenceOnce, runShop, pick(off >= quota.EndedWindowPays, runEnd, nil))
		shop = pick(off == quota.RunningKeepsEra, runEras, shop)
		shop = pick(off >= quota.IdleRefillsPay, runQuiet, shop)
		seed, broken := search(20_000, shop, off)
		if t.Logf("-without %d -seed %d: %s", off, seed, broken); broken == "" {
			t.Errorf("no schedule needs the safeguard with the number %d", off)
		} else if broken = play(seed, shop, 0, nil); broken != "" {
			t.Errorf("-seed %d fails with all safeguards too: %s", seed, broken)
		}
	}
}
