//go:build unix && !linux

package mapped

import "os"

// reserve extends f to size bytes and allocates the new disk blocks.
func reserve(f *os.File, size int64) error { return fill(f, size) }
