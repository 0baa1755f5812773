package calendar

import (
	"math/rand/v2"
	"testing"
	"time"
)

func day2027(text string) int64 { return must(time.Parse(time.DateOnly, "2027-"+text)).Unix() }

func monthFrom(day int64) Window { return Month + Window(day-1) }

func TestCycle_Change(t *testing.T) {
	type change struct {
		on     string
		anchor int64
	}
	for name, test := range map[string]struct {
		spentOn           string
		changes           []change
		from, until, next string
	}{
		"nothing spent":             {"", []change{{"03-10", 15}}, "02-15", "03-15", "04-15"},
		"spent long ago":            {"01-05", []change{{"03-10", 15}}, "02-15", "03-15", "04-15"},
		"spent in the new period":   {"02-20", []change{{"03-10", 15}}, "03-01", "04-15", "05-15"},
		"a later day":               {"03-05", []change{{"03-10", 15}}, "03-01", "04-15", "05-15"},
		"today":                     {"03-05", []change{{"03-10", 10}}, "03-01", "04-10", "05-10"},
		"the last day":              {"03-05", []change{{"03-10", 31}}, "03-01", "04-30", "05-31"},
		"twice":                     {"03-05", []change{{"03-10", 15}, {"03-11", 7}}, "03-01", "04-07", "05-07"},
		"and back":                  {"03-05", []change{{"03-10", 15}, {"03-11", 1}}, "03-01", "04-01", "05-01"},
		"back during the extension": {"03-05", []change{{"03-10", 15}, {"04-05", 1}}, "03-01", "05-01", "06-01"},
	} {
		c, now := Cycle{Window: Month}, int64(0)
		for _, ch := range test.changes {
			var usedUntil int64
			if now = day2027(ch.on); test.spentOn != "" {
				usedUntil = c.Begin(c.At(day2027(test.spentOn)) + 1)
			}
			c = c.Change(monthFrom(ch.anchor), now, usedUntil)
		}
		for i, want := range []string{test.from, test.until, test.next} {
			if got := c.Begin(c.At(now) + int64(i)); got != day2027(want) {
				t.Errorf("%s: bound %d is %v, want %s", name, i, time.Unix(got, 0).UTC(), want)
			}
		}
	}
}

// However often the calendar changes, each period in use has at least as many dates as an ordinary one, and no two overlap.
func TestCycle_NoSecondQuota(t *testing.T) {
	zones := []string{"", "Pacific/Kiritimati", "Pacific/Pago_Pago", "Europe/Berlin", "Asia/Kathmandu", "America/Santiago"}
	const zonesApart = 26 * 3600
	random := rand.New(rand.NewPCG(1, 2))
	for policy, days := range map[Window]int64{Day: 1, Week: 7, Month: 28, Year: 365} {
		var b Billing
		var used, usedUntil, previousUntil int64
		now := day2027("01-01")
		for range 3000 {
			now += random.Int64N(policy.Seconds() / 2)
			c := b.Cycle("p", policy)
			n := c.At(now)
			if random.IntN(2) == 0 {
				b, _ = NewBilling(random.Int64N(32), zones[random.IntN(len(zones))])
				b = b.With("other", policy, Cycle{}).With("p", policy, c.Change(b.Window(policy), now, usedUntil))
				c = b.Cycle("p", policy)
			} else if n != used {
				used, previousUntil = n, usedUntil
			}
			from, until := c.Begin(n), c.Begin(n+1)
			switch {
			case c.At(now) != n:
				t.Fatalf("%s at %d in %+v: period is %v, want %v", policy, now, c, c.At(now), n)
			case now < from || now >= until:
				t.Fatalf("%s at %d in %+v: period is from %d until %d, want it to include now", policy, now, c, from, until)
			case c.At(until) != n+1:
				t.Fatalf("%s at %d in %+v: next period is %v, want %v", policy, now, c, c.At(until), n+1)
			case from < previousUntil:
				t.Fatalf("%s at %d in %+v: start is %v, want at least the previous end, %d", policy, now, c, from, previousUntil)
			case until-from < days*daySeconds-zonesApart:
				t.Fatalf("%s at %d in %+v: length is %v, want at least %d", policy, now, c, until-from, days*daySeconds-zonesApart)
			}
			if n == used {
				usedUntil = until
			}
		}
	}
}

