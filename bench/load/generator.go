package load

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"sluice/bench/apiclient"
	"sluice/bench/option"
	"sluice/bench/report"
	"sluice/bench/stats"
	"sluice/bench/wire"
)

// generator are the workers with a connection to each target. Its methods are called by one goroutine.
type generator struct {
	load      *Load
	endpoints []*wire.Endpoint
	weights   []int
	scenarios []Scenario
	material  *material
	workers   []*worker
	lanes     []*lane
	calm      float64      // mean microseconds of an answer while the targets had nothing else to do; 0: not known
	toldLimit atomic.Int64 // what answers say of the limit that applies
	toldWait  atomic.Int64 // and its window
}

// worker sends one request at a time.
type worker struct {
	links      []*wire.Conn
	lane       *lane
	random     *rand.Rand
	choose     chooser // of operations
	operations []operation
	buffer     []byte
}

func newGenerator(l *Load) (*generator, error) {
	g := &generator{load: l}
	for _, base := range l.Targets {
		e, err := wire.NewEndpoint(base, l.Trust)
		if err != nil {
			return nil, err
		}
		g.endpoints = append(g.endpoints, e)
	}
	for _, s := range l.Mix {
		scenario, _ := findScenario(s.Scenario)
		g.scenarios, g.weights = append(g.scenarios, scenario), append(g.weights, s.Weight)
	}
	lanes := 2 * runtime.GOMAXPROCS(0)
	if l.MaxP99 == 0 {
		lanes = min(lanes, l.Concurrency) // a search may need more connections
	}
	for range lanes {
		g.lanes = append(g.lanes, &lane{
			filling: newCountSet(len(g.endpoints), len(g.scenarios)), spare: newCountSet(len(g.endpoints), len(g.scenarios)),
		})
	}
	g.connections(l.Concurrency)
	return g, nil
}

// connections makes it so many to each target, or leaves it at more.
func (g *generator) connections(n int) {
	for i := len(g.workers); i < n; i++ {
		w := &worker{lane: g.lanes[i%len(g.lanes)], random: rand.New(rand.NewPCG(g.load.Seed, uint64(i)))}
		for _, e := range g.endpoints {
			link := wire.NewConn(e, g.load.Timeout)
			link.Policies = map[string]bool{}
			w.links = append(w.links, link)
		}
		g.workers = append(g.workers, w)
		if g.material != nil {
			g.equipOne(w)
		}
	}
}

// grow doubles the connections as far as this program may; false if it has all that it can.
func (g *generator) grow() bool {
	n := min(2*len(g.workers), option.MaxConcurrency)
	if n == len(g.workers) || checkFiles(n, len(g.endpoints)) != nil {
		return false
	}
	g.connections(n)
	return true
}

// most says why grow cannot go on.
func (g *generator) most() string {
	if err := checkFiles(min(2*len(g.workers), option.MaxConcurrency), len(g.endpoints)); err != nil {
		return "may not open more: " + err.Error()
	}
	return "opens no more than that"
}

// equip makes the operations of what has been prepared.
func (g *generator) equip(m *material) {
	g.material = m
	for _, w := range g.workers {
		g.equipOne(w)
	}
}

func (g *generator) equipOne(w *worker) {
	w.operations = nil
	for _, s := range g.scenarios {
		o := s.make(g.load, g.material, w.random)
		if o.judge == nil {
			o.judge = byStatus
		}
		w.operations = append(w.operations, o)
	}
	w.choose = weighted(g.weights, w.random)
}

// policies returns the limits that any response has named, and reports whether any has shown a balance.
func (g *generator) policies() (names []string, prepaid bool) {
	all := map[string]bool{}
	for _, w := range g.workers {
		for _, l := range w.links {
			maps.Copy(all, l.Policies)
			prepaid = prepaid || l.Prepaid
		}
	}
	return slices.Sorted(maps.Keys(all)), prepaid
}

func (g *generator) close() {
	for _, w := range g.workers {
		for _, l := range w.links {
			l.Close()
		}
	}
}

// Bounds of finding out how quick an idle target is, for each scenario.
const (
	calmRequests = 15
	calmTime     = 250 * time.Millisecond
)

// settle measures how long answers take while the targets have nothing else to do: one request after the other.
func (g *generator) settle(ctx context.Context) {
	sum, weights := 0.0, 0
	for i, weight := range g.weights {
		var took []float64
		for begun := time.Now(); len(took) < calmRequests && time.Since(begun) < calmTime; {
			sent := time.Now()
			if o := g.send(g.workers[0], len(took)%len(g.endpoints), i); o.kind != "" || ctx.Err() != nil {
				return // it is not known
			}
			took = append(took, micros(float64(time.Since(sent))))
		}
		sum += stats.SpreadOf(took).Median * float64(weight)
		weights += weight
	}
	g.calm = sum / float64(weights)
}

