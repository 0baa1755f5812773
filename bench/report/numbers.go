package report

import (
	"math"
	"strconv"
	"strings"
)

// Count writes a whole number as 1,234,567.
func Count(n int64) string {
	digits := strconv.FormatInt(n, 10)
	sign := ""
	if digits[0] == '-' {
		sign, digits = "-", digits[1:]
	}
	for i := len(digits) - 3; i > 0; i -= 3 {
		digits = digits[:i] + "," + digits[i:]
	}
	return sign + digits
}

// Rate writes how many a second: whole from 10 on, with three digits below.
func Rate(rate float64) string {
	if math.Abs(rate) >= 10 {
		return Count(int64(math.Round(rate)))
	}
	return Digits(rate)
}

// Millis writes microseconds as milliseconds, the unit of every latency, with three digits or more.
func Millis(micros float64) string { return MillisNumber(micros) + " ms" }

// MillisNumber is Millis without the unit.
func MillisNumber(micros float64) string {
	if ms := micros / 1e3; ms < 1000 {
		return Digits(ms)
	}
	return Count(int64(math.Round(micros / 1e3)))
}

// Seconds is like Rate, for seconds.
func Seconds(seconds float64) string {
	if seconds < 1000 {
		return Digits(seconds)
	}
	return Count(int64(math.Round(seconds)))
}

// Digits writes a number below 1,000 with three digits, and never more than three after the point.
func Digits(v float64) string {
	places := 3
	for limit := 1.0; limit <= 100 && math.Abs(v) >= limit && places > 0; limit *= 10 {
		places--
	}
	text := strconv.FormatFloat(v, 'f', places, 64)
	if strings.Contains(text, ".") {
		text = strings.TrimRight(strings.TrimRight(text, "0"), ".")
	}
	return text
}

// Plural writes a count with its noun: "1 node", "3 nodes".
func Plural(n int, one string) string {
	if n == 1 {
		return "1 " + one
	}
	return strconv.Itoa(n) + " " + one + "s"
}
