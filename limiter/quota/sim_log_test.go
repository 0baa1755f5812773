package quota_test

import (
	"slices"

	"sluice/limiter/quota"
)

// history is the one log of a simulated cluster, and the state after each of its entries. It is a quota.Store for the last entry.
type history struct {
	versions   map[string][]version
	changed    [][]string // the keys that each entry has changed
	horizon    int64
	stamp      int64 // of the last entry
	removed    map[string]bool
	restoredAt int // the entry that has restored a backup, or 0
}

type version struct {
	index   int
	value   []byte
	decoded any
}

func newHistory() *history {
	return &history{versions: map[string][]version{}, changed: [][]string{nil}, removed: map[string]bool{}}
}

func (h *history) last() int { return len(h.changed) - 1 }

// at returns a key's version after the entry with this index.
func (h *history) at(index int, key []byte) *version {
	list := h.versions[string(key)]
	for i := len(list) - 1; i >= 0; i-- {
		if list[i].index <= index {
			return &list[i]
		}
	}
	return new(version)
}

func (h *history) Get(key []byte) []byte { return h.at(h.last(), key).value }

func (h *history) Delete(key []byte) {
	if h.versions[string(key)] != nil {
		h.Put(key, nil)
	}
}

func (h *history) Put(key, value []byte) {
	k := string(key)
	h.versions[k] = append(h.versions[k], version{index: h.last(), value: value})
	h.changed[h.last()] = append(h.changed[h.last()], k)
}

// changes returns what the entries after from have changed, up to the entry to.
func (h *history) changes(from, to int) (list []quota.Change) {
	keys := slices.Concat(h.changed[from+1 : to+1]...)
	slices.Sort(keys)
	for _, key := range slices.Compact(keys) {
		list = append(list, quota.Change{Key: []byte(key), Value: h.at(to, []byte(key)).value})
	}
	return list
}

// keys returns the keys that exist after an entry, in ascending order.
func (h *history) keys(index int) (keys []string) {
	for key := range h.versions {
		if h.at(index, []byte(key)).value != nil {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	return keys
}

func decoded[T any](h *history, index int, key []byte) *T {
	v := h.at(index, key)
	if v.decoded == nil {
		v.decoded = must(quota.Decode[T](v.value))
	}
	return v.decoded.(*T)
}

func (h *history) book(index int) *quota.Book { return decoded[quota.Book](h, index, quota.BookKey()) }

func (h *history) record(index int, q *subject) *quota.Record {
	return decoded[quota.Record](h, index, quota.RecordKey(q.id))
}

func must[T any](v T, err error) T {
	succeed(err)
	return v
}

func succeed(err error) {
	if err != nil {
		panic(err)
	}
}

// proposal is a command on its way to the log.
type proposal struct {
	due   int // the tick of its arrival
	apply func(*quota.Rules)
}

// propose sends a command. It may arrive late, never, or several times.
func (w *world) propose(apply func(*quota.Rules)) {
	if w.calm {
		w.network = append(w.network, proposal{w.ticks + 1, apply})
		return
	}
	for more := true; more && w.IntN(100) >= w.loss; more = w.one(8) {
		w.network = append(w.network, proposal{max(w.ticks+1, w.noMajorityUntil) + w.IntN(pick(w.one(5), w.delay, 2)), apply})
	}
}

// deliver commits the proposals that are due, in any order.
func (w *world) deliver() {
	shuffle(w, w.network)
	w.network = slices.DeleteFunc(w.network, func(p proposal) bool {
		due := w.calm || p.due <= w.ticks
		if due {
			w.commit(p.apply)
		}
		return due
	})
}

// commit appends a command to the log. Only a leader whose clock passes the check raises the horizon.
func (w *world) commit(apply func(*quota.Rules)) {
	h, stamp := w.log, w.now+w.leaderSkew
	if (w.fooled || max(w.leaderSkew, -w.leaderSkew) <= maxSkew) && (w.calm || w.ticks >= w.horizonStuckUntil) {
		h.horizon = max(h.horizon, stamp+horizonLead)
	}
	h.changed = append(h.changed, nil)
	rules := quota.Open(h, w.off)
	rules.SetLevel(w.level)
	unchecked := !w.calm && w.ticks < w.uncheckedUntil && h.stamp != 0
	h.stamp = pick(unchecked, h.stamp, stamp)
	rules.Advance(h.stamp, h.horizon)
	if unchecked {
		rules.NoteUnstamped()
	}
	apply(rules)
	w.notices, w.lows = append(w.notices, rules.Notices()...), append(w.lows, rules.Lows()...)
	succeed(rules.Close())
	w.noteLosses()
	w.traceEntry()
	for _, f := range w.onCommit {
		f()
	}
}

func (w *world) traceEntry() {
	if h := w.log; w.logf != nil {
		w.trace("entry %d: %+v", h.last(), *h.book(h.last()))
		for _, q := range w.subjects {
			if slices.Contains(h.changed[h.last()], string(quota.RecordKey(q.id))) {
				w.trace("    %s: %+v", q.name, *h.record(h.last(), q))
			}
		}
	}
}
