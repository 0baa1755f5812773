package history

import (
	"encoding/json"
	"fmt"
	"net/url"
	"testing"
	"time"

	"sluice/authapi/base/histogram"
	"sluice/node/cluster/peer"
	"sluice/node/datadir"
)

// steady is a cluster of one node that gets three requests a second.
type steady struct {
	*Recorder
	now      time.Time
	requests float64
	policies int // each refuses every request
	took     *histogram.Histogram
}

func (*steady) Members() []datadir.Member    { return nil }
func (*steady) NodeNames() map[string]string { return nil }

func newSteady() *steady {
	s := &steady{now: time.Unix(1_800_000_000, 0), took: histogram.New([]time.Duration{time.Second, 2 * time.Second})}
	s.Recorder = New(func() time.Time { return s.now }, new(peer.Client), s)
	s.Start(func() Reading {
		r := Reading{Counters: map[string]float64{"n": s.requests}, Refused: map[string]float64{}, Quantiles: map[string]Quantile{"p": {0.99, s.took.Read()}}}
		for i := range s.policies {
			r.Refused[fmt.Sprint(i)] = s.requests
		}
		return r
	})
	return s
}

func (s *steady) pass(seconds int) {
	s.now, s.requests = s.now.Add(time.Duration(seconds)*time.Second), s.requests+3*float64(max(seconds, 0))
	s.sample()
}

func (s *steady) last(t *testing.T, span string, seconds int64) Report {
	t.Helper()
	r, err := s.Cluster(t.Context(), url.Values{"range": {span}, "since": {fmt.Sprint(s.now.Unix() - seconds)}})
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func wantJSON(t *testing.T, v any, want string) {
	t.Helper()
	if got, err := json.Marshal(v); string(got) != want {
		t.Errorf("got %s (%v), want %s", got, err, want)
	}
}

func TestRecorder_RatesQuantilesAndSums(t *testing.T) {
	t.Parallel()
	s := newSteady()
	s.took.Observe(0, 1500*time.Millisecond)
	s.pass(10)
	s.pass(10)
	s.took.Observe(0, time.Millisecond)
	s.pass(4)
	r := s.last(t, "hour", 30)
	wantJSON(t, r.Series, `{"n":[null,3,3,3],"p":[null,1.99,null,0.99]}`)
	wantJSON(t, s.last(t, "week", 0).Series, `{"n":[3],"p":[1.98]}`)
	wantJSON(t, r.Counts, `{"n":[0,30,30,12]}`)
	wantJSON(t, s.last(t, "week", 0).Counts, `{"n":[72]}`)
	r.add(s.hour.columns(request{First: r.Times[1] / 10, Count: 4})) // like a node that began a step earlier
	wantJSON(t, r.Series, `{"n":[3,6,6,3],"p":[1.99,1.99,0.99,0.99]}`)
}

func TestRecorder_BoundedOverJumpsOfTheClock(t *testing.T) {
	t.Parallel()
	s := newSteady()
	s.policies = maxPolicies + 5
	for range 400 {
		s.pass(10)
	}
	r := s.last(t, "hour", 1e6)
	if len(r.Times) != 360 || len(r.RefusedByPolicy) != maxPolicies+1 || r.RefusedByPolicy[otherPolicies][0] != 15 {
		t.Errorf("%d steps, %d policies, others %v", len(r.Times), len(r.RefusedByPolicy), r.RefusedByPolicy[otherPolicies])
	}
	wantJSON(t, r.RefusedCounts[otherPolicies][:1], `[150]`)
	s.policies = 0
	for _, jump := range []int{7200, -86405} {
		s.pass(jump)
		s.pass(5)
		r = s.last(t, "hour", 20)
		wantJSON(t, r.Series["n"], `[null,null,3]`)
		wantJSON(t, r.RefusedByPolicy, `{}`)
	}
}

func FuzzCluster(f *testing.F) {
	f.Add("range=week&since=-9223372036854775808&series=n,,p", int64(-1), int64(5), []byte{0, 0, 0x80, 0x7f, 1})
	f.Add("since=9223372036854775807", int64(1<<63-1), int64(-1), []byte{})
	f.Fuzz(func(t *testing.T, text string, first, count int64, values []byte) {
		s := newSteady()
		s.pass(5)
		s.serve(t.Context(), "", request{First: first, Count: count})
		query, _ := url.ParseQuery(text)
		r, err := s.Cluster(t.Context(), query)
		if err != nil {
			return
		}
		r.add([]column{{kind(count), "n", values}})
		r.addCounts(reply{Columns: []column{{kind(count), "n", values}}, Seconds: values[len(values)/2:]}, s.isCounter)
		if _, err := json.Marshal(r); err != nil || len(r.Times) == 0 || len(r.Times) > 2016 {
			t.Errorf("%d steps: %v", len(r.Times), err)
		}
	})
}