// reach connects to each target once, so that one that is not there is told before anything else is done.
func (g *generator) reach() error {
	var errs []error
	for i, e := range g.endpoints {
		if err := g.workers[0].links[i].Open(time.Now()); err != nil {
			errs = append(errs, fmt.Errorf("target %s cannot be reached: %w", e.Base, apiclient.Explain(errors.Unwrap(err), e.Base)))
		}
		g.workers[0].links[i].Used = time.Now()
	}
	return errors.Join(errs...)
}

// gone says which targets went away during the measurement; "": none.
func (g *generator) gone(r *Report) string {
	last := &r.Steps[len(r.Steps)-1]
	var names []string
	for i, n := range last.Nodes {
		if !slices.ContainsFunc(n.Errors, func(e ErrorCount) bool { return e.Kind == wire.KindConnect || e.Kind == wire.KindClosed }) {
			continue
		}
		l := wire.NewConn(g.endpoints[i], g.load.Timeout)
		if l.Open(time.Now()) != nil {
			names = append(names, n.Name)
		}
		l.Close()
	}
	if len(names) == 0 {
		return ""
	}
	return "at its end nothing listened any more at " + strings.Join(names, ", ")
}

// step measures one rate, or a closed loop for 0, after its warm-up. On an error the step holds what was measured.
func (g *generator) step(ctx context.Context, rate float64, round int) (*Step, error) {
	what := "as fast as responses arrive"
	if rate > 0 {
		what = report.Rate(rate) + " requests/s"
	}
	if g.load.Rounds > 1 {
		what += fmt.Sprintf(", round %d of %d", round, g.load.Rounds)
	}
	if g.load.Warmup > 0 {
		g.load.Progress(Progress{Doing: what + ", warm-up"})
		if _, err := g.run(ctx, rate, g.load.Warmup, nil); err != nil {
			return nil, err
		}
	}
	g.load.Progress(Progress{Doing: what})
	g.load.Progress(Progress{Begun: true})
	c := newCollector(g)
	before := g.load.usage(ctx)
	run, err := g.run(ctx, rate, g.load.Duration, c)
	step := c.step(g, rate, round, run)
	step.Usage = usageBetween(before, g.load.usage(ctx))
	for _, u := range step.Usage {
		step.NodeMicros += 1e6 * u.Busy * run.seconds / float64(max(step.Requests, 1))
	}
	if step.Requests > 0 {
		g.load.Progress(Progress{Step: step})
	}
	return step, err
}

// passed is what a run tells apart from what the lanes hold.
type passed struct {
	seconds float64 // until the last answer
	sending float64 // seconds in which requests were sent
	unsent  int64
	client  ClientSide
}

// span returns the seconds over which responses count: until the last one, or until the end of sending if that is later.
func (p passed) span() float64 { return max(p.seconds, p.sending) }

// run sends for so long. c is nil for a warm-up: what lanes hold after it is thrown away.
func (g *generator) run(ctx context.Context, rate float64, length time.Duration, c *collector) (passed, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	before := cpuTime()
	start := time.Now()
	r := &round{start: start, end: start.Add(length), done: ctx.Done(), connections: int64(len(g.workers)), forgiving: g.load.MaxP99 > 0}
	r.pacer.late = newHistogram()
	var group sync.WaitGroup
	if rate > 0 {
		r.plan = schedule{rate: rate, length: length}
		r.due = make(chan dueRequest, 1<<16)
		group.Go(func() { r.pace() })
	}
	for i, w := range g.workers {
		group.Go(func() { g.work(w, r, i) })
	}
	finished, still := make(chan struct{}), make(chan time.Duration, 1)
	go func() { still <- watch(finished) }()
	go func() {
		group.Wait()
		close(finished)
	}()
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			at := time.Since(start).Seconds()
			// A tick soon after a late one would report the same Second again.
			if c != nil && c.since(at) >= shortestSecond {
				second := c.collect(g, at)
				g.load.Progress(Progress{Second: second, Latencies: c.latest})
			}
			continue
		case <-finished:
		}
		break
	}
	took := passed{seconds: time.Since(start).Seconds()}
	took.sending = min(took.seconds, length.Seconds())
	took.client = r.clientSide(before, cpuTime(), took.seconds)
	took.client.StoodStillMillis = float64(<-still) / 1e6
	if c == nil {
		discard := newCountSet(len(g.endpoints), len(g.scenarios))
		for _, l := range g.lanes {
			l.take(discard)
		}
		return took, context.Cause(ctx)
	}
	if rate > 0 && ctx.Err() == nil {
		took.sending = length.Seconds() // the last request is due one interval before the end
		// Requests that were due and never sent count with the time that they have waited: left out, they would make an
		// overloaded target look fast.
		shift := r.pacer.shift
		due := r.plan.due(min(time.Since(start), length).Nanoseconds() - shift)
		took.unsent = max(due-r.finished.Load(), 0)
		c.overdue(r.plan, due-took.unsent, due, int64(took.seconds*float64(time.Second))-shift)
	}
	c.collect(g, took.span())
	return took, context.Cause(ctx)
}

