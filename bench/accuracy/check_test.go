package accuracy_test

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"sluice/bench/accuracy"
)

// origin is the begin of a window of ten seconds, in Unix seconds.
const origin = int64(1_800_000_000)

// at makes samples of one outcome in the window of ten seconds that begins at from (seconds after origin), decided and
// received at millis after that.
func at(outcome accuracy.Outcome, from int64, millis ...int64) []accuracy.Sample {
	var out []accuracy.Sample
	for _, ms := range millis {
		t := (origin+from)*1e6 + ms*1e3
		out = append(out, accuracy.Sample{Outcome: outcome, Reset: origin + from + 10, Sent: t, Received: t})
	}
	return out
}

// slid is at for admissions of a sliding window, at millis after origin.
func slid(count int, millis int64) []accuracy.Sample {
	t := origin*1e6 + millis*1e3
	return slices.Repeat([]accuracy.Sample{{Outcome: accuracy.Admitted, Reset: origin + 10 + (millis+999)/1000, Sent: t, Received: t}}, count)
}

// times repeats a moment.
func times(n int, millis int64) []int64 { return slices.Repeat([]int64{millis}, n) }

func TestCheck_Over(t *testing.T) {
	t.Parallel()
	fixed, sliding := accuracy.Rule{Limit: 10, Window: 10}, accuracy.Rule{Limit: 10, Window: 10, Sliding: true}
	for _, test := range []struct {
		name     string
		rule     accuracy.Rule
		skew     time.Duration
		samples  [][]accuracy.Sample
		over     float64
		misnamed int
	}{
		{name: "nothing", rule: fixed},
		{name: "the limit", rule: fixed, samples: [][]accuracy.Sample{at(accuracy.Admitted, 0, times(10, 100)...)}},
		{name: "one more", rule: fixed, samples: [][]accuracy.Sample{at(accuracy.Admitted, 0, times(11, 100)...)}, over: 1},
		{name: "refusals count nothing", rule: fixed, samples: [][]accuracy.Sample{at(accuracy.Admitted, 0, times(10, 100)...), at(accuracy.Refused, 0, times(5, 100)...),
			at(accuracy.Undecided, 0, times(5, 100)...), at(accuracy.Failed, 0, times(5, 100)...)}},
		{name: "fixed windows meet", rule: fixed, samples: [][]accuracy.Sample{at(accuracy.Admitted, 0, times(10, 9999)...), at(accuracy.Admitted, 10, times(10, 0)...)}},
		{name: "sliding windows do not", rule: sliding, samples: [][]accuracy.Sample{slid(10, 9999), slid(10, 10_000)}, over: 10},
		{name: "a window later", rule: sliding, samples: [][]accuracy.Sample{slid(10, 5600), slid(10, 15_600)}},
		{name: "a millisecond earlier", rule: sliding, samples: [][]accuracy.Sample{slid(10, 5600), slid(1, 15_599)}, over: 1},
		{name: "earlier, but for the skew", rule: sliding, skew: time.Millisecond, samples: [][]accuracy.Sample{slid(10, 5600), slid(1, 15_599)}},
		{name: "the reset tells despite the skew", rule: fixed, skew: time.Minute, samples: [][]accuracy.Sample{at(accuracy.Admitted, 0, times(11, 100)...)}, over: 1},
		{name: "only the worst run counts", rule: sliding, samples: [][]accuracy.Sample{slid(5, 0), slid(7, 5000), slid(4, 11_000)}, over: 2},
		{name: "gossiped counters: each of three nodes admits all", rule: fixed, samples: [][]accuracy.Sample{at(accuracy.Admitted, 0, times(30, 3)...)}, over: 20},
		{name: "no window named", rule: fixed, misnamed: 1, samples: [][]accuracy.Sample{{{Outcome: accuracy.Admitted, Sent: origin * 1e6, Received: origin * 1e6}}}},
		{name: "no window begins there", rule: fixed, misnamed: 1, samples: [][]accuracy.Sample{{{Outcome: accuracy.Admitted, Reset: origin + 3, Sent: origin * 1e6, Received: origin * 1e6}}}},
		{name: "a window to come", rule: fixed, misnamed: 1, samples: [][]accuracy.Sample{at(accuracy.Admitted, 0, -1)}},
		{name: "to come, but for the skew", rule: fixed, skew: time.Second, samples: [][]accuracy.Sample{at(accuracy.Admitted, 0, -1)}},
		{name: "a window gone by", rule: fixed, misnamed: 1, samples: [][]accuracy.Sample{at(accuracy.Admitted, 0, 10_001)}},
		{name: "gone by while the answer came", rule: fixed, samples: [][]accuracy.Sample{{{Outcome: accuracy.Admitted, Reset: origin + 10, Sent: (origin + 9) * 1e6, Received: (origin + 12) * 1e6}}}},
	} {
		samples := slices.Concat(test.samples...)
		for range 3 { // in any order
			j := accuracy.Check(test.rule, accuracy.Bounds{Skew: test.skew, After: time.Second}, samples)
			if j.Over() != test.over || j.Misnamed != test.misnamed {
				t.Errorf("%s: over %v, misnamed %d, want %v and %d", test.name, j.Over(), j.Misnamed, test.over, test.misnamed)
			}
			rand.Shuffle(len(samples), func(a, b int) { samples[a], samples[b] = samples[b], samples[a] })
		}
	}
}

