package accuracy

import (
	"cmp"
	"slices"
	"time"
)

// Outcome is the result of one request.
type Outcome uint8

const (
	// Admitted means a 2xx answer.
	Admitted Outcome = iota + 1
	// Refused means a 429.
	Refused
	// Undecided means a 503: the node could not decide and counted nothing.
	Undecided
	// Failed means no answer, or an answer unrelated to the limit.
	Failed
)

// Sample is one request and its outcome.
type Sample struct {
	Outcome  Outcome
	Waited   bool  // the decision waited for a message; only if Debug is set
	Debug    bool  // the node said whether it waited
	Node     int   // which target
	Reset    int64 // X-RateLimit-Reset: Unix seconds; 0: not said
	Sent     int64 // Unix microseconds, just before sending
	Received int64 // Unix microseconds, just after the answer; at least Sent
}

// Rule is a limit as the checker knows it.
type Rule struct {
	Limit   int64 // units, 1 to 1e6
	Window  int64 // seconds, 1 to 3600
	Sliding bool  // sliding_window, otherwise fixed_window
	Burst   int64 // capacity of a token_bucket, 1 to 1e6; otherwise 0
}

// Bounds is what Check has to allow for.
type Bounds struct {
	// Skew is how far the clocks of nodes and of this program may differ. It loosens the check; 0 if they share one clock.
	Skew time.Duration
	// After is how long a client has to keep asking before unused limit counts as wasted.
	After time.Duration
}

// Window is what was seen of one window.
type Window struct {
	End      int64 `json:"end"` // Unix seconds; it names the window
	Asked    int   `json:"asked"`
	Admitted int   `json:"admitted"`
	// Over is by how many units the bound was exceeded at the worst moment; not whole for token buckets.
	Over float64 `json:"over"`
	// Judged says that a client wanted more than there was, long enough for Missing to count.
	Judged bool `json:"judged"`
	// Missing is how many units such a client did not get.
	Missing int64 `json:"missing"`
}

// Judgement is what Check finds.
type Judgement struct {
	Windows []Window // by End; a token bucket has a single entry
	// Possible is how many units of a token bucket were available, if that was judged.
	Possible int64
	// Misnamed are admissions counted in a window that cannot have been the present one, or in none.
	Misnamed int
	// Unfair are refusals although the client had sent no more than its limit in the time of one window.
	Unfair int
}

// Over returns the worst excess of any window, in units; 0 if the limit held.
func (j Judgement) Over() float64 {
	worst := 0.0
	for _, w := range j.Windows {
		worst = max(worst, w.Over)
	}
	return worst
}

// Missing returns the most units missing in any judged window. ok is false if no window was judged.
func (j Judgement) Missing() (units int64, ok bool) {
	for _, w := range j.Windows {
		if w.Judged {
			units, ok = max(units, w.Missing), true
		}
	}
	return units, ok
}

const second = int64(time.Second / time.Microsecond)

// Check judges all answers about one bucket.
//
// A sliding window has a part for each millisecond, and a fixed window one. No run of so many consecutive parts admits more than the
// limit. An admission lies in one of the parts between Sent and Received. In a fixed window, that part must fit its Reset.
// A run is charged only with the admissions that must lie in it, so no correct cluster can exceed the bound.
//
// Unused limit counts as missing if the client asked for more than the limit in that window, kept asking for bounds.After, and
// was refused to the end. The amount is what was available bounds.After before the end, minus what was admitted.
//
// A token bucket has no windows, see checkTokens.
//
// Check neither changes nor keeps the samples. They may be in any order.
func Check(rule Rule, bounds Bounds, samples []Sample) Judgement {
	check := checkWindows
	if rule.Burst > 0 {
		check = checkTokens
	}
	j := check(rule, bounds, samples)
	j.Unfair = unfair(rule, bounds, samples)
	return j
}

// unfair counts the refusals that at most the limit of requests can have preceded within a window, the refused one included.
func unfair(rule Rule, bounds Bounds, samples []Sample) (count int) {
	reach := rule.Window*second + 2*bounds.Skew.Microseconds()
	if rule.Burst > 0 {
		reach += (25 * time.Millisecond).Microseconds() // a part of the bucket gains nothing while it is lent
	}
	sent, received := make([]int64, len(samples)), make([]int64, len(samples))
	for i := range samples {
		sent[i], received[i] = samples[i].Sent, samples[i].Received
	}
	slices.Sort(sent)
	slices.Sort(received)
	for i := range samples {
		if s := &samples[i]; s.Outcome == Refused {
			begun, _ := slices.BinarySearch(sent, s.Received+1)
			over, _ := slices.BinarySearch(received, s.Sent-reach+1)
			if int64(begun-over) <= min(rule.Limit, cmp.Or(rule.Burst, rule.Limit)) {
				count++
			}
		}
	}
	return count
}

