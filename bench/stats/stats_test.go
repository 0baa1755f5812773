package stats

import "testing"

func TestJudge_ExcludesChance(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		shares []float64
		want   Verdict
	}{
		{[]float64{0.5}, Kept}, {[]float64{3}, Unclear}, {nil, Unclear}, {[]float64{2, 2.1, 1.9}, Exceeded}, {[]float64{0.7, 9, 3}, Unclear}, {[]float64{0.7, 0.8, 0.9}, Kept},
	} {
		if got := Judge(test.shares); got != test.want {
			t.Errorf("%v: got %s, want %s", test.shares, got, test.want)
		}
	}
}
