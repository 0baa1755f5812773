package meter

import (
	"bytes"
	"hash/maphash"
	"math"
	"slices"

	"sluice/raftfsm/state"
)

// Unsent returns the uses of these keys that are still in the journal, as the commands that will carry them. The cluster may
// have some of them already. Unsent does not wait for a Send that is under way.
func (m *Meter) Unsent(ids []string) []state.AddKeyUses {
	var batches []batchID
	var rows []state.UsageWriter // of each batch
	var cells state.UsageCells
	for _, id := range slices.Compact(slices.Sorted(slices.Values(ids))) {
		s, hash := m.shardOf(maphash.String(m.seed, id))
		s.mu.Lock()
		for i := range s.parts {
			p := &s.parts[i]
			sum := p.tally(m.journal, id, hash)
			if sum.Count == 0 {
				continue
			}
			n := slices.Index(batches, p.id)
			if n < 0 {
				n = len(batches)
				batches = append(batches, p.id)
				rows = append(rows, state.UsageWriter{})
			}
			cells = cells[:0].AppendTally(sum)
			rows[n].Add([]byte(id), cells)
		}
		s.mu.Unlock()
	}
	commands := make([]state.AddKeyUses, len(batches))
	for n, id := range batches {
		commands[n] = state.AddKeyUses{Run: id.run(), Batch: id.number, Rows: rows[n].Rows}
	}
	return commands
}

// tally sums up the uses of a key.
func (p *part) tally(j *journal, id string, hash uint32) (sum state.UseTally) {
	for at := range p.index.find(hash) {
		if e := j.entry(at); string(e.subject()) == id {
			sum.Add(e.tally(), math.MaxInt64)
		}
	}
	return sum
}

// used returns the entries of a batch that have uses, in the order of their keys. The batch may be open.
func (m *Meter) used(id batchID) []sortable {
	var list []sortable
	for i := range m.shards {
		s := &m.shards[i]
		s.mu.Lock()
		for _, p := range s.parts {
			if p.id == id {
				list = slices.Grow(list, p.index.used*(shards-i)) // the shards are about equally full
				list = p.index.appendTo(list)
			}
		}
		s.mu.Unlock()
	}
	used := list[:0]
	for _, item := range list {
		if e := m.journal.entry(item.at); e.uses().count().Load() > 0 && state.ValidKeyUseName(e.subject()) {
			item.from = uint16(bytes.LastIndexByte(e.name(), 0) + 1)
			item.to = item.from + uint16(len(e.subject()))
			used = append(used, item)
		}
	}
	m.journal.sort(used, 0)
	return used
}

// keyUseRows is how the uses of a batch reach the cluster's pages.
func keyUseRows(j *journal, id batchID) rowFormat {
	return rowFormat{
		cells: func(cells state.UsageCells, entries []sortable) state.UsageCells {
			var sum state.UseTally
			for _, item := range entries {
				sum.Add(j.entry(item.at).tally(), math.MaxInt64)
			}
			return cells.AppendTally(sum)
		},
		command: func(rows []byte) state.Command { return state.AddKeyUses{Run: id.run(), Batch: id.number, Rows: rows} },
	}
}
