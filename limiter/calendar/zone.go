package calendar

import (
	_ "embed"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// zonesText has one line for each zone: its name, its bound, its rule as in the variable TZ, and pairs of a Unix time and the
// offset that holds before it. The rule holds after the last of these times. A zone never changes its line or its bound.
// TestZones says how to update the rest.
//
//go:embed zones.txt
var zonesText string

type zoneTable struct {
	zones []*zone
	lines map[string]int
}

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
	// bound is the greatest offset that counts, in seconds east of UTC. It leaves room for a government to add an hour.
	bound  int64
	before []int64 // pairs of a time and an offset
	rule   func() *time.Location
	// known caches midnight: day<<8 | 1 + the quarters of an hour by which the day begins later than the bound allows.
	known [17]atomic.Int64
}

func parseZone(line string) *zone {
	f := strings.Fields(line)
	z := &zone{name: f[0], bound: must(strconv.ParseInt(f[1], 10, 64))}
	for _, s := range f[3:] {
		z.before = append(z.before, must(strconv.ParseInt(s, 10, 64)))
	}
	z.rule = sync.OnceValue(func() *time.Location {
		// A TZif file (RFC 8536) with one type and no transitions: its footer decides everything.
		block := "TZif2" + strings.Repeat("\x00", 31) + "\x00\x00\x00\x01\x00\x00\x00\x01" + strings.Repeat("\x00", 7)
		return must(time.LoadLocationFromTZData(z.name, []byte(block+block+"\n"+f[2]+"\n")))
	})
	return z
}

// must is for the compiled-in table, all of which a test reads.
func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func (z *zone) offset(unix int64) int64 {
	for p := z.before; len(p) > 0; p = p[2:] {
		if unix < p[0] {
			return p[1]
		}
	}
	_, offset := time.Unix(unix, 0).In(z.rule()).Zone()
	return int64(offset)
}

// quarter divides every offset and every time at which one changes.
const quarter = 900

// midnight returns the first Unix time at which the zone's clocks show that day. Clocks may skip 00:00, or show it twice.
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

func (z *zone) dayAt(unix int64) int64 {
	day := floorDiv(unix+z.bound, daySeconds)
	for z.midnight(day) > unix {
		day--
	}
	return day
}
