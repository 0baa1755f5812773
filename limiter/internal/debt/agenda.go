package debt

import (
	"container/heap"
	"sync"
	"time"
)

// The work on debts is measured in points. A point is about the work of looking at one debt, or of sending its note to one peer.
const (
	// pointsPerSecond is the budget of one account in one agenda.
	pointsPerSecond = 1000
	// fullBudgets bounds the budgets of all accounts together. If there are more accounts, they share this many budgets evenly.
	fullBudgets = 8
	// savedPoints is the most that an account can save up.
	savedPoints = 2000
	// restNanos is how long an account rests after it has used up its budget. Work in batches wakes the processor less often.
	restNanos = int64(250 * time.Millisecond)

	// longAgo is a monotonic time before all others.
	longAgo = int64(-1 << 62)
)

// agenda says when each debt needs one kind of work. Each account has its own queue and its own budget. So an account with many
// debts costs little processor time, and delays only its own debts. All times are monotonic nanoseconds.
type agenda struct {
	mu      sync.Mutex // is locked after the mutex of a shard
	queues  map[account]*queue
	waiting byTime[*queue] // the queues that are not being worked on
}

// queue holds the tasks of one account.
type queue struct {
	place
	account account
	tasks   byTime[*task]
	// spentUntil is the time up to which the account has used its budget.
	spentUntil int64
	busy       bool // true from agenda.begin to agenda.end
}

// task is a debt's entry in an agenda.
type task struct {
	place
	debt *debt
	// queue is nil if the task is in no agenda. It changes only while both the agenda and the debt's shard are locked.
	queue *queue
}

// place is the position of an element in a byTime.
type place struct {
	at    int64 // when the element is due
	index int
}

func (p *place) position() *place { return p }

// byTime is a heap whose first element is due first. Its methods implement heap.Interface.
type byTime[T interface{ position() *place }] []T

func (h byTime[T]) Len() int           { return len(h) }
func (h byTime[T]) Less(i, j int) bool { return h[i].position().at < h[j].position().at }

func (h byTime[T]) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].position().index = i
	h[j].position().index = j
}

func (h *byTime[T]) Push(x any) {
	x.(T).position().index = len(*h)
	*h = append(*h, x.(T))
}

func (h *byTime[T]) Pop() any {
	last := len(*h) - 1
	x := (*h)[last]
	clear((*h)[last:])
	*h = (*h)[:last]
	return x
}

// set makes a task of d due at the given time. It adds the given points to the budget of d's account. The caller holds the lock of
// d's shard.
func (a *agenda) set(k *task, d *debt, at, points int64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if k.queue != nil && k.queue.account != d.account() {
		a.removeLocked(k)
	}
	k.at = at
	if k.queue != nil {
		heap.Fix(&k.queue.tasks, k.index)
	} else {
		k.debt = d
		k.queue = a.queueLocked(d.account())
		heap.Push(&k.queue.tasks, k)
	}
	k.queue.spentUntil = max(k.queue.spentUntil-points*a.nanosPerPointLocked(), longAgo)
	a.placeLocked(k.queue)
}

// queueLocked returns an account's queue, and creates it if necessary.
func (a *agenda) queueLocked(of account) *queue {
	q := a.queues[of]
	if q == nil {
		if a.queues == nil {
			a.queues = map[account]*queue{}
		}
		q = &queue{account: of, spentUntil: longAgo}
		a.queues[of] = q
		heap.Push(&a.waiting, q)
	}
	return q
}

// remove takes k out of the agenda, if it is there. The caller holds the lock of the debt's shard.
func (a *agenda) remove(k *task) {
	if k.queue != nil {
		a.mu.Lock()
		defer a.mu.Unlock()
		a.removeLocked(k)
	}
}

func (a *agenda) removeLocked(k *task) {
	heap.Remove(&k.queue.tasks, k.index)
	a.placeLocked(k.queue)
	k.queue = nil
}

// placeLocked moves q to the time of its next turn, or deletes q if it is empty.
func (a *agenda) placeLocked(q *queue) {
	switch {
	case q.busy: // q is not in a.waiting; agenda.end places it
	case len(q.tasks) == 0:
		heap.Remove(&a.waiting, q.index)
		delete(a.queues, q.account)
	default:
		q.at = q.tasks[0].at
		if q.at < q.spentUntil {
			q.at = q.spentUntil + restNanos
		}
		heap.Fix(&a.waiting, q.index)
	}
}

// nanosPerPointLocked returns the time in which an account's budget grows by one point.
func (a *agenda) nanosPerPointLocked() int64 {
	return int64(time.Second) / pointsPerSecond * int64(max(len(a.queues), fullBudgets)) / fullBudgets
}

// begin returns the queues whose turn has come. The caller must work on each with next, and then call end.
func (a *agenda) begin(now int64) (due []*queue) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for len(a.waiting) > 0 && a.waiting[0].at <= now {
		q := heap.Pop(&a.waiting).(*queue)
		q.busy = true
		due = append(due, q)
	}
	return due
}

// next takes the points for the previous task from q's budget, and returns the debt of the next task and the length of q. The debt
// is nil if no task is due or the budget is used up. The caller must set or remove the task.
func (a *agenda) next(q *queue, now, points int64) (d *debt, length int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	price := a.nanosPerPointLocked()
	q.spentUntil = max(q.spentUntil, now-savedPoints*price) + points*price
	if len(q.tasks) == 0 || q.tasks[0].at > now || q.spentUntil > now {
		return nil, 0
	}
	return q.tasks[0].debt, len(q.tasks)
}

// end ends q's turn.
func (a *agenda) end(q *queue) {
	a.mu.Lock()
	defer a.mu.Unlock()
	q.busy = false
	heap.Push(&a.waiting, q)
	a.placeLocked(q)
}

// due returns the time of the next turn, or latest if that is earlier.
func (a *agenda) due(latest int64) int64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.waiting) == 0 {
		return latest
	}
	return min(a.waiting[0].at, latest)
}
