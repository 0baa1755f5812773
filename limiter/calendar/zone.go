package calendar

import (
	_ "embed"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// zonesText has one line for each time zone. A line holds the zone's name, its bound (see zone.bound), and its rule in the format
// of the TZ environment variable. Pairs of a Unix time and the UTC offset that applies before that time may follow. The rule
// applies after the last of these times.
//
// Stored windows depend on each zone's line number and bound, so these must never change. The comment of TestZones says how to
// update the rest.
//
//go:embed zones.txt
var zonesText string

type zoneTable struct {
	zones []*zone
	lines map[string]int // maps a zone's name to its index in zones
}

// table returns the time zones. It parses zonesText at the first call.
var table = sync.OnceValue(func() *zoneTable {
	t := &zoneTable{lines: map[string]int{}}
	for line := range strings.Lines(zonesText) {
		if line[0] != '#' {
			z := parseZone(line)
			t.lines[z.name] = len(t.zones)
			t.zones = append(t.zones, z)
		}
	}
	return t
})

type zone struct {
	name string
	// bound is a fixed upper bound on the zone's offset, in seconds east of UTC. It allows for a government to add an hour.
	bound int64
	// before holds pairs of a Unix time and the offset in seconds that applies before that time.
	before []int64
	// rule returns the location that gives the offsets after the last time in before.
	rule func() *time.Location
	// known caches the results of midnight. An entry is day<<8 | (1 + q), where q is the number of quarter hours by which the day
	// begins later than it would at the offset bound. An empty entry is 0.
	known [17]atomic.Int64
}

func parseZone(line string) *zone {
	f := strings.Fields(line)
	z := &zone{name: f[0], bound: must(strconv.ParseInt(f[1], 10, 64))}
	for _, s := range f[3:] {
		z.before = append(z.before, must(strconv.ParseInt(s, 10, 64)))
	}
	z.rule = sync.OnceValue(func() *time.Location {
		// Build a TZif file (RFC 8536) with one time type and no transitions, so that the rule in its footer decides every
		// offset.
		block := "TZif2" + strings.Repeat("\x00", 31) + "\x00\x00\x00\x01\x00\x00\x00\x01" + strings.Repeat("\x00", 7)
		return must(time.LoadLocationFromTZData(z.name, []byte(block+block+"\n"+f[2]+"\n")))
	})
	return z
}

// must returns v, and panics if err is not nil. It is used only for the compiled-in zones, and a test parses all of them.
func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// offset returns the zone's offset at a Unix time, in seconds east of UTC.
func (z *zone) offset(unix int64) int64 {
	for p := z.before; len(p) > 0; p = p[2:] {
		if unix < p[0] {
			return p[1]
		}
	}
	_, offset := time.Unix(unix, 0).In(z.rule()).Zone()
	return int64(offset)
}

// quarter is a quarter of an hour in seconds. Every offset is a multiple of it, and so is every time at which an offset changes.
const quarter = 900

// midnight returns the first Unix time at which the zone's clocks show the given day, counted from 1 January 1970. It searches
// for that time, because clocks may skip 00:00 or show it twice.
func (z *zone) midnight(day int64) int64 {
	earliest := day*daySeconds - z.bound
	slot := &z.known[uint64(day)%uint64(len(z.known))]
	if k := slot.Load(); k != 0 && k>>8 == day {
		return earliest + (k&255-1)*quarter
	}
	t := earliest
	for t+z.offset(t) < day*daySeconds {
		t += quarter
	}
	slot.Store(day<<8 | (1 + (t-earliest)/quarter))
	return t
}

// dayAt returns the zone's local date at a Unix time, in days since 1 January 1970.
func (z *zone) dayAt(unix int64) int64 {
	day := floorDiv(unix+z.bound, daySeconds)
	for z.midnight(day) > unix {
		day--
	}
	return day
}
