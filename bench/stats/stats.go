// Package stats distinguishes a real difference from chance, given a few rounds of a measurement. All confidence intervals are two-
// sided at 95 % and use Student's t-distribution.
package stats

import (
	"fmt"
	"math"
	"slices"
)

// Verdict is the conclusion from measured figures about a bound or a change.
type Verdict string

// Verdicts. A bound is Exceeded only if the rounds exclude chance.
const (
	Kept     Verdict = "kept"
	Unclear  Verdict = "unclear"
	Exceeded Verdict = "exceeded"
)

// Judge returns the verdict on a bound. shares has one value for each round: the figure divided by the bound.
func Judge(shares []float64) Verdict {
	if len(shares) == 0 {
		return Unclear
	}
	if len(shares) == 1 {
		if shares[0] > 1 {
			return Unclear
		}
		return Kept
	}
	switch mean, low, _ := GeometricMean(shares); {
	case low > 1:
		return Exceeded
	case mean > 1:
		return Unclear
	}
	return Kept
}

// Welch returns half the width of the 95 % confidence interval of the difference of two means.
func Welch(a, b []float64) float64 {
	shareA, shareB := variance(a)/float64(len(a)), variance(b)/float64(len(b))
	both := shareA + shareB
	if both <= 0 {
		return 0
	}
	freedom := both * both / (shareA*shareA/float64(len(a)-1) + shareB*shareB/float64(len(b)-1))
	return studentT95(freedom) * math.Sqrt(both)
}

// Mean returns the arithmetic mean, or 0 for no values.
func Mean(values []float64) (sum float64) {
	for _, v := range values {
		sum += v / float64(len(values))
	}
	return sum
}

// variance is that of a sample of at least two.
func variance(values []float64) (sum float64) {
	center := Mean(values)
	for _, v := range values {
		sum += (v - center) * (v - center) / float64(len(values)-1)
	}
	return sum
}

// Logarithms returns the natural logarithm of each value.
func Logarithms(values []float64) []float64 {
	logs := make([]float64, len(values))
	for i, v := range values {
		logs[i] = math.Log(v)
	}
	return logs
}

// GeometricMean returns the geometric mean of at least two values, with its 95 % confidence interval.
func GeometricMean(values []float64) (center, low, high float64) {
	logs := Logarithms(values)
	middle, spread := Mean(logs), studentT95(float64(len(values)-1))*math.Sqrt(variance(logs)/float64(len(values)))
	return math.Exp(middle), math.Exp(middle - spread), math.Exp(middle + spread)
}

// studentT95 is the two-sided 95 % quantile of Student's t, for the degrees of freedom rounded down.
func studentT95(freedom float64) float64 {
	table := []float64{
		12.706, 4.303, 3.182, 2.776, 2.571, 2.447, 2.365, 2.306, 2.262, 2.228, 2.201, 2.179, 2.160, 2.145, 2.131, 2.120, 2.110, 2.101, 2.093, 2.086,
		2.080, 2.074, 2.069, 2.064, 2.060, 2.056, 2.052, 2.048, 2.045, 2.042,
	}
	n := int(max(math.Floor(min(freedom+1e-9, 1e6)), 1))
	switch {
	case n <= len(table):
		return table[n-1]
	case n < 40:
		return table[len(table)-1]
	case n < 60:
		return 2.021
	case n < 120:
		return 2.000
	}
	return 1.980
}

// RoundToThreeDigits rounds a positive rate to three significant digits, so that it is easy to read and to type.
func RoundToThreeDigits(rate float64) float64 {
	unit := math.Pow(10, math.Floor(math.Log10(rate))-2)
	return math.Round(math.Round(rate/unit)*unit*100) / 100
}

// Spread is the median of some values with the least and the greatest.
type Spread struct {
	Median   float64 `json:"median"`
	Least    float64 `json:"least"`
	Greatest float64 `json:"greatest"`
}

// SpreadOf returns the spread of the values, or the zero Spread for no values.
func SpreadOf(values []float64) Spread {
	if len(values) == 0 {
		return Spread{}
	}
	sorted := slices.Sorted(slices.Values(values))
	n := len(sorted)
	return Spread{Median: (sorted[(n-1)/2] + sorted[n/2]) / 2, Least: sorted[0], Greatest: sorted[n-1]}
}

// FormatSpread formats a spread as "0.75 (0.70–0.80)".
func FormatSpread(s Spread) string {
	if s == (Spread{}) {
		return "–"
	}
	return fmt.Sprintf("%.2f (%.2f–%.2f)", s.Median, s.Least, s.Greatest)
}
