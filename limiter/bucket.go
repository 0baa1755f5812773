package limiter

import "slices"

// cell is the cumulative number of grains that one incarnation of a donor has given to one incarnation of a receiver, in
// one part of one bucket. Only the donor raises it; the receiver merges by maximum, so that lost, repeated and
// reordered messages do no harm. The node's own present incarnation is the other end.
type cell struct {
	value int64
	inc   uint64 // the other end's incarnation
	peer  uint16 // the other end
	out   bool   // given by this node
	kind  cellKind
	after uint8 // a grant counts from so many parts after its own
}

type cellKind uint8

const (
	cellLoan  cellKind = 0 // or a return
	cellGrant cellKind = 1 // see stranded.go

	maxCells = 1024 // in one part
)

// window holds this node's counts of a bucket in one part of a window, in grains.
type window struct {
	n        int64
	used     int64 // spent here
	given    int64 // handed to others, debited before they heard of it
	received int64 // handed to this node's present incarnation, and what its record proves of earlier ones
	cells    []cell
	slot     int32 // of a fixed window's record, noSlot for none
	// lost means that this node may have acted in a fixed window and cannot prove what it did: its base share there is 0.
	lost bool
	// For the auditor (audit.go): used may still fall; the window was audited; 0 if no request was refused, otherwise 1 + the
	// 254ths of the limit that were left then.
	vague   bool
	audited bool
	refused uint8
}

const noSlot int32 = -1

func (w *window) net() int64 { return w.used + w.given - w.received }

// touched reports whether the node has spent or given in the window.
func (w *window) touched() bool { return w.used+w.given > 0 }

// cell finds the cell with the ends and the kind of key. w may be nil.
func (w *window) cell(key cell) *cell {
	for i := 0; w != nil && i < len(w.cells); i++ {
		if c := &w.cells[i]; c.peer == key.peer && c.inc == key.inc && c.out == key.out && c.kind == key.kind {
			return c
		}
	}
	return nil
}

func (w *window) value(key cell) int64 {
	if c := w.cell(key); c != nil {
		return c.value
	}
	return 0
}

// raise adds x to a cell, and returns it; nil if there are too many.
func (w *window) raise(key cell, x int64) *cell {
	c := w.cell(key)
	if c == nil {
		if len(w.cells) >= maxCells {
			return nil
		}
		key.value = 0
		w.cells = append(w.cells, key)
		c = &w.cells[len(w.cells)-1]
	}
	c.value, c.after = c.value+x, max(c.after, key.after)
	return c
}

// bucket is one live bucket. Its shard's mutex guards it.
type bucket struct {
	id    BucketID
	span  span
	alg   Algorithm
	cell  bool // an overflow cell, shared by buckets that found no room in the table
	live  bool
	dirty bool // has counters that no packet has carried yet
	// recent: named since trim last came by.
	recent bool
	index  int32
	kind   int      // of its list of those with news
	listAt int32    // its place there
	limit  int64    // as last asked for here
	wins   []window // in the order of time
	// headroom lies next to the fields that are used with it. The packed form drops it.
	headroom headroom
	slots    []int32 // the records of a sliding window
	rank     [2]rankMemo
	know     []known // what peers said of themselves
	cells    []cell  // backing of windows' cells that came out of the packed form
	ask      ask
	tok      *tokens   // of a token bucket, which has no windows
	spare    *tokens   // memory for the next one
	first    [3]window // wins' first backing
}

// rankMemo saves computing the rendezvous order for each request.
type rankMemo struct {
	roster uint64 // index + 1
	rank   int32
}

// ask is how a bucket's requests for shares stand. Times are monotonic.
type ask struct {
	quietTo   int64    // no share is asked for ahead of need before it
	waiting   int64    // grains that requests wait for
	byPart    [2]int64 // of these, in even and in odd parts
	queued    int
	overdueAt int64 // when a living peer's answer was last found overdue
	waiters   *waiter
	missed    bool // an answer brought less than its sender was believed to have
	// Of searches (stranded.go): how many failed in a row, when the last one was, and when the next search and repetition may be.
	vain                               uint8
	searchedAt, searchFrom, repeatFrom int64
}

// waiter is a request that waits for shares. The shell wakes it over ch.
type waiter struct {
	patience
	ch         chan struct{}
	probe      bool // it only wants to know whether there would be something to wait for
	woken      bool
	waited     bool  // it was left with a bucket
	guest      bool  // this node has no share in the window: see guest.go
	units      int64 // grains
	part       int64
	ms         int64 // when the request arrived, or where moveOn put it
	rounds     int   // how often it has caused asks
	on         *bucket
	next, prev *waiter
}

func (b *bucket) addWaiter(w *waiter, units int64) {
	w.on, w.units, w.woken, w.waited, w.prev, w.next = b, units, false, true, nil, b.ask.waiters
	if w.next != nil {
		w.next.prev = w
	}
	b.ask.waiters = w
	b.ask.waiting += units
	b.ask.byPart[w.part&1] += units
	b.ask.queued++
}

func (b *bucket) dropWaiter(w *waiter) {
	if w.on != b {
		return
	}
	if w.prev != nil {
		w.prev.next = w.next
	} else {
		b.ask.waiters = w.next
	}
	if w.next != nil {
		w.next.prev = w.prev
	}
	b.ask.waiting -= w.units
	b.ask.byPart[w.part&1] -= w.units
	b.ask.queued--
	w.on, w.next, w.prev = nil, nil, nil
	select { // it may have been woken while its timer went off
	case <-w.ch:
	default:
	}
}

// awaits reports whether a request waits in part n.
func (b *bucket) awaits(n int64) bool {
	w := b.ask.waiters
	for w != nil && w.part != n {
		w = w.next
	}
	return w != nil
}

// wake lets every waiter look again. They stay in the queue until they do, so that the first one asks for all.
func (b *bucket) wake() {
	for w := b.ask.waiters; w != nil; w = w.next {
		w.wake()
	}
}

func (w *waiter) wake() {
	if !w.woken {
		w.woken = true
		select {
		case w.ch <- struct{}{}:
		default:
		}
	}
}

// find returns the counts of part n, or nil.
func (b *bucket) find(n int64) *window {
	for i := len(b.wins) - 1; i >= 0 && b.wins[i].n >= n; i-- {
		if b.wins[i].n == n {
			return &b.wins[i]
		}
	}
	return nil
}

// open finds or makes the counts of part n. Pointers to other parts become invalid.
func (b *bucket) open(n int64) *window {
	i := len(b.wins)
	for i > 0 && b.wins[i-1].n >= n {
		i--
	}
	if i == len(b.wins) || b.wins[i].n != n {
		b.wins = slices.Insert(b.wins, i, window{n: n, slot: noSlot})
	}
	return &b.wins[i]
}

// empty resets b, and keeps what it has allocated.
func (b *bucket) empty() {
	*b = bucket{index: b.index, wins: b.wins[:0], slots: b.slots[:0], know: b.know[:0], cells: b.cells[:0], spare: b.tokenMemory()}
}
