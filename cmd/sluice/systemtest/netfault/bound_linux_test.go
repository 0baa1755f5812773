package netfault

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"sluice/bench/accuracy"
)

// bound is what may have been admitted at most.
type bound struct {
	clocks clocks
	// excess is what may be admitted beyond the limit of a bucket.
	excess func(*bucket) int64
}

// verify judges the admissions of each bucket by the rule of sliding windows.
func verify(answers []answer, b bound) (buckets, admitted int, problems []string) {
	byBucket, forResets := map[*bucket][]accuracy.Sample{}, map[*bucket][]accuracy.Sample{}
	for _, a := range answers {
		if a.status == http.StatusOK {
			admitted++
			least, most := b.clocks.offsets(a)
			sent, got := a.sent.Add(least), a.got.Add(most)
			sample := accuracy.Sample{Outcome: accuracy.Admitted, Reset: a.end, Sent: sent.UnixMicro(), Received: got.UnixMicro()}
			byBucket[a.bucket] = append(byBucket[a.bucket], sample)
			// A unit counts from the latest time that its node has seen, up to the end of the window's sixteenth. That excuses no admission.
			sample.Received += min(b.clocks.setBack(a, got), a.bucket.window/16).Microseconds()
			forResets[a.bucket] = append(forResets[a.bucket], sample)
		}
	}
	for bucket, samples := range byBucket {
		rule := accuracy.Rule{Limit: bucket.limit, Window: int64(bucket.window / time.Second), Sliding: true}
		if b.excess != nil {
			rule.Limit += b.excess(bucket)
		}
		over := accuracy.Check(rule, accuracy.Bounds{}, samples).Over()
		misnamed := accuracy.Check(rule, accuracy.Bounds{}, forResets[bucket]).Misnamed
		if over > 0 || misnamed > 0 {
			problems = append(problems, fmt.Sprintf("%s (%d in %v): %v too many, %d with an impossible reset", bucket.name, rule.Limit, bucket.window, over, misnamed))
		}
	}
	return len(byBucket), admitted, problems
}

// TestVerify shows that the check finds one request too many.
func TestVerify(t *testing.T) {
	b := &bucket{name: "b", limit: 10, window: 10 * time.Second}
	at := func(seconds float64, end int64, n int) (out []answer) {
		for range n {
			now := time.Unix(0, int64(seconds*1e9))
			out = append(out, answer{bucket: b, status: http.StatusOK, sent: now, got: now, end: end})
		}
		return out
	}
	setBack := func(by time.Duration) bound {
		return bound{clocks: clocks{[]clockStep{{offset: -by, begun: time.Unix(105, 0), done: time.Unix(105, 0)}}}}
	}
	for _, c := range []struct {
		name    string
		answers []answer
		bound   bound
		wrong   bool
	}{
		{name: "all in one window", answers: at(100, 110, 10)},
		{name: "one too many", answers: at(100, 110, 11), wrong: true},
		{name: "it has slid out", answers: append(at(100, 110, 10), at(110, 120, 10)...)},
		{name: "too early", answers: append(at(100, 110, 10), at(109.9, 120, 1)...), wrong: true},
		{name: "a clock ahead", answers: append(at(100, 110, 10), at(109.9, 120, 1)...), bound: bound{clocks: clocks{[]clockStep{{offset: time.Second / 10, done: time.Unix(105, 0)}}}}},
		{name: "an excess allowed", answers: at(100, 110, 14), bound: bound{excess: func(*bucket) int64 { return 4 }}},
		{name: "an excess too large", answers: at(100, 110, 15), bound: bound{excess: func(*bucket) int64 { return 4 }}, wrong: true},
		{name: "no such window", answers: at(100, 111, 1), wrong: true},
		{name: "a clock set back", answers: at(105.1, 115, 1), bound: setBack(1500 * time.Millisecond)},
		{name: "a clock that has caught up", answers: at(107.4, 117, 1), bound: setBack(1500 * time.Millisecond), wrong: true},
		{name: "later than a sixteenth", answers: at(105.1, 115, 1), bound: setBack(4 * time.Second), wrong: true},
		{name: "too early by a clock set back", answers: append(at(94, 104, 10), at(105.1, 114, 1)...), bound: setBack(1500 * time.Millisecond), wrong: true},
	} {
		if _, _, problems := verify(c.answers, c.bound); (len(problems) > 0) != c.wrong {
			t.Errorf("%s: got %q, want problems: %v", c.name, problems, c.wrong)
		}
	}
}
