// Package readahead bounds the memory of request bodies that are read before they are forwarded.
//
// Start with [NewBudget] and [Budget.NewBuffer]. One holder gets at most an eighth of a budget. If several have filled it, the largest
// loses a body, so that a modest holder is not refused. Nothing waits for memory.
package readahead

import (
	"cmp"
	"errors"
	"io"
	"maps"
	"slices"
	"sync"
)

// Sizes are in bytes.
const (
	memoryParts = 16       // a budget is one of so many parts of the process's memory
	minBudget   = 16 << 20 // so that a holder's share takes the largest body
	maxBudget   = 64 << 20
	shares      = 8

	// MaxWhole is the longest body that a budget of whole bodies takes. Model APIs receive up to 50 MB.
	MaxWhole       = 64 << 20
	wholeParts     = 4
	maxWholeBudget = 1 << 30

	blockSize = 16 << 10 // one growing slice would take up to twice its length
	overhead  = 64 << 10 // of a body: its inflater's window and tables, and its readers
)

// ErrFull means that the holder has too much. A retry may succeed once another of its bodies is done.
var ErrFull = errors.New("too many bytes are read ahead")

// Budget is the memory of all buffers. H identifies a holder. It is safe for concurrent use.
type Budget[H comparable] struct {
	size, share int64

	mu      sync.Mutex // guards what follows, and the fields of all buffers
	used    int64
	holders map[H]*holding[H]
}

type holding[H comparable] struct {
	used    int64
	buffers []*Buffer[H] // with the oldest first
}

// NewBudget returns the budget of a process that may use so many bytes.
func NewBudget[H comparable](memory int64) *Budget[H] {
	size := min(max(memory/memoryParts, minBudget), maxBudget)
	return &Budget[H]{size: size, share: size / shares, holders: map[H]*holding[H]{}}
}

// NewWholeBudget is NewBudget for bodies of up to MaxWhole. A holder's share always takes one of them.
func NewWholeBudget[H comparable](memory int64) *Budget[H] {
	const longest = MaxWhole + blockSize + overhead
	size := min(max(memory/wholeParts, 2*longest), maxWholeBudget)
	return &Budget[H]{size: size, share: max(size/shares, longest), holders: map[H]*holding[H]{}}
}

// Buffer holds one body. It is written first, and then read. It counts from its first byte until it is read to its end, or released.
type Buffer[H comparable] struct {
	budget *Budget[H]
	holder H
	evict  func() bool

	used   int64
	blocks [][]byte
	err    error // of further reads and writes
}

// NewBuffer returns an empty buffer. evict ends the body's request, and reports whether that was still possible. Other requests call it
// under the budget's lock, so it must not block.
func (b *Budget[H]) NewBuffer(holder H, evict func() bool) *Buffer[H] {
	return &Buffer[H]{budget: b, holder: holder, evict: evict}
}

// Write implements io.Writer. After ErrFull, the buffer is released.
func (f *Buffer[H]) Write(p []byte) (n int, err error) {
	f.budget.mu.Lock()
	defer f.budget.mu.Unlock()
	for n < len(p) && f.err == nil {
		last := len(f.blocks) - 1
		if last < 0 || len(f.blocks[last]) == blockSize {
			f.growLocked()
			continue
		}
		size := min(len(p)-n, blockSize-len(f.blocks[last]))
		f.blocks[last] = append(f.blocks[last], p[n:n+size]...)
		n += size
	}
	return n, f.err
}

// growLocked adds a block, or releases the buffer with ErrFull.
func (f *Buffer[H]) growLocked() {
	b, more := f.budget, int64(blockSize)
	if b.holders[f.holder] == nil {
		b.holders[f.holder] = new(holding[H])
	}
	h := b.holders[f.holder]
	if f.used == 0 {
		h.buffers = append(h.buffers, f)
		more += overhead
	}
	f.used += more
	h.used += more
	b.used += more
	fits := h.used <= b.share
	if fits && b.used > b.size {
		fits = b.evictLocked(h.used) // any buffer frees at least what was added
	}
	if !fits {
		f.releaseLocked(ErrFull)
		return
	}
	f.blocks = append(f.blocks, make([]byte, 0, blockSize))
}

// evictLocked ends the oldest body of the largest holder that has more than so many bytes. It reports whether it has found one.
func (b *Budget[H]) evictLocked(above int64) bool {
	largestFirst := slices.SortedFunc(maps.Values(b.holders), func(x, y *holding[H]) int { return cmp.Compare(y.used, x.used) })
	for _, h := range largestFirst {
		if h.used <= above {
			break
		}
		for _, f := range h.buffers {
			evicted := f.evict()
			if evicted {
				f.releaseLocked(ErrFull)
				return true
			}
		}
	}
	return false
}

// Read implements io.Reader.
func (f *Buffer[H]) Read(p []byte) (int, error) {
	f.budget.mu.Lock()
	defer f.budget.mu.Unlock()
	if len(f.blocks) == 0 {
		return 0, cmp.Or(f.err, io.EOF)
	}
	n := copy(p, f.blocks[0])
	f.blocks[0] = f.blocks[0][n:]
	if len(f.blocks[0]) == 0 {
		f.blocks = f.blocks[1:]
	}
	if len(f.blocks) == 0 {
		f.releaseLocked(io.EOF)
	}
	return n, nil
}

// Bytes returns what was written as one slice, and leaves it to be read. While it copies, the body takes twice its memory.
func (f *Buffer[H]) Bytes() ([]byte, error) {
	f.budget.mu.Lock()
	blocks := f.blocks
	f.budget.mu.Unlock()
	whole := slices.Concat(blocks...)
	f.budget.mu.Lock()
	defer f.budget.mu.Unlock()
	if f.err != nil {
		return nil, f.err
	}
	f.blocks = [][]byte{whole}
	return whole, nil
}

// Refused reports whether the buffer has lost its bytes for lack of memory.
func (f *Buffer[H]) Refused() bool {
	f.budget.mu.Lock()
	defer f.budget.mu.Unlock()
	return errors.Is(f.err, ErrFull)
}

// Close drops what is unread. It may be called more than once, and never fails.
func (f *Buffer[H]) Close() error {
	f.budget.mu.Lock()
	defer f.budget.mu.Unlock()
	f.releaseLocked(io.ErrClosedPipe)
	return nil
}

func (f *Buffer[H]) releaseLocked(why error) {
	f.err = cmp.Or(f.err, why)
	if f.used == 0 {
		return
	}
	b := f.budget
	h := b.holders[f.holder]
	h.buffers = slices.DeleteFunc(h.buffers, func(other *Buffer[H]) bool { return other == f })
	if len(h.buffers) == 0 {
		delete(b.holders, f.holder)
	}
	h.used -= f.used
	b.used -= f.used
	f.used, f.blocks = 0, nil
}
