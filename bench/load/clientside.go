package load

import (
	"fmt"
	"net"
	"net/url"
	"runtime"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"sluice/bench/apiclient"
	"sluice/bench/report"
	"sluice/bench/wire"
)

// ClientSide is what this program did during a step. It shows whether the program or the target was the bottleneck.
type ClientSide struct {
	Connections int `json:"connections"`        // to each target: as many requests can be in flight
	InUse       int `json:"connections_in_use"` // at once, at most
	// Waited requests were due while all connections were in use.
	Waited int64 `json:"waited"`
	// LateMicros is the 99th percentile of how late the program itself was, without the waiting for a connection.
	LateMicros float64 `json:"late_p99_us"`
	// StoodStillMillis is how long the program did not run although it should have: stopped, asleep, or without a core.
	StoodStillMillis float64 `json:"stood_still_ms"`
	// Cores is how many the program kept busy, MachineBusy the busy share of its machine's; null if the system does not say.
	Cores       float64  `json:"cores"`
	MachineBusy *float64 `json:"machine_busy"`
}

// processorTime is in seconds since some moment.
type processorTime struct{ own, busy, machine float64 }

// longestStep is how long a thread that does not wait for anything may take from one look at the clock to the next. After
// more than that it did not run.
const longestStep = 5 * time.Millisecond

// watch measures how long this program stands still, until it is told to stop. It has a thread of its own.
func watch(stop <-chan struct{}) (stoodStill time.Duration) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	const nap = 10 * time.Millisecond
	for last := time.Now(); ; {
		select {
		case <-stop:
			return stoodStill
		default:
		}
		sleep(nap)
		now := time.Now()
		// The monotonic clock stands still while a machine sleeps; the wall clock does not.
		slept := now.Round(0).Sub(last.Round(0))
		if slept < now.Sub(last)+time.Second {
			slept = now.Sub(last)
		}
		if slept > nap+longestStep {
			stoodStill += slept - nap
		}
		last = now
	}
}

// pacing is what the pacer notes. It is the pacer's own until the run has ended.
type pacing struct {
	handed, waited, inUse int64
	shift                 int64 // nanoseconds by which the schedule was moved, because the program stood still
	late                  *hdrhistogram.Histogram
}

// Shares of a step from which on something decides its figures: what concerns one request in a hundred makes the p99.
const (
	DecisiveShare = 0.01
	SlowerBy      = 1.5  // times the service time of a target that has nothing else to do
	allBusy       = 0.95 // of the cores
)

// crowded reports whether requests waited for connections although the target was as quick as when idle: more
// connections would have carried more.
func (s *Step) crowded() bool {
	return s.Rate > 0 && float64(s.Client.Waited) > DecisiveShare*float64(s.Requests+s.Unsent) && !s.slower
}

// exhausted reports whether the program had no core left to send with.
func (s *Step) exhausted() bool {
	c := &s.Client
	cores := float64(runtime.GOMAXPROCS(0))
	return c.Cores >= 0.9*cores || c.MachineBusy != nil && *c.MachineBusy >= allBusy && c.Cores >= 0.25*cores
}

// stoodStill reports whether pauses of the program decide the step's figures: the latencies at a fixed rate, or what was sent by a
// closed loop.
func (s *Step) stoodStill() bool {
	share := s.Client.StoodStillMillis / 1e3 / s.Seconds
	if s.Rate == 0 {
		return share > 5*DecisiveShare
	}
	return share > DecisiveShare && s.Late.P99Micros > s.typical().P99Micros/2 && s.Late.P99Micros > s.Service.P99Micros
}

// heldBack says what of this program kept a step from its rate; "" if nothing did.
func (s *Step) heldBack() string {
	for _, e := range s.Errors {
		if e.Kind == wire.KindProgram {
			return fmt.Sprintf("this program could not connect for %s of %s requests: %s", report.Count(e.Count), report.Count(s.Requests), e.Example)
		}
	}
	behind := s.Rate > 0 && float64(s.Unsent) > DecisiveShare*float64(s.Requests+s.Unsent)
	switch {
	case s.crowded():
		return fmt.Sprintf("all %s connections were busy, and responses took no longer than before: raise --concurrency", report.Count(int64(s.Client.Connections)))
	case behind && s.exhausted():
		return fmt.Sprintf("this program had no core left to send more: it used %.1f of %d", s.Client.Cores, runtime.GOMAXPROCS(0))
	case behind && s.Client.Waited*2 < s.Unsent:
		return fmt.Sprintf("this program sent %s/s and not %s/s", report.Rate(s.Sent), report.Rate(s.Rate))
	}
	return ""
}

// spareFiles are open for other things than connections to the targets.
const spareFiles = 32

// checkFiles says if the system does not allow as many open connections.
func checkFiles(connections, targets int) error {
	need, limit := uint64(connections*targets+spareFiles), openFiles()
	if limit == 0 || need <= limit {
		return nil
	}
	return fmt.Errorf("%d connections to each of %d targets need %d open files, and the system allows %d: see ulimit -n", connections, targets, need, limit)
}

// SharesMachine reports whether a target is on this program's machine.
func SharesMachine(targets []string) bool {
	own, _ := net.InterfaceAddrs() // without them loopback is known all the same
	for _, target := range targets {
		u, err := url.Parse(target)
		if err != nil {
			continue
		}
		if apiclient.IsLoopback(u.Hostname()) {
			return true
		}
		ip := net.ParseIP(u.Hostname())
		for _, a := range own {
			if n, ok := a.(*net.IPNet); ok && ip != nil && n.IP.Equal(ip) {
				return true
			}
		}
	}
	return false
}
