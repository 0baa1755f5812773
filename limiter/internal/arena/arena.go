// Package arena stores many small byte strings without pointers, and marks those that wait in a queue. Each shard of the table
// keeps its packed buckets (idle buckets, serialized into a few bytes) in an [Arena].
//
// An Arena is not safe for concurrent use.
package arena

import "math/bits"

// Arena stores one shard's packed buckets in pages of 4 KiB. The zero value is an empty arena. Each page is divided
// into blocks of one size, and each block holds one bucket. Pages contain no pointers, so the garbage collector does not scan
// them. When a page becomes empty, the arena normally releases it to the garbage collector.
type Arena struct {
	// Pages holds the pages by their number. Pages[0] and released pages are nil.
	Pages []*page
	// heads holds a pageHead for each element of Pages.
	heads []pageHead
	// Holes holds the numbers of released pages, for reuse.
	Holes []uint16
	// avail holds one linked list for each block size: the pages with free blocks. Each element is the number of the list's first
	// page, or 0 if the list is empty.
	avail [len(blockSizes)]uint16
	// Dirty counts the packed buckets that wait in each gossip queue.
	Dirty [Queues]int
}

// Block is the address of a packed bucket in the arena. Its lowest 8 bits are the block's index in its page, and the higher bits
// are the page's number. Page numbers start at 1, so the address 0 means "no block".
type Block uint32

const (
	// Queues is the number of gossip queues. They are numbered from 0.
	Queues = 6
	// queueBits is the number of bits that say in which queue a block waits.
	queueBits = 3

	pageSize = 4096
	// pageData is the number of bytes in a page that remain for blocks after the bitmaps and the other fields.
	pageData = pageSize - (1+queueBits)*32 - 8
	maxPages = 1 << 16
	// maxBlock is the size of the largest block in bytes.
	maxBlock = pageData &^ 7
)

// blockSizes holds the block size of each size class, in bytes. A page holds at most 256 blocks.
var blockSizes = [...]uint16{
	16, 24, 32, 40, 48, 56, 64, 72, 76, 80, 84, 88, 96, 104, 112, 128, 144, 160,
	192, 224, 256, 328, 392, 496, 664, 992, 1328, 1992, maxBlock,
}

// classOf finds the smallest block size that holds n bytes: that size is blockSizes[classOf[(n+3)/4]].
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

// pageHead is what nearly every access needs to know of a page. It lies outside the page, where it would cost a cache miss.
type pageHead struct {
	class  uint8 // the size class, an index into blockSizes
	queued uint8 // the number of blocks that wait in a gossip queue; a page has fewer than 256 blocks
}

// page holds up to 256 blocks of one size class.
type page struct {
	taken  [4]uint64            // a bitmap of the allocated blocks
	dirty  [queueBits][4]uint64 // bitmap i holds bit i of each block's queue number plus 1; all bits are 0 for no queue
	Used   uint16               // the number of allocated blocks
	next   uint16               // the next page that has free blocks of the same size, or 0
	prev   uint16               // the previous page that has free blocks of the same size, or 0
	listed bool                 // true while the page is in Arena.avail, the lists of pages with free blocks
	data   [pageData]byte
}

// Size returns the bytes of the pages that are in use.
func (a *Arena) Size() int { return max(len(a.Pages)-1-len(a.Holes), 0) * pageSize }

