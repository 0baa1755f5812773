package calendar

import (
	"testing"
	"time"
)

func TestWindow_Bounds(t *testing.T) {
	for _, c := range []struct {
		period, zone string
		anchor       int64
		begin, end   string
	}{
		{"month", "", 0, "2026-12-01T00:00Z", "2027-01-01T00:00Z"},
		{"month", "UTC", 1, "2028-02-01T00:00Z", "2028-03-01T00:00Z"},
		{"month", "", 31, "2027-01-31T00:00Z", "2027-02-28T00:00Z"},
		{"month", "", 31, "2027-02-28T00:00Z", "2027-03-31T00:00Z"},
		{"month", "", 30, "2028-02-29T00:00Z", "2028-03-30T00:00Z"},
		{"month", "", 29, "2100-01-29T00:00Z", "2100-02-28T00:00Z"},
		{"month", "Europe/Berlin", 15, "2027-03-15T00:00+01:00", "2027-04-15T00:00+02:00"},
		{"day", "America/New_York", 0, "2026-03-08T00:00-05:00", "2026-03-09T00:00-04:00"},
		{"day", "America/New_York", 0, "2026-11-01T00:00-04:00", "2026-11-02T00:00-05:00"},
		{"day", "America/Havana", 0, "2026-03-08T01:00-04:00", "2026-03-09T00:00-04:00"}, // no 00:00
		{"day", "America/Havana", 0, "2025-11-02T00:00-04:00", "2025-11-03T00:00-05:00"}, // 00:00 twice
		{"day", "America/Santiago", 0, "2026-04-04T00:00-03:00", "2026-04-05T00:00-04:00"},
		{"day", "Australia/Lord_Howe", 0, "2026-10-04T00:00+10:30", "2026-10-05T00:00+11:00"},
		{"month", "Africa/Casablanca", 0, "2026-03-01T00:00Z", "2026-04-01T00:00+01:00"},
		{"week", "Asia/Kathmandu", 0, "2026-12-28T00:00+05:45", "2027-01-04T00:00+05:45"},
		{"week", "", 7, "1969-12-21T00:00Z", "1969-12-28T00:00Z"},
		{"year", "Pacific/Kiritimati", 0, "2028-01-01T00:00+14:00", "2029-01-01T00:00+14:00"},
	} {
		w, err := New(c.period, c.zone, c.anchor)
		if err != nil {
			t.Fatal(err)
		}
		const layout = "2006-01-02T15:04Z07:00"
		begin, end := must(time.Parse(layout, c.begin)).Unix(), must(time.Parse(layout, c.end)).Unix()
		n := w.At(begin)
		if w.Begin(n) != begin || w.Begin(n+1) != end || w.At(begin-1) != n-1 || w.At(end-1) != n || w.At(end) != n+1 {
			t.Errorf("%v: got %v to %v, want %s to %s", w, time.Unix(w.Begin(n), 0).UTC(), time.Unix(w.Begin(n+1), 0).UTC(), c.begin, c.end)
		}
	}
}

func TestNew_NamesTheWrongField(t *testing.T) {
	for _, c := range []struct {
		period, zone string
		anchor       int64
		field        string
	}{
		{"Month", "", 0, "window"},
		{"day", "Local", 0, "time_zone"},
		{"day", "+01:00", 0, "time_zone"},
		{"day", "", 1, "anchor_day"},
		{"year", "", 2, "anchor_day"},
		{"week", "", 8, "anchor_day"},
		{"month", "", 32, "anchor_day"},
		{"month", "", -1, "anchor_day"},
	} {
		if _, err := New(c.period, c.zone, c.anchor); err == nil || err.Field != c.field {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}

func FuzzWindow(f *testing.F) {
	f.Add(uint32(400<<8|2<<5|30), int64(1_800_000_000))
	f.Add(uint32(170<<8), int64(-1<<49))
	f.Fuzz(func(t *testing.T, code uint32, unix int64) {
		w := Window(Least + code%(1<<20))
		if unix %= 1 << 50; !w.Valid() {
			return
		}
		if again, err := New(w.Period(), w.TimeZone(), w.AnchorDay()); again != w {
			t.Fatalf("%v reads back as %d, %v", w, again, err)
		}
		if n := w.At(unix); w.Earliest(n) > w.Begin(n) || w.Begin(n) > unix || w.Begin(n+1) <= unix {
			t.Fatalf("%v: %d is not in period %d", w, unix, n)
		}
	})
}
