package allowance

import (
	"container/heap"
	"encoding/binary"
	"slices"
)

// reportQueue has a tenant's entries that wait for a routine item. It goes round in the order of their IDs, because every node
// stores neighbouring records much faster than scattered ones. While an entry waits, no other entry gets two turns.
type reportQueue struct {
	waiting reportHeap
	turn    uint64 // of the entry that was taken last
}

// queuedReport is an entry with its turn. The turn's high half counts the rounds, and its low half is from the entry's ID.
type queuedReport struct {
	turn  uint64
	entry *entry
}

func (q *reportQueue) push(e *entry) {
	const round = 1 << 32
	subject := binary.BigEndian.Uint32(e.id[8:]) // the bytes before it are the same for a whole organization
	turn := q.turn - q.turn%round + uint64(subject)
	if turn <= q.turn {
		turn += round
	}
	heap.Push(&q.waiting, queuedReport{turn, e})
}

// pop takes the next entry. The queue must not be empty.
func (q *reportQueue) pop() *entry {
	next := heap.Pop(&q.waiting).(queuedReport)
	q.turn = next.turn
	return next.entry
}

func (q *reportQueue) dropRemoved() {
	q.waiting = slices.DeleteFunc(q.waiting, func(r queuedReport) bool { return r.entry.removed })
	heap.Init(&q.waiting)
}

// reportHeap implements heap.Interface.
type reportHeap []queuedReport

func (h *reportHeap) Len() int           { return len(*h) }
func (h *reportHeap) Less(i, j int) bool { return (*h)[i].turn < (*h)[j].turn }
func (h *reportHeap) Swap(i, j int)      { (*h)[i], (*h)[j] = (*h)[j], (*h)[i] }
func (h *reportHeap) Push(r any)         { *h = append(*h, r.(queuedReport)) }

func (h *reportHeap) Pop() any {
	last := len(*h) - 1
	r := (*h)[last]
	*h = slices.Delete(*h, last, last+1)
	return r
}