func (r Rule) parts() int64 {
	if r.Sliding {
		return r.Window * 1000
	}
	return 1
}

// part returns the number of the part that holds a time in Unix microseconds. Nodes read whole milliseconds.
func (r Rule) part(micros int64) int64 { return micros / 1000 / (r.Window * 1000 / r.parts()) }

// partRange holds the earliest and the latest part in which a request can have been decided.
type partRange struct{ first, last int64 }

// place returns the parts of a sample. named is false if its Reset is not when one of them leaves the window.
func (r Rule) place(s *Sample, skew int64) (in partRange, named bool) {
	in = partRange{r.part(s.Sent - skew), r.part(s.Received + skew)}
	told := partRange{max(in.first, r.part((s.Reset-1)*second)+1-r.parts()), min(in.last, r.part(s.Reset*second)-r.parts())}
	named = told.first <= told.last
	if !named || r.Sliding { // the Resets of a sliding window are by different nodes' clocks
		return in, named
	}
	return told, true
}

func checkWindows(rule Rule, bounds Bounds, samples []Sample) (j Judgement) {
	skew := bounds.Skew.Microseconds()
	byWindow, admitted := map[int64]*tally{}, map[partRange]int64{}
	for i := range samples {
		s := &samples[i]
		if s.Outcome != Admitted && s.Outcome != Refused {
			continue
		}
		in, named := rule.place(s, skew)
		n := min(max(rule.part(s.Received), in.first), in.last) / rule.parts()
		t := byWindow[n]
		if t == nil {
			t = &tally{Window: Window{End: (n + 1) * rule.Window}, first: s.Sent}
			byWindow[n] = t
		}
		t.Asked++
		t.first, t.last = min(t.first, s.Sent), max(t.last, s.Received)
		if s.Outcome == Refused {
			t.refused = max(t.refused, s.Received)
			continue
		}
		t.Admitted++
		admitted[in]++
		t.runs = append(t.runs, in.last)
		if !named {
			j.Misnamed++
		}
	}
	inRun := runCounter(rule, admitted)
	for _, t := range byWindow {
		j.Windows = append(j.Windows, t.judge(rule, admitted, inRun, skew, bounds.After.Microseconds()))
	}
	slices.SortFunc(j.Windows, func(a, b Window) int { return cmp.Compare(a.End, b.End) })
	return j
}

// runCounter returns a function that counts the admissions which must lie in the run that ends with a part.
func runCounter(rule Rule, admitted map[partRange]int64) func(end int64) int64 {
	var enter, leave []int64 // for each admission, the end of the first run that must contain it, and of the first after those
	for in, count := range admitted {
		if in.last >= in.first+rule.parts() {
			continue
		}
		for range count {
			enter, leave = append(enter, in.last), append(leave, in.first+rule.parts())
		}
	}
	slices.Sort(enter)
	slices.Sort(leave)
	return func(end int64) int64 {
		entered, _ := slices.BinarySearch(enter, end+1)
		left, _ := slices.BinarySearch(leave, end+1)
		return int64(entered - left)
	}
}

// tally is one window on the way. Times are Unix microseconds.
type tally struct {
	Window
	first, last int64
	refused     int64   // when the last refusal arrived
	runs        []int64 // the last parts of the runs that end with one of its admissions
}

func (t *tally) judge(rule Rule, admitted map[partRange]int64, inRun func(end int64) int64, skew, after int64) Window {
	w := t.Window
	for _, end := range t.runs {
		w.Over = max(w.Over, float64(inRun(end)-rule.Limit))
	}

	// Nobody can have anything once the window is over, whatever an answer took to come.
	then := min(t.last, w.End*second) - after
	if w.Judged = t.first <= then && t.refused > then && int64(w.Asked) > rule.Limit; !w.Judged {
		return w
	}
	last := rule.part(w.End*second) - 1
	first := last
	if rule.Sliding {
		first = rule.part(then-skew) - rule.parts() + 1
	}
	w.Missing = rule.Limit
	for in, count := range admitted {
		if in.last >= first && in.first <= last {
			w.Missing = max(w.Missing-count, 0)
		}
	}
	return w
}
