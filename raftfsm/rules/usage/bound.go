package usage

import (
	"bytes"
	"slices"

	"sluice/raftfsm/batch"
	"sluice/raftfsm/record"
	"sluice/raftfsm/state"
)

// These numbers are part of the rules.
const (
	maxRooms  = 256 // organizations whose rooms one entry reads
	rowBytes  = 48  // a row counts once more for each of these that it does not share with the previous name
	roomBytes = 8   // what the value of a room adds to the extent

	// A tenant's organizations that are not sellers share 1/tenantPart of a seller's rows, but no fewer than leastRows.
	tenantPart = 20
	leastRows  = 1000
)

// bound keeps each seller and each tenant within its rows for a day. A row that has no room is added to a coarser one:
//
//   - A quarter of the rows may have a tag. Further rows lose their tags.
//   - If the rows are used up, further rows lose key and route too. These sums of owners have room for half as many rows again.
//   - Beyond that, rows lose their owners.
//
// So sums stay exact, and what an invoice needs is given up last.
type bound struct {
	b       *batch.Batch
	most    uint64
	rooms   map[string]*state.UsageRoom // by the keys of their records
	coarser []row                       // in any order; the table does not have these yet

	// Rows are sorted, so most have the same room as the previous one. Their names begin with roomPrefix.
	lastRoom   room
	roomPrefix []byte
	name       state.UsageName // a buffer
}

// room is where an organization's rows of one day count.
type room struct {
	*state.UsageRoom                  // the tenant's, or the same as own
	own              *state.UsageRoom // tells the organization's reports whether rows were summed
	most             uint64
}

type row struct {
	name  state.UsageName
	cells state.UsageCells
}

// addBounded is usageTable.add for rows that firstRooms has cut.
func addBounded(b *batch.Batch, in *arrivingRows, most uint64) (grown int64) {
	d := bound{b: b, most: most, rooms: map[string]*state.UsageRoom{}}
	in.admit = d.admit
	grown = usageTable.add(b, in)
	// A coarser row lies in the page of its origin, or where its subject, owner or organization begins. So few pages are added.
	for len(d.coarser) > 0 {
		sums := arriving(d.takeCoarser(), state.UsageCells.AppendSum)
		sums.admit = d.admit
		for sums.more {
			grown += usageTable.add(b, sums)
		}
	}
	return grown + d.storeRooms()
}

// firstRooms returns the leading rows that need at most maxRooms rooms.
func firstRooms(rows []byte) []byte {
	var prefix []byte // the day and organization of the previous row
	rooms, end := 0, 0
	for r := (state.UsageReader{Rest: rows}); r.Next(); end = len(rows) - len(r.Rest) {
		if rooms > 0 && bytes.HasPrefix(r.Name, prefix) {
			continue
		}
		rooms++
		if rooms > maxRooms {
			break
		}
		organization, _, _ := r.Name.Parts()
		prefix = append(prefix[:0], r.Name[:3+len(organization)]...)
	}
	return rows[:end]
}

// admit reports whether there is room for a new row after the previous one. Otherwise it keeps the cells for a coarser row.
func (d *bound) admit(name, previous state.UsageName, cells state.UsageCells) bool {
	organization, owner, subject := name.Parts()
	room := d.room(name, organization)
	labels := name.Labels()
	other := []byte(state.UsageOther)
	tagged := len(labels.Tag) > 0 && !bytes.Equal(labels.Tag, other)
	summed := bytes.Equal(subject, other)
	// Each case makes the row one step coarser. The coarser row comes here again, and may then take the next step.
	switch {
	case tagged && room.Tagged >= room.most/4:
		labels.Tag = other
	case !summed && room.Rows >= room.most:
		subject = other
		labels.Route = other
		labels.Tag = other
	case !bytes.Equal(owner, other) && room.Rows >= room.most+room.most/2:
		owner = other
		labels.OwnerDay = 0
	default:
		n := weight(name, previous)
		room.Rows += n
		room.own.Summed = room.own.Summed || summed
		if tagged {
			room.Tagged += n
		}
		return true
	}
	d.name = append(append(d.name[:0], d.roomPrefix...), owner...)
	d.name = labels.Append(append(append(d.name, 0), subject...))
	if last := len(d.coarser) - 1; last >= 0 && bytes.Equal(d.coarser[last].name, d.name) {
		d.coarser[last].cells = state.UsageCells{}.AppendSum(d.coarser[last].cells, cells)
	} else {
		d.coarser = append(d.coarser, row{bytes.Clone(d.name), cells})
	}
	return false
}

// takeCoarser returns the coarser rows in order, each name once, and forgets them.
func (d *bound) takeCoarser() []byte {
	slices.SortFunc(d.coarser, func(a, b row) int { return bytes.Compare(a.name, b.name) })
	var rows state.UsageWriter
	for i, r := range d.coarser {
		if next := i + 1; next < len(d.coarser) && bytes.Equal(d.coarser[next].name, r.name) {
			d.coarser[next].cells = state.UsageCells{}.AppendSum(r.cells, d.coarser[next].cells)
		} else {
			rows.Add(r.name, r.cells)
		}
	}
	d.coarser = d.coarser[:0]
	return rows.Rows
}

// room returns the room of a row of this organization.
func (d *bound) room(name state.UsageName, organization []byte) room {
	prefix := name[:3+len(organization)]
	if bytes.Equal(prefix, d.roomPrefix) {
		return d.lastRoom
	}
	own := d.load(name.Day(), string(organization))
	d.lastRoom = room{UsageRoom: own, own: own, most: d.most}
	d.roomPrefix = append(d.roomPrefix[:0], prefix...)
	if d.b.Level() >= state.TenantLevel {
		// An issuer has no record. Only operators add issuers, so each has the room of a seller.
		if org := batch.Load[state.Organization](d.b, record.Org.Key(string(organization))); org != nil && !org.Seller {
			most := max(d.most/tenantPart, min(d.most, leastRows))
			d.lastRoom = room{UsageRoom: d.load(name.Day(), org.Tenant()), own: own, most: most}
		}
	}
	return d.lastRoom
}

// load returns the record of an organization's or a tenant's room.
func (d *bound) load(day uint16, id string) *state.UsageRoom {
	key := record.UsageRoomKey(day, id)
	if d.rooms[string(key)] == nil {
		d.rooms[string(key)] = batch.LoadOrZero[state.UsageRoom](d.b, key)
	}
	return d.rooms[string(key)]
}

// weight returns how many rows a name counts for.
func weight(name, previous state.UsageName) uint64 {
	shared := 0
	for shared < min(len(name), len(previous)) && name[shared] == previous[shared] {
		shared++
	}
	return uint64(1 + (len(name)-shared)/rowBytes)
}

// dropRooms removes some rooms of earlier days.
func dropRooms(b *batch.Batch, extent *state.UsageExtent, before uint16) (count int) {
	end := record.UsageRoomKey(before, "")
	for _, room := range b.Scan(record.UsageRooms, nil, maxRooms) {
		if bytes.Compare(room.Key, end) >= 0 {
			break
		}
		b.Delete(room.Key)
		extent.Bytes -= int64(len(room.Key) + roomBytes)
		count++
	}
	return count
}
