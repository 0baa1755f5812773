package history

import (
	"encoding/binary"
	"maps"
	"math"
	"slices"
	"time"

	"sluice/authapi/base/histogram"
)

// kind says how the nodes' values of a series are put together. The numbers are on the wire.
type kind uint8

const (
	summed   kind = 0
	slowest  kind = 1
	byPolicy kind = 2 // summed
)

const (
	// maxPolicies bounds the policies with a series of their own. The refusals of further ones are counted as otherPolicies.
	maxPolicies   = 12
	otherPolicies = "(other)"
)

type seriesID struct {
	kind kind
	name string
}

// ring holds the last size steps of every series. Step n begins at the Unix time n*step.
type ring struct {
	step, size int64     // they never change
	steps      []int64   // which step each place holds
	seconds    []float32 // how much of each step was measured
	series     map[seriesID][]float32
	policies   map[string]int64 // the last step with a refusal, for the policies that have a series

	base  *Reading // from the beginning of the running step
	since time.Time
}

func newRing(step, size int64) *ring {
	return &ring{
		step: step, size: size, steps: make([]int64, size), seconds: make([]float32, size),
		series: map[seriesID][]float32{}, policies: map[string]int64{},
	}
}

func (r *ring) place(step int64) int64 { return (step%r.size + r.size) % r.size }

// record writes what has happened so far in the running step. If that step is over, the next one begins.
func (r *ring) record(now time.Time, next *Reading) {
	step, seconds := r.since.Unix()/r.step, now.Sub(r.since).Seconds()
	if r.base != nil && seconds >= 0 {
		if seconds < 1 { // too short for a rate
			return
		}
		r.write(step, seconds, next)
		if now.Unix()/r.step == step {
			return
		}
	}
	r.base, r.since = next, now
}

func (r *ring) write(step int64, seconds float64, next *Reading) {
	at := r.place(step)
	r.steps[at] = step
	r.seconds[at] = float32(seconds)
	for _, values := range r.series {
		values[at] = 0
	}
	add := func(k kind, name string, value float64) {
		id := seriesID{k, name}
		if r.series[id] == nil {
			r.series[id] = make([]float32, r.size)
		}
		r.series[id][at] += float32(value)
	}
	for name, n := range next.Counters {
		add(summed, name, max(n-r.base.Counters[name], 0)/seconds) // a counter falls if a route is removed
	}
	for name, n := range next.Levels {
		add(summed, name, n)
	}
	for name, q := range next.Quantiles {
		add(slowest, name, q.since(r.base.Quantiles[name].Of))
	}
	for name, last := range r.policies {
		if step-last >= r.size {
			delete(r.policies, name)
			delete(r.series, seriesID{byPolicy, name})
		}
	}
	for _, name := range slices.Sorted(maps.Keys(next.Refused)) {
		if n := next.Refused[name] - r.base.Refused[name]; n > 0 {
			if _, known := r.policies[name]; !known && len(r.policies) >= maxPolicies {
				name = otherPolicies
			}
			r.policies[name] = step
			add(byPolicy, name, n/seconds)
		}
	}
}

// since returns the quantile of what was observed after an earlier reading, or NaN if nothing was. It interpolates within a bucket.
func (q Quantile) since(earlier histogram.Reading) float64 {
	counts, total := slices.Clone(q.Of.Counts), uint64(0)
	for i := range counts {
		if i < len(earlier.Counts) {
			counts[i] -= min(earlier.Counts[i], counts[i])
		}
		total += counts[i]
	}
	if total == 0 {
		return math.NaN()
	}
	rank, low := q.Q*float64(total), 0.0
	for i, bound := range q.Of.Bounds {
		n := float64(counts[i])
		if rank <= n {
			return low + (bound.Seconds()-low)*rank/n
		}
		rank, low = rank-n, bound.Seconds()
	}
	return low
}

// columns returns the part of the ring that req asks for.
func (r *ring) columns(req request) []column {
	var list []column
	for id, values := range r.series {
		if id.kind != byPolicy && len(req.Series) > 0 && !slices.Contains(req.Series, id.name) {
			continue
		}
		list = append(list, column{id.kind, id.name, r.pack(values, req)})
	}
	return list
}

// pack returns the values of the steps that req asks for, in the form of column.Values.
func (r *ring) pack(values []float32, req request) []byte {
	packed := make([]byte, 0, 4*req.Count)
	for i := range req.Count {
		value := float32(math.NaN())
		if at := r.place(req.First + i); r.steps[at] == req.First+i {
			value = values[at]
		}
		packed = binary.LittleEndian.AppendUint32(packed, math.Float32bits(value))
	}
	return packed
}

// unpack returns the value of step i in a result of pack.
func unpack(packed []byte, i int) float64 {
	return float64(math.Float32frombits(binary.LittleEndian.Uint32(packed[4*i:])))
}
