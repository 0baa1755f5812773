package table

import (
	"math/bits"

	"sluice/limiter/internal/rule"
)

// arena keeps packed buckets of one shard in pages of 4 KiB, each of blocks of one size. Pages hold no pointers, so the
// garbage collector does not look into them; one whose last block is freed goes back to it.
type arena struct {
	Pages []*page
	// Holes are the unused places in pages. avail heads each class's list of pages with free blocks.
	Holes []uint16
	avail [len(blockSizes)]uint16
	// Dirty blocks: buckets with news for the others, by its kind.
	Dirty [dirtyKinds]int
}

// A block is named by its page<<8 | its place there. No page has the number 0.
type block = Entry

const (
	pageSize = 4096
	pageData = pageSize - (1+dirtyKinds)*32 - 8
	maxPages = 1 << 16
	maxBlock = pageData &^ 7
)

// Kinds of marks: windows near their limit, others, and token buckets.
const (
	DirtyUrgent = 0
	DirtyNormal = 1
	DirtyTokens = 2
	dirtyKinds  = 3
)

// blockSizes are the lengths of blocks. At most 256 fit a page.
var blockSizes = [...]uint16{
	16, 24, 32, 40, 48, 56, 64, 72, 76, 80, 84, 88, 96, 104, 112, 128, 144, 160, 192, 224, 256, 328, 392, 496, 664, 992, 1328, 1992, maxBlock,
}

// classOf is the class of a length in units of four bytes, rounded up.
var classOf = func() (table [maxBlock/4 + 1]uint8) {
	class := uint8(0)
	for i := range table {
		for int(blockSizes[class]) < 4*i {
			class++
		}
		table[i] = class
	}
	return table
}()

type page struct {
	taken      [4]uint64
	dirty      [dirtyKinds][4]uint64
	Used       uint16
	next, prev uint16 // pages of the class with room, 0 for none
	class      uint8
	listed     bool
	data       [pageData]byte
}

// Alloc returns a block for length bytes, or 0 if the arena is full.
func (a *arena) Alloc(length int) block {
	if length > maxBlock {
		return 0
	}
	class := classOf[(length+3)/4]
	n := a.avail[class]
	if n == 0 {
		if n = a.newPage(class); n == 0 {
			return 0
		}
	}
	p := a.Pages[n]
	for i, w := range p.taken {
		if w == ^uint64(0) {
			continue
		}
		at := i<<6 | bits.TrailingZeros64(^w)
		p.taken[i] |= 1 << (at & 63)
		p.Used++
		if int(p.Used) == pageData/int(blockSizes[class]) {
			a.unlist(n)
		}
		return block(n)<<8 | block(at)
	}
	return 0 // not reached: a listed page has room
}

func (a *arena) newPage(class uint8) uint16 {
	var n uint16
	p := &page{class: class}
	switch {
	case len(a.Holes) > 0:
		n = a.Holes[len(a.Holes)-1]
		a.Holes = a.Holes[:len(a.Holes)-1]
		a.Pages[n] = p
	case len(a.Pages) == maxPages:
		return 0
	default:
		if len(a.Pages) == 0 {
			a.Pages = append(a.Pages, nil)
		}
		n = uint16(len(a.Pages))
		a.Pages = append(a.Pages, p)
	}
	// Places beyond the last whole block are taken permanently.
	for i := pageData / int(blockSizes[class]); i < 256; i++ {
		p.taken[i>>6] |= 1 << (i & 63)
	}
	a.list(n)
	return n
}

func (a *arena) list(n uint16) {
	p := a.Pages[n]
	p.next, p.prev, p.listed = a.avail[p.class], 0, true
	if p.next != 0 {
		a.Pages[p.next].prev = n
	}
	a.avail[p.class] = n
}

func (a *arena) unlist(n uint16) {
	p := a.Pages[n]
	if p.prev != 0 {
		a.Pages[p.prev].next = p.next
	} else {
		a.avail[p.class] = p.next
	}
	if p.next != 0 {
		a.Pages[p.next].prev = p.prev
	}
	p.listed = false
}