// Alloc returns a block that holds at least length bytes. It returns 0 if the arena is full or length exceeds maxBlock.
func (a *Arena) Alloc(length int) Block {
	if length > maxBlock {
		return 0
	}
	class := classOf[(length+3)/4]
	n := a.avail[class]
	if n == 0 {
		n = a.newPage(class)
		if n == 0 {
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
		return Block(n)<<8 | Block(at)
	}
	return 0 // This is unreachable, because every page in the list has a free block.
}

// newPage adds an empty page of a size class and returns its number. It returns 0 if the arena is full.
func (a *Arena) newPage(class uint8) uint16 {
	var n uint16
	p := &page{}
	switch {
	case len(a.Holes) > 0:
		n = a.Holes[len(a.Holes)-1]
		a.Holes = a.Holes[:len(a.Holes)-1]
		a.Pages[n] = p
	case len(a.Pages) == maxPages:
		return 0
	default:
		if len(a.Pages) == 0 { // Page 0 stays unused, so that no block has the address 0.
			a.Pages = append(a.Pages, nil)
			a.heads = append(a.heads, pageHead{})
		}
		n = uint16(len(a.Pages))
		a.Pages = append(a.Pages, p)
		a.heads = append(a.heads, pageHead{})
	}
	a.heads[n].class = class
	// The bitmap has more bits than the page has blocks. The surplus bits are set, so that Alloc never chooses them.
	for i := pageData / int(blockSizes[class]); i < 256; i++ {
		p.taken[i>>6] |= 1 << (i & 63)
	}
	a.list(n)
	return n
}

// list links page n into a.avail, as the first of the pages that have free blocks of its size.
func (a *Arena) list(n uint16) {
	p := a.Pages[n]
	p.next = a.avail[a.heads[n].class]
	p.prev = 0
	p.listed = true
	if p.next != 0 {
		a.Pages[p.next].prev = n
	}
	a.avail[a.heads[n].class] = n
}

// unlist removes page n from a.avail, the linked lists of the pages that have free blocks.
func (a *Arena) unlist(n uint16) {
	p := a.Pages[n]
	if p.prev != 0 {
		a.Pages[p.prev].next = p.next
	} else {
		a.avail[a.heads[n].class] = p.next
	}
	if p.next != 0 {
		a.Pages[p.next].prev = p.prev
	}
	p.listed = false
}

// Free releases a block, and takes it out of its gossip queue.
func (a *Arena) Free(at Block) {
	a.ClearDirty(at)
	n := uint16(at >> 8)
	p := a.Pages[n]
	p.taken[at>>6&3] &^= 1 << (at & 63)
	p.Used--
	if !p.listed {
		a.list(n)
	}
	// An empty page is released only if another page has free blocks of this size. Otherwise, packing and unpacking one bucket
	// repeatedly would allocate a page each time.
	othersHaveSpace := p.next != 0 || p.prev != 0
	if p.Used == 0 && othersHaveSpace {
		a.unlist(n)
		a.Pages[n] = nil
		a.Holes = append(a.Holes, n)
	}
}

// Compact tries to move a block to a page that is at least as full as its current page. It returns the block's new address, or 0
// if the block stays. Without compaction, a few remaining blocks would keep nearly empty pages in memory.
func (a *Arena) Compact(at Block) Block {
	n := uint16(at >> 8)
	p := a.Pages[n]
	first := a.avail[a.heads[n].class]
	if !p.listed || first == n {
		return 0
	}
	if a.Pages[first].Used < p.Used {
		a.unlist(n)
		a.list(n) // Page n is fuller than the first page, so put it first. Alloc then fills it next.
		return 0
	}
	return a.move(at, a.Bytes(at))
}

// Replace gives a block new content, and returns its address, which changes if the content needs another size. The block stays
// in its gossip queue. If there is no space, Replace returns 0 and changes nothing.
func (a *Arena) Replace(at Block, content []byte) Block {
	if len(content) > maxBlock || classOf[(len(content)+3)/4] != a.heads[at>>8].class {
		return a.move(at, content)
	}
	copy(a.Bytes(at), content)
	return at
}

// move is like Replace, but always takes a new block.
func (a *Arena) move(at Block, content []byte) Block {
	to := a.Alloc(len(content))
	if to == 0 {
		return 0
	}
	copy(a.Bytes(to), content)
	kind := a.ClearDirty(at)
	if kind >= 0 {
		a.SetDirty(to, kind)
	}
	a.Free(at)
	return to
}

// Bytes returns the memory of a block. The block can be longer than the packed bucket in it.
func (a *Arena) Bytes(at Block) []byte {
	p := a.Pages[at>>8]
	size := int(blockSizes[a.heads[at>>8].class])
	off := int(at&255) * size
	return p.data[off : off+size : off+size]
}

// SetDirty puts a block into the given gossip queue. The block must not be in a queue already.
func (a *Arena) SetDirty(at Block, kind int) {
	p := a.Pages[at>>8]
	for i := range p.dirty {
		p.dirty[i][at>>6&3] |= uint64(kind+1) >> i & 1 << (at & 63)
	}
	a.Dirty[kind]++
	a.heads[at>>8].queued++
}

// SetAllDirty queues every allocated block for gossip. The function kind chooses the queue from the block's bytes. A block that
// is queued already stays in its queue.
func (a *Arena) SetAllDirty(kind func(packed []byte) int) {
	for at := a.Next(0); at != 0; at = a.Next(at + 1) {
		if a.queue(at) < 0 {
			a.SetDirty(at, kind(a.Bytes(at)))
		}
	}
}

// queue returns the gossip queue in which a block waits, or -1.
func (a *Arena) queue(at Block) (kind int) {
	p := a.Pages[at>>8]
	for i := range p.dirty {
		kind |= int(p.dirty[i][at>>6&3]>>(at&63)&1) << i
	}
	return kind - 1
}

// ClearDirty takes a block out of its gossip queue and returns that queue, or -1 if it was in no queue.
func (a *Arena) ClearDirty(at Block) (kind int) {
	kind = a.queue(at)
	if kind >= 0 {
		p := a.Pages[at>>8]
		for i := range p.dirty {
			p.dirty[i][at>>6&3] &^= 1 << (at & 63)
		}
		a.Dirty[kind]--
		a.heads[at>>8].queued--
	}
	return kind
}

// waiting returns a bitmap of the page's blocks that wait in the given gossip queue.
func (p *page) waiting(kind int) (set [4]uint64) {
	for w := range set {
		set[w] = ^uint64(0)
		for i := range p.dirty {
			if (kind+1)>>i&1 != 0 {
				set[w] &= p.dirty[i][w]
			} else {
				set[w] &^= p.dirty[i][w]
			}
		}
	}
	return set
}

// Next returns the first allocated block at or after the given address. It returns 0 if there is no such block.
func (a *Arena) Next(at Block) Block {
	for n := at >> 8; int(n) < len(a.Pages); n++ {
		if p := a.Pages[n]; p != nil {
			if i := firstBit(&p.taken, int(at&255)); i < pageData/int(blockSizes[a.heads[n].class]) {
				return n<<8 | Block(i)
			}
		}
		at = 0
	}
	return 0
}

// NextDirty is like Next, but considers only the blocks in the given gossip queue.
func (a *Arena) NextDirty(at Block, kind int) Block {
	for n := at >> 8; int(n) < len(a.Pages); n++ {
		if a.heads[n].queued > 0 {
			set := a.Pages[n].waiting(kind)
			if i := firstBit(&set, int(at&255)); i < 256 {
				return n<<8 | Block(i)
			}
		}
		at = 0
	}
	return 0
}

// firstBit returns the index of the first 1 bit in a bitmap, or 256 if there is none. The parameter from is where to start.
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
