//go:build unix && !linux

package mapped

import "os"

// reserve is like Reserve for an open file, but does not round size up. It extends f if f is shorter than size.
func reserve(f *os.File, unused, size int64) error { return fill(f, unused, size) }
