package calendar

import (
	"bytes"
	"crypto/sha256"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"testing"
	"time"
)

var zoneinfo = flag.String("zoneinfo", "", "update zones.txt from this directory")

// TestZones holds the lines and bounds that stored windows depend on. To take over a new release of the IANA database:
//
//	go test ./limiter/calendar -run TestZones -zoneinfo /usr/share/zoneinfo
func TestZones(t *testing.T) {
	if *zoneinfo != "" {
		updateZones(t, os.DirFS(*zoneinfo))
		return
	}
	const released, want = 597, "0721df1c7f8eb218"
	h := sha256.New()
	for _, z := range table().zones[:released] {
		fmt.Fprintln(h, z.name, z.bound)
	}
	if got := fmt.Sprintf("%x", h.Sum(nil)[:8]); got != want {
		t.Errorf("the names and bounds of the first %d zones have the hash %s, want %s", released, got, want)
	}
	for _, z := range table().zones {
		for day := int64(20_454); day < 20_454+366; day++ { // 2026
			m := z.midnight(day)
			if m+z.offset(m) < day*daySeconds || m-1+z.offset(m-1) >= day*daySeconds || z.dayAt(m) != day || z.dayAt(m-1) != day-1 {
				t.Fatalf("%s: day %d does not begin at %d", z.name, day, m)
			}
		}
	}
}

func updateZones(t *testing.T, dir fs.FS) {
	source := string(must(fs.ReadFile(dir, "tzdata.zi")))
	var names, added []string
	for _, z := range table().zones {
		names = append(names, z.name)
	}
	for line := range strings.Lines(source) {
		if f := strings.Fields(line); f[0] == "Z" {
			added = append(added, f[1])
		} else if f[0] == "L" {
			added = append(added, f[2])
		}
	}
	added = slices.DeleteFunc(added, func(name string) bool { return name == "Factory" || slices.Contains(names, name) })
	slices.Sort(added)
	out := fmt.Appendf(nil, "# From the IANA time zone database %s (public domain). zone.go has the format.\n", strings.Fields(source)[2])
	for _, name := range append(names, added...) {
		out = append(out, zoneLine(t, name, must(fs.ReadFile(dir, name)))...)
	}
	if err := os.WriteFile("zones.txt", out, 0o600); err != nil {
		t.Fatal(err)
	}
}

func zoneLine(t *testing.T, name string, tzif []byte) string {
	rule := string(tzif[bytes.LastIndexByte(tzif[:len(tzif)-1], '\n')+1 : len(tzif)-1])
	byRule := parseZone(name + " 0 " + rule)
	first := time.Date(2025, 1, 1, 0, 0, 0, 0, must(time.LoadLocationFromTZData(name, tzif)))
	most := int64(-daySeconds)
	var differs time.Time
	for at := first; at.Year() < 2100; at = at.Add(24 * time.Hour) {
		_, offset := at.Zone()
		if most = max(most, int64(offset)); int64(offset) != byRule.offset(at.Unix()) {
			differs = at
		}
	}
	bound := most + 3600
	if line, ok := table().lines[name]; ok {
		bound = table().zones[line].bound
	}
	if most > bound {
		t.Errorf("%s: the offset %d is above the bound %d, so days will begin late", name, most, bound)
	}
	line := fmt.Appendf(nil, "%s %d %s", name, bound, rule)
	for at := first; !at.After(differs); {
		_, offset := at.Zone()
		if _, at = at.ZoneBounds(); at.IsZero() {
			t.Fatalf("%s: the rule %s never holds", name, rule)
		}
		line = fmt.Appendf(line, " %d %d", at.Unix(), offset)
	}
	return string(line) + "\n"
}
