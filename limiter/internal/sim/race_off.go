//go:build !race

package sim

// RaceEnabled is true if the tests were built with the race detector.
const RaceEnabled = false
