package meter

import (
	"bytes"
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

// Send adds all requests that were counted before the call to the state of a cluster with this level. After an error of propose,
// the counts stay for the next call, whether the command was applied or not. That call goes on with the failed command, so a
// batch may take longer than any one call has.
//
// If the level is too low for state.AddUsage, Send sends only the uses of keys. The counts then stay in the journal.
func (m *Meter) Send(propose Propose) error {
	m.sending.Lock()
	defer m.sending.Unlock()
	// While the cluster takes nothing, the open batch stays open. Each attempt would otherwise cost new entries.
	if err := m.sendClosed(1, propose); err != nil {
		return err
	}
	m.closeBatch()
	return m.sendClosed(1, propose)
}

// CloseBatch closes the open batch for [Meter.SendClosed], and reports whether it did. It does not while an earlier batch is unsent.
func (m *Meter) CloseBatch() bool {
	m.sending.Lock()
	defer m.sending.Unlock()
	if len(m.closed) > 0 {
		return false
	}
	m.closeBatch()
	return true
}

// SendClosed is like [Meter.Send], but leaves the open batch alone. It stops once the cluster has this fraction of the closed batch,
// counting earlier calls too. It reports whether nothing is left. The level must allow state.AddUsage.
func (m *Meter) SendClosed(fraction float64, propose Propose) (done bool, err error) {
	m.sending.Lock()
	defer m.sending.Unlock()
	err = m.sendClosed(fraction, propose)
	return len(m.closed) == 0, err
}

// closeBatch appends the open batch to m.closed, and opens the next one. The caller holds m.sending.
func (m *Meter) closeBatch() {
	whole := batch{id: m.open}
	m.open.number++
	for i := range m.shares {
		m.shares[i].Store(0)
	}
	for i := range m.shards {
		s := &m.shards[i]
		s.mu.Lock()
		if s.parts != nil {
			m.journal.join(&whole, s.batch)
			s.batch = batch{id: m.open}
			s.parts = append(s.parts, part{id: m.open})
		}
		s.mu.Unlock()
	}
	m.closed = append(m.closed, whole)
}

// progress is how far a closed batch was sent. Its uses go first, and then its counts.
type progress struct {
	usesSent bool
	rows     *upload // of the uses or the counts; nil until they are sorted
}

// upload is the uses or the counts of a batch on their way to the cluster.
type upload struct {
	format rowFormat
	unsent []sortable // the sorted entries that the cluster may not have
	total  int        // entries, including those that are sent
	most   int        // rows in the next command
}

func newUpload(sorted []sortable, format rowFormat) *upload {
	return &upload{format: format, unsent: sorted, total: len(sorted), most: len(sorted)}
}

// sendClosed sends the closed batches up to a fraction. The uses are the first half of a batch, and the counts the second.
func (m *Meter) sendClosed(fraction float64, propose Propose) error {
	for len(m.closed) > 0 {
		b := m.closed[0]
		if !m.head.usesSent {
			if done, err := m.sendUses(b, 2*fraction, propose); !done {
				return err
			}
			m.head = progress{usesSent: true}
		}
		if done, err := m.sendCounts(b, 2*fraction-1, propose); !done {
			return err
		}
		m.release(b) // only now: after a crash the batch is sent again, and the state skips the rows that it has
		m.closed = slices.Delete(m.closed, 0, 1)
		m.head = progress{}
	}
	return nil
}

// release frees a closed batch.
func (m *Meter) release(b batch) {
	for i := range m.shards {
		s := &m.shards[i]
		s.mu.Lock()
		s.parts = slices.DeleteFunc(s.parts, func(p part) bool { return p.id == b.id })
		s.mu.Unlock()
	}
	m.journal.release(b)
}

func (m *Meter) sendUses(b batch, fraction float64, propose Propose) (done bool, err error) {
	if m.head.rows == nil {
		m.head.rows = newUpload(m.used(b.id), keyUseRows(m.journal, b.id))
	}
	return m.journal.send(m.head.rows, fraction, propose)
}

func (m *Meter) sendCounts(b batch, fraction float64, propose Propose) (done bool, err error) {
	if m.head.rows == nil {
		m.dropDamaged(b, m.status.latest(b), false) // the batch may have waited on the disk for a long time
		m.head.rows = newUpload(m.journal.sorted(b), usageRows(m.journal, b.id))
	}
	return m.journal.send(m.head.rows, fraction, propose)
}

// rowFormat says how entries become the rows of commands.
type rowFormat struct {
	cells   func(cells state.UsageCells, entries []sortable) state.UsageCells // fills the empty cells of a row
	command func(rows []byte) state.Command
}

// usageRows is how the counts of a batch reach the cluster's pages.
func usageRows(j *journal, id batchID) rowFormat {
	var cell, before state.UsageCells
	return rowFormat{
		cells: func(cells state.UsageCells, entries []sortable) state.UsageCells {
			for _, item := range entries {
				e := j.entry(item.at)
				cell = cell[:0].Append(e.hour(), e.counts())
				before = append(before[:0], cells...)
				cells = cells[:0].AppendSum(before, cell)
			}
			return cells
		},
		command: func(rows []byte) state.Command { return state.AddUsage{Run: id.run(), Batch: id.number, Rows: rows} },
	}
}

// send proposes commands until the cluster has this fraction of an upload. It reports whether the cluster has all of it.
func (j *journal) send(u *upload, fraction float64, propose Propose) (done bool, err error) {
	var cells state.UsageCells
	var ends []int // of the command's rows in list
	keep := int(max(1-fraction, 0) * float64(u.total))
	for len(u.unsent) > keep {
		list := u.unsent
		rows := state.UsageWriter{Rows: make([]byte, 0, min(64*u.most, state.MaxCommandSize))}
		ends = ends[:0]
		for first := 0; first < len(list) && len(ends) < u.most && len(rows.Rows) < commandRows; {
			// All entries with one name become one row. The state would skip a second row with that name as a repetition.
			name := j.rowName(list[first])
			end := first + 1
			for end < len(list) && bytes.Equal(j.rowName(list[end]), name) {
				end++
			}
			cells = u.format.cells(cells[:0], list[first:end])
			rows.Add(name, cells)
			ends = append(ends, end)
			first = end
		}
		result, err := propose(u.format.command(rows.Rows))
		if err != nil {
			return false, err
		}
		if result.Count < 1 || result.Count > len(ends) {
			return false, fmt.Errorf("the cluster took %d of %d rows", result.Count, len(ends))
		}
		u.unsent = list[ends[result.Count-1]:]
		// Rows that the state does not take are in the log for nothing, so the next command has only a few more than it took.
		u.most = result.Count + result.Count/8 + 8
	}
	return len(u.unsent) == 0, nil
}
