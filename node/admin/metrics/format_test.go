package metrics_test

import (
	"cmp"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"sluice/node/nodetest"
)

// Operators need the metrics most when a node does not come up. Then neither Raft nor the limiter is there to be asked.
func TestMetrics_BeforeTheClusterIsFormed(t *testing.T) {
	t.Parallel()
	c := nodetest.New(t, 2, nodetest.WithConfig(nodetest.Admin))
	c.Absent(1)
	got := nodetest.ReadMetrics(t, nodetest.AdminText(t, c.Start(0), "/metrics"))
	for sample, want := range map[string]float64{
		`sluice_ready{}`: 0, `sluice_check_failing{check="cluster"}`: 1, `sluice_raft_has_leader{}`: 0, `sluice_state_age_seconds{}`: -1,
	} {
		if value, ok := got.Samples[sample]; !ok || value != want {
			t.Errorf("%s: got %v (present: %t), want %v", sample, value, ok, want)
		}
	}
	for _, sample := range []string{"sluice_horizon_ahead_seconds{}", "sluice_limit_incarnation{}"} {
		if value, ok := got.Samples[sample]; ok {
			t.Errorf("%s: got %v, want no sample", sample, value)
		}
	}
}

// Prometheus computes quantiles from buckets that count cumulatively and end with +Inf, which equals the count.
func TestMetrics_HistogramsAreCumulative(t *testing.T) {
	t.Parallel()
	n := nodetest.Start(t, 1, nodetest.WithConfig(nodetest.Admin)).Members[0].Node
	nodetest.MustRegister(t, n, "anna")
	nodetest.Text(t, n.HTTPAddr(), "/api/v1/auth/me")
	samples := nodetest.ReadMetrics(t, nodetest.AdminText(t, n, "/metrics")).Samples

	type bucket struct{ bound, count float64 }
	series := map[string][]bucket{} // by the name of the count's sample
	le := regexp.MustCompile(`,?\ble="([^"]*)"`)
	for sample, value := range samples {
		if m := le.FindStringSubmatch(sample); m != nil {
			bound, err := strconv.ParseFloat(m[1], 64)
			if err != nil {
				t.Errorf("%s: %v", sample, err)
			}
			count := strings.Replace(le.ReplaceAllString(sample, ""), "_bucket{", "_count{", 1)
			series[count] = append(series[count], bucket{bound, value})
		}
	}
	observed := 0.0
	for count, buckets := range series {
		slices.SortFunc(buckets, func(a, b bucket) int { return cmp.Compare(a.bound, b.bound) })
		last := buckets[len(buckets)-1]
		rising := slices.IsSortedFunc(buckets, func(a, b bucket) int { return cmp.Compare(a.count, b.count) })
		if !rising || !math.IsInf(last.bound, 1) || last.count != samples[count] {
			t.Errorf("%s is %v, and its buckets are %v", count, samples[count], buckets)
		}
		observed += last.count
	}
	if observed == 0 {
		t.Error("no histogram has counted anything")
	}
}