func (a *arena) Free(at block) {
	a.ClearDirty(at)
	n := uint16(at >> 8)
	p := a.Pages[n]
	p.taken[at>>6&3] &^= 1 << (at & 63)
	if p.Used--; !p.listed {
		a.list(n)
	}
	// The last page of a class with room stays, or a bucket that comes and goes would allocate each time.
	if p.Used == 0 && (p.next != 0 || p.prev != 0) {
		a.unlist(n)
		a.Pages[n] = nil
		a.Holes = append(a.Holes, n)
	}
}

// Compact moves a block to a page that is at least as full, and returns its new name, or 0 if it stays. Otherwise a few blocks
// would keep their pages after the others have grown or gone.
func (a *arena) Compact(at block) block {
	n := uint16(at >> 8)
	p := a.Pages[n]
	first := a.avail[p.class]
	if !p.listed || first == n {
		return 0
	}
	if a.Pages[first].Used < p.Used {
		a.unlist(n)
		a.list(n) // it is filled next
		return 0
	}
	to := a.Alloc(int(blockSizes[p.class]))
	copy(a.Bytes(to), a.Bytes(at))
	if kind := a.ClearDirty(at); kind >= 0 {
		a.SetDirty(to, kind)
	}
	a.Free(at)
	return to
}

func (a *arena) Bytes(at block) []byte {
	p := a.Pages[at>>8]
	size := int(blockSizes[p.class])
	off := int(at&255) * size
	return p.data[off : off+size : off+size]
}

func (a *arena) SetDirty(at block, kind int) {
	a.Pages[at>>8].dirty[kind][at>>6&3] |= 1 << (at & 63)
	a.Dirty[kind]++
}

// setAllDirty marks all blocks that have no mark.
func (a *arena) setAllDirty() {
	for at := a.Next(0); at != 0; at = a.Next(at + 1) {
		p := a.Pages[at>>8]
		if bit := uint64(1) << (at & 63); (p.dirty[DirtyUrgent][at>>6&3]|p.dirty[DirtyNormal][at>>6&3]|p.dirty[DirtyTokens][at>>6&3])&bit == 0 {
			a.SetDirty(at, normalKind(rule.Algorithm(a.Bytes(at)[0]&packedAlg)))
		}
	}
}

// ClearDirty removes a block's mark and returns it, or -1 if the block had no mark.
func (a *arena) ClearDirty(at block) (kind int) {
	p := a.Pages[at>>8]
	for kind := range p.dirty {
		if w := &p.dirty[kind][at>>6&3]; *w&(1<<(at&63)) != 0 {
			*w &^= 1 << (at & 63)
			a.Dirty[kind]--
			return kind
		}
	}
	return -1
}

// Next is the first block in use at or after at, in the order of places; 0 for none.
func (a *arena) Next(at block) block {
	for n := at >> 8; int(n) < len(a.Pages); n++ {
		if p := a.Pages[n]; p != nil {
			if i := firstBit(&p.taken, int(at&255)); i < pageData/int(blockSizes[p.class]) {
				return n<<8 | block(i)
			}
		}
		at = 0
	}
	return 0
}

// NextDirty is next among those that have a mark.
func (a *arena) NextDirty(at block, kind int) block {
	for n := at >> 8; int(n) < len(a.Pages); n++ {
		if p := a.Pages[n]; p != nil {
			if i := firstBit(&p.dirty[kind], int(at&255)); i < 256 {
				return n<<8 | block(i)
			}
		}
		at = 0
	}
	return 0
}

// firstBit is the first bit that is set at or after from, 256 for none.
func firstBit(set *[4]uint64, from int) int {
	for i := from >> 6; i < len(set); i++ {
		w := set[i]
		if i == from>>6 {
			w &= ^uint64(0) << (from & 63)
		}
		if w != 0 {
			return i<<6 | bits.TrailingZeros64(w)
		}
	}
	return 256
}
