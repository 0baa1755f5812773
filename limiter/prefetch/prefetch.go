// Package prefetch asks the processor for memory that a request will soon need.
//
// The counters of a credential lie in several tables, and are seldom in the processor's nearest caches when its next request
// comes. Each read then takes about as long as reading the clock twice. [Line] lets such reads overlap with each other and with
// other work.
package prefetch

import "unsafe"

// Line begins to load the cache line that holds the start of *p, and does not wait for it. It reads no value, so it needs no
// lock, and p may be nil. It does nothing on processors other than amd64 and arm64.
func Line[T any](p *T) { line(unsafe.Pointer(p)) }
