package meter

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"sluice/raftfsm/state"
)

// commandRows is the size at which a command takes no further row, in bytes.
const commandRows = state.MaxCommandSize - 4<<10

// Backlog is what the cluster does not have yet.
type Backlog struct {
	Entries int
	Oldest  time.Time // no request in it is older; meaningless without entries
}

// Backlog returns what has not been sent. It waits for a Send that is under way.
func (m *Meter) Backlog() Backlog {
	m.sending.Lock()
	defer m.sending.Unlock()
	var all batch
	for _, b := range m.closed {
		all.note(b.entries, b.oldest)
	}
	for i := range m.shards {
		s := &m.shards[i]
		s.mu.Lock()
		all.note(s.batch.entries, s.batch.oldest)
		s.mu.Unlock()
	}
	return Backlog{Entries: all.entries, Oldest: time.Unix(all.oldest, 0)}
}

// Propose applies a command to the cluster's state.
type Propose func(state.Command) (state.Result, error)

// Send adds all requests that were counted before the call to the cluster's state. After an error of propose, the counts stay for
// the next call, whether the command was applied or not. That call goes on with the failed command, so a batch may take longer
// than any one call has.
func (m *Meter) Send(propose Propose) error {
	m.sending.Lock()
	defer m.sending.Unlock()
	// While the cluster takes nothing, the open batch stays open. Each attempt would otherwise cost new entries.
	if err := m.sendClosed(propose); err != nil {
		return err
	}
	whole := batch{id: m.open}
	m.open.number++
	for i := range m.shards {
		s := &m.shards[i]
		s.mu.Lock()
		if s.batch.pages > 0 {
			m.journal.join(&whole, s.batch)
			clear(s.index[:])
		}
		s.batch = batch{id: m.open}
		s.mu.Unlock()
	}
	m.closed = append(m.closed, whole)
	return m.sendClosed(propose)
}

func (m *Meter) sendClosed(propose Propose) (err error) {
	for len(m.closed) > 0 {
		if m.unsent == nil {
			m.unsent = m.journal.sorted(m.closed[0])
		}
		if m.unsent, err = m.journal.send(m.closed[0].id, m.unsent, propose); err != nil {
			return err
		}
		m.journal.release(m.closed[0])
		m.closed = slices.Delete(m.closed, 0, 1)
	}
	return nil
}

// sorted returns the entries of a closed batch in the order of their rows.
func (j *journal) sorted(b batch) []sortable {
	list := make([]sortable, 0, b.entries)
	j.eachEntry(b, func(at uint32, _ entry) { list = append(list, sortable{at: at}) })
	j.sort(list, 0)
	return list
}

// send proposes sorted entries of a batch. After an error it returns those that the cluster may not have.
func (j *journal) send(id batchID, list []sortable, propose Propose) ([]sortable, error) {
	var cells, cell, sum state.UsageCells
	var ends []int // of the command's rows in list
	for most := len(list); len(list) > 0; {
		var rows state.UsageWriter
		ends = ends[:0]
		for i := 0; i < len(list) && len(ends) < most && len(rows.Rows) < commandRows; ends = append(ends, i) {
			name := j.entry(list[i].at).name()
			for cells = cells[:0]; i < len(list) && bytes.Equal(j.entry(list[i].at).name(), name); i++ {
				e := j.entry(list[i].at)
				cell = cell[:0].Append(e.hour(), e.counts())
				cells, sum = sum[:0].AppendSum(cells, cell), cells
			}
			rows.Add(name, cells)
		}
		result, err := propose(state.AddUsage{Run: fmt.Sprintf("%010x%016x", id.started, id.random), Batch: id.number, Rows: rows.Rows})
		if err != nil {
			return list, err
		}
		if result.Count < 1 || result.Count > len(ends) {
			return list, fmt.Errorf("the cluster took %d of %d rows", result.Count, len(ends))
		}
		// Rows that the state does not take are in the log for nothing, so the next command has only a few more than it took.
		list, most = list[ends[result.Count-1]:], result.Count+result.Count/8+8
	}
	return nil, nil
}

// sortable is an entry with 8 bytes of its name.
type sortable struct {
	part uint64
	at   uint32
}

// sort sorts entries by their names, whose first skip bytes are equal. It takes 8 bytes at a time, because comparing whole names
// would miss the processor's cache at every step.
func (j *journal) sort(list []sortable, skip int) {
	if len(list) <= 16 {
		slices.SortFunc(list, j.compare)
		return
	}
	longest := 0
	for i := range list {
		var part [8]byte
		name := j.entry(list[i].at).name()
		copy(part[:], name[min(skip, len(name)):])
		list[i].part, longest = binary.BigEndian.Uint64(part[:]), max(longest, len(name))
	}
	if longest <= skip {
		slices.SortFunc(list, j.compare)
		return
	}
	slices.SortFunc(list, func(a, b sortable) int { return cmp.Compare(a.part, b.part) })
	for len(list) > 0 {
		n := 1
		for n < len(list) && list[n].part == list[0].part {
			n++
		}
		if n > 1 {
			j.sort(list[:n], skip+8)
		}
		list = list[n:]
	}
}

func (j *journal) compare(a, b sortable) int {
	return bytes.Compare(j.entry(a.at).name(), j.entry(b.at).name())
}