func TestCheck_Missing(t *testing.T) {
	t.Parallel()
	fixed, sliding := accuracy.Rule{Limit: 10, Window: 10}, accuracy.Rule{Limit: 10, Window: 10, Sliding: true}
	// asked is a client that gets some at once and is refused until the end.
	asked := func(from int64, some int, until int64) []accuracy.Sample {
		out := at(accuracy.Admitted, from, times(some, 100)...)
		for ms := int64(100); ms <= until; ms += 50 {
			out = append(out, at(accuracy.Refused, from, ms)...)
		}
		return out
	}
	for _, test := range []struct {
		name    string
		rule    accuracy.Rule
		samples [][]accuracy.Sample
		judged  bool
		missing int64
	}{
		{name: "nothing", rule: fixed},
		{name: "all of it", rule: fixed, samples: [][]accuracy.Sample{asked(0, 10, 2000)}, judged: true},
		{name: "two less", rule: fixed, samples: [][]accuracy.Sample{asked(0, 8, 2000)}, judged: true, missing: 2},
		{name: "not for long enough", rule: fixed, samples: [][]accuracy.Sample{asked(0, 8, 1000)}},
		{name: "for less than the limit", rule: fixed, samples: [][]accuracy.Sample{at(accuracy.Admitted, 0, times(3, 100)...), at(accuracy.Refused, 0, 100, 2000)}},
		{name: "no wish was left open in the end", rule: fixed, samples: [][]accuracy.Sample{at(accuracy.Refused, 0, times(5, 100)...), at(accuracy.Admitted, 0, 2000, 2000, 2000, 2000, 2000, 2000)}},
		// At 12 s the client was refused for the last time. What came back until 11 s it could have had.
		{name: "sliding: what came back", rule: sliding, samples: [][]accuracy.Sample{slid(1, 700), slid(9, 5000), slid(1, 10_700), asked(10, 0, 2000)}, judged: true},
		{name: "sliding: nothing of what came back", rule: sliding, samples: [][]accuracy.Sample{slid(1, 700), slid(9, 5000), asked(10, 0, 2000)}, judged: true, missing: 1},
		{name: "sliding: not quite back", rule: sliding, samples: [][]accuracy.Sample{slid(1, 1300), slid(9, 5000), asked(10, 0, 2000)}, judged: true},
		{name: "fixed: what came back", rule: fixed, samples: [][]accuracy.Sample{at(accuracy.Admitted, 0, times(10, 1)...), asked(10, 1, 2000)}, judged: true, missing: 9},
	} {
		j := accuracy.Check(test.rule, accuracy.Bounds{After: time.Second}, slices.Concat(test.samples...))
		if missing, judged := j.Missing(); missing != test.missing || judged != test.judged {
			t.Errorf("%s: %d missing, judged %v, want %d and %v", test.name, missing, judged, test.missing, test.judged)
		}
	}
}