func TestCycle_ANewZoneMovesTheEndByHours(t *testing.T) {
	for _, test := range []struct {
		period, zone, now, until string
		anchor                   int64
	}{
		{"month", "Europe/Paris", "2026-12-10T00:00:00Z", "2026-12-31T23:00:00Z", 0},
		{"year", "Europe/Paris", "2026-12-10T00:00:00Z", "2026-12-31T23:00:00Z", 0},
		{"day", "Pacific/Kiritimati", "2026-12-10T01:00:00Z", "2026-12-10T10:00:00Z", 0},
		{"month", "America/Los_Angeles", "2026-12-01T02:00:00Z", "2027-01-01T08:00:00Z", 0},
		{"year", "Europe/Paris", "2026-12-31T23:30:00Z", "2027-01-01T00:00:00Z", 0},
		{"month", "Europe/Paris", "2026-12-10T00:00:00Z", "2027-01-14T23:00:00Z", 15},
	} {
		old, _ := New(test.period, "", 0)
		w, _ := New(test.period, test.zone, test.anchor)
		now := must(time.Parse(time.RFC3339, test.now)).Unix()
		end := old.Begin(old.At(now) + 1)
		c := Cycle{Window: old}.Change(w, now, end)
		if got := time.Unix(c.Until, 0).UTC().Format(time.RFC3339); got != test.until {
			t.Errorf("%+v: the period ends at %s", test, got)
		}
		if back := c.Change(old, now, c.Until); back.Until != end {
			t.Errorf("%+v: after a change back, the period ends %d s later", test, back.Until-end)
		}
	}
}

// A move eastwards shortens a period, but no series of moves gives more periods than there are dates.
func TestCycle_ZonesDoNotAddUp(t *testing.T) {
	zones := []string{"", "Pacific/Kiritimati", "Pacific/Pago_Pago", "Asia/Kathmandu"}
	random := rand.New(rand.NewPCG(3, 4))
	for range 100 {
		c, now := Cycle{Window: Day}, day2027("01-01")
		for range 50 {
			w, _ := New("day", zones[random.IntN(len(zones))], 0)
			now += random.Int64N(daySeconds / 2)
			if c = c.Change(w, now, now+daySeconds); c.At(now) > Day.At(now+14*3600) {
				t.Fatalf("%+v is ahead of every zone at %d", c, now)
			}
		}
	}
}

func TestBilling_Window(t *testing.T) {
	b, _ := NewBilling(15, "Asia/Tokyo")
	for policy, want := range map[Window]string{Day: "day", Week + 2: "week from day 3", Month + 2: "month from day 15", Year: "year"} {
		if got := b.Cycle("p", policy).Window.String(); got != want+" in Asia/Tokyo" {
			t.Errorf("%s becomes %s", policy, got)
		}
	}
	b = b.With("p", Month, Cycle{Month + 14, 2, 3, 4, 5, 6})
	if want := Billing("f Asia/Tokyo;p 1vfb4 1vfbi 2 3 4 5 6"); b != want {
		t.Errorf("the stored text is %q, want %q", b, want)
	}
	if n := testing.AllocsPerRun(10, func() { b.Cycle("p", Month).Seconds(b.Cycle("q", Day).Begin(20_000)) }); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

func FuzzBilling(f *testing.F) {
	f.Add("f Asia/Tokyo;p 1vfb4 1vfbi 2 3 4 5 6")
	f.Fuzz(func(t *testing.T, text string) {
		if c := Billing(text).Cycle("p", Month); !c.Window.Valid() {
			t.Errorf("got %+v", c)
		}
	})
}