// round is what pacer and workers of one run share.
type round struct {
	start, end  time.Time
	done        <-chan struct{}
	plan        schedule
	due         chan dueRequest // requests whose time has come; nil for a closed loop
	connections int64
	// forgiving moves the schedule by the time in which this program did not run. Otherwise requests of that time are sent
	// late, all at once, and count from when they were due.
	forgiving bool
	finished  atomic.Int64
	pacer     pacing
}

// dueRequest is when a request was meant to be sent, in nanoseconds after the start, and to which target.
type dueRequest struct {
	intended int64
	target   int
}

// pace hands requests out when they are due. It sleeps in the system, not in the runtime, whose timers are up to a
// millisecond late on an idle machine. Where the workers do not keep up it waits for them, and the requests for it: they
// count from when they were due.
func (r *round) pace() {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	defer close(r.due)
	end := time.NewTimer(time.Until(r.end))
	defer end.Stop()
	p := &r.pacer
	last := int64(0) // when the clock was last looked at, and what was slept on purpose
	freed := int64(0)
	for i := range r.plan.count() {
		var now, intended int64
		for {
			now = int64(time.Since(r.start))
			if gap := now - last; r.forgiving && gap > int64(longestStep) {
				p.shift += gap
			}
			last = now
			intended = r.plan.at(i) + p.shift
			wait := intended - now
			if wait <= 0 {
				break
			}
			select {
			case <-r.done:
				return
			default:
			}
			if now > int64(r.end.Sub(r.start)) {
				return
			}
			wait = min(wait, int64(50*time.Millisecond))
			sleep(time.Duration(wait))
			last += wait
		}
		record(p.late, now-max(intended, freed))
		inFlight := p.handed - r.finished.Load()
		if inFlight >= r.connections {
			p.waited++
		}
		p.inUse = max(p.inUse, min(inFlight+1, r.connections))
		p.handed++
		next := dueRequest{intended, int(i)}
		select {
		case r.due <- next:
			continue
		default:
		}
		select {
		case r.due <- next:
			last = int64(time.Since(r.start))
			freed = last
		case <-end.C:
			return
		case <-r.done:
			return
		}
	}
}

// clientSide sums up what this program did in a run that has ended.
func (r *round) clientSide(before, after processorTime, seconds float64) ClientSide {
	c := ClientSide{Connections: int(r.connections), InUse: int(r.connections), Waited: r.pacer.waited, Cores: (after.own - before.own) / seconds}
	if r.due != nil {
		c.InUse, c.LateMicros = int(r.pacer.inUse), micros(float64(r.pacer.late.ValueAtQuantile(99)))
	}
	if all := after.machine - before.machine; all > 0 {
		busy := (after.busy - before.busy) / all
		c.MachineBusy = &busy
	}
	return c
}

// refusedPause keeps a closed loop from spinning against a target that is not there.
const refusedPause = 10 * time.Millisecond

// work sends until the end.
func (g *generator) work(w *worker, r *round, index int) {
	next := index // in a closed loop, the target
	for {
		var intended int64
		if r.due != nil {
			d, more := <-r.due
			if !more {
				return
			}
			intended, next = d.intended, d.target
		}
		select {
		case <-r.done:
			return
		default:
		}
		sent := time.Since(r.start)
		if r.start.Add(sent).After(r.end) {
			if r.due == nil {
				return
			}
			continue // drain what was due
		}
		if r.due == nil {
			intended = int64(sent)
		}
		node := next % len(w.links)
		next++
		operation := w.choose()
		o := g.send(w, node, operation)
		done := time.Since(r.start)
		w.lane.note(node, operation, intended, int64(sent), int64(done), o)
		r.finished.Add(1)
		if o.kind == wire.KindConnect && r.due == nil {
			time.Sleep(refusedPause)
		}
	}
}

// send sends one request to a target.
func (g *generator) send(w *worker, node, index int) outcome {
	operation := &w.operations[index]
	l := w.links[node]
	w.buffer = operation.render(w.buffer[:0], l.Endpoint.Host)
	a, err := l.Exchange(w.buffer)
	if err != nil {
		var failed *wire.Error
		errors.As(err, &failed)
		return outcome{kind: failed.Kind, err: failed.Err}
	}
	if a.Limit > 0 && a.Limit != g.toldLimit.Load() {
		g.toldLimit.Store(a.Limit)
		g.toldWait.Store(a.Window)
	}
	o := operation.judge(a)
	if o.kind != "" && o.err == nil {
		o.err = statusProblem(a)
	} else if o.kind == "" && operation.keep != nil && !o.refused {
		operation.keep(a.Body)
	}
	return o
}