func TestCheck_Unfair(t *testing.T) {
	t.Parallel()
	for _, rule := range []accuracy.Rule{{Limit: 10, Window: 10}, {Limit: 10, Window: 10, Sliding: true}, {Limit: 10, Window: 10, Burst: 10}} {
		for _, c := range []struct {
			admitted  int
			refusedAt int64
			unfair    int
		}{{9, 200, 1}, {10, 200, 0}, {10, 10_099, 0}, {10, 10_130, 1}} {
			if j := accuracy.Check(rule, accuracy.Bounds{}, append(slid(c.admitted, 100), at(accuracy.Refused, 0, c.refusedAt)...)); j.Unfair != c.unfair {
				t.Errorf("%+v, %+v: %d unfair", rule, c, j.Unfair)
			}
		}
	}
}

// exact is a limiter that keeps a log of its admissions. It reads whole milliseconds.
type exact struct {
	limit, length int64 // length is in milliseconds
	fixed         bool  // an admission counts from the start of its window
	passed        []int64
}

func (e *exact) take(now int64) (reset int64, admitted bool) {
	ms := now / 1000
	if e.fixed {
		ms -= ms % e.length
	}
	e.passed = slices.DeleteFunc(e.passed, func(at int64) bool { return at <= ms-e.length })
	admitted = int64(len(e.passed)) < e.limit
	if admitted {
		e.passed = append(e.passed, ms)
	}
	return (ms + e.length + 999) / 1000, admitted
}

// TestCheck_AgainstAnExactLimiter sends random requests with random delays both ways: what an exact limiter admits is never
// too much, and one more than that in any window at its fullest is found where the delays are none.
func TestCheck_AgainstAnExactLimiter(t *testing.T) {
	t.Parallel()
	for seed := range uint64(300) {
		random := rand.New(rand.NewPCG(seed, 1))
		window := []int64{1, 2, 10}[random.IntN(3)]
		rule := accuracy.Rule{Limit: 1 + random.Int64N(40), Window: window, Sliding: true}
		delay := []int64{1, 1_000, 300_000}[random.IntN(3)]
		model := &exact{limit: rule.Limit, length: window * 1000}
		var samples []accuracy.Sample
		var last accuracy.Sample // admitted just before a refusal: the limit is full there
		full := false
		now := origin * 1e6
		for range 400 {
			now += random.Int64N(window * 1e6 / 2 / rule.Limit)
			reset, ok := model.take(now)
			s := accuracy.Sample{Outcome: accuracy.Refused, Reset: reset, Sent: now - random.Int64N(delay), Received: now + random.Int64N(delay)}
			if ok {
				s.Outcome = accuracy.Admitted
			} else {
				last, full = accuracy.Sample{Outcome: accuracy.Admitted, Reset: reset, Sent: now, Received: now}, true
			}
			samples = append(samples, s)
		}
		if j := accuracy.Check(rule, accuracy.Bounds{}, samples); j.Over() > 0 || j.Misnamed > 0 || j.Unfair > 0 {
			t.Errorf("seed %d: an exact limiter is %v over, %d misnamed, %d unfair", seed, j.Over(), j.Misnamed, j.Unfair)
		}
		if delay > 1 || !full {
			continue
		}
		if j := accuracy.Check(rule, accuracy.Bounds{}, append(samples, last)); j.Over() <= 0 {
			t.Errorf("seed %d: an admission where the exact limiter refuses was not found", seed)
		}
	}
}
