package usage

import (
	"bytes"
	"maps"
	"slices"

	"sluice/raftfsm/batch"
	"sluice/raftfsm/record"
	"sluice/raftfsm/state"
)

// summedPages is how many pages one entry sums up. Their sums may touch as many more. It is part of the rules.
const summedPages = usagePages / 4

// sumByOwner takes the keys, routes and tags from the next pages of earlier days. Each owner keeps its units under each policy.
func sumByOwner(b *batch.Batch, extent *state.UsageExtent, before uint16) (count int) {
	d := bound{b: b, rooms: map[string]*state.UsageRoom{}}
	other := []byte(state.UsageOther)
	for _, page := range b.Scan(record.UsagePage.Prefix(), record.UsagePage.Pair(string(extent.Summed), ""), summedPages) {
		day := state.UsageName(page.Key[1:]).Day()
		if day >= before {
			break
		}
		var kept state.UsageWriter
		for r := (state.UsageReader{Rest: page.Value}); r.Next(); {
			organization, owner, subject := r.Name.Parts()
			if bytes.Equal(subject, other) {
				kept.Add(r.Name, r.Cells)
				continue
			}
			labels := r.Name.Labels()
			labels.Route, labels.Tag = other, other
			name := slices.Concat(r.Name[:3+len(organization)], owner, []byte{0}, other)
			d.coarser = append(d.coarser, row{labels.Append(name), r.Cells})
			d.load(day, string(organization)).Summed = true
		}
		extent.Bytes += usageTable.replace(b, page, kept.Rows)
		extent.Summed = page.Key[1:]
		count++
	}
	for sums := arriving(d.takeCoarser(), state.UsageCells.AppendSum); sums.more; {
		extent.Bytes += usageTable.add(b, sums)
	}
	extent.Bytes += d.storeRooms()
	return count
}

// storeRooms stores the rooms that d has loaded, and returns by how many bytes usage has grown.
func (d *bound) storeRooms() (grown int64) {
	for _, key := range slices.Sorted(maps.Keys(d.rooms)) { // sorted, because the rules must not depend on a map's order
		if *d.rooms[key] == (state.UsageRoom{}) && d.b.Level() >= state.TenantLevel {
			continue
		}
		if !d.b.Has([]byte(key)) {
			grown += int64(len(key) + roomBytes)
		}
		d.b.Store([]byte(key), d.rooms[key])
	}
	return grown
}
