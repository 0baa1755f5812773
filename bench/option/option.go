// Package option validates the options that all measurements share. A measurement collects every problem and returns them
// together in one [Error], before it sends a request.
package option

import (
	"net/url"
	"strings"
	"time"
)

// Defaults and bounds that all measurements share.
const (
	DefaultTimeout = 5 * time.Second // of one request

	MaxTargets     = 64
	MaxLimit       = int64(1_000_000)
	MaxWindow      = int64(3600) // seconds
	MaxConcurrency = 4096
)

// Error lists everything that is wrong with the options of a measurement.
type Error struct{ err error }

// NewError returns an *Error that wraps err.
func NewError(err error) error { return &Error{err} }

func (e *Error) Error() string { return e.err.Error() }

// Unwrap returns the problems.
func (e *Error) Unwrap() error { return e.err }

// CheckRange calls wrong if v is not between low and up, inclusive.
func CheckRange[T int | int64 | time.Duration](wrong func(string, ...any), name string, v, low, up T) {
	if v < low || v > up {
		wrong("%s: want %v to %v, not %v", name, low, up, v)
	}
}

// CheckTargets calls wrong for each target that is not a base URL. It rewrites the others in place as scheme://host.
func CheckTargets(targets []string, wrong func(string, ...any)) {
	if len(targets) == 0 || len(targets) > MaxTargets {
		wrong("targets: want 1 to %d, not %d", MaxTargets, len(targets))
	}
	for i, target := range targets {
		u, err := url.Parse(target)
		if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || u.RawQuery != "" || u.User != nil || strings.Trim(u.Path, "/") != "" {
			wrong("targets: want http://HOST:PORT or https://HOST:PORT, not %q", target)
			continue
		}
		targets[i] = u.Scheme + "://" + u.Host
	}
}
