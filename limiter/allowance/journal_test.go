package allowance

import (
	"bytes"
	"slices"
	"testing"

	"sluice/limiter/quota"
)

type memoryFile struct{ data []byte }

func (f *memoryFile) WriteAt(b []byte, at int64) (int, error) {
	f.data = append(f.data, make([]byte, max(int(at)+len(b)-len(f.data), 0))...)
	return copy(f.data[at:], b), nil
}

func (f *memoryFile) Truncate(size int64) error {
	f.data = f.data[:size]
	return nil
}

func (f *memoryFile) Sync() error { return nil }

// journalOf returns the file of a journal whose bookings have 1, 2, 3, … units.
func journalOf(bookings int64) []byte {
	f := new(memoryFile)
	j, _, _ := OpenJournal("a", f, nil)
	for i := range bookings {
		j.add(1, &quota.Item{Booking: &quota.Booking{Units: i + 1}})
	}
	return f.data
}

func unitsIn(data []byte) (units []int64, damaged bool) {
	j, damaged, _ := OpenJournal("a", &memoryFile{data}, data)
	for _, b := range j.queue {
		units = append(units, b.Units)
	}
	return units, damaged
}

func TestJournal_DamageCostsOnlyItsBooking(t *testing.T) {
	whole := journalOf(3)
	for bit := range 8 * len(whole) {
		data, hit := bytes.Clone(whole), bit/8/(len(whole)/3)
		data[bit/8] ^= 1 << (bit % 8)
		if got, damaged := unitsIn(data); !damaged || !slices.Equal(got, slices.Delete([]int64{1, 2, 3}, hit, hit+1)) {
			t.Fatalf("bit %d: read %v, damaged: %t", bit, got, damaged)
		}
	}
	if got, damaged := unitsIn(whole[:len(whole)-1]); !damaged || len(got) != 2 {
		t.Errorf("truncated: read %v, damaged: %t", got, damaged)
	}
	if got, damaged := unitsIn(make([]byte, writeStep)); !damaged || len(got) != 0 {
		t.Errorf("zeroed: read %v, damaged: %t", got, damaged)
	}
	if got, damaged := unitsIn(journalOf(100)[:writeStep]); damaged || len(got) == 0 {
		t.Errorf("killed during a write: read %v, damaged: %t", got, damaged)
	}
}

// What OpenJournal leaves in the file has the same bookings.
func FuzzOpenJournal(f *testing.F) {
	f.Add(journalOf(2))
	f.Fuzz(func(t *testing.T, data []byte) {
		file := &memoryFile{data}
		j, _, err := OpenJournal("a", file, data)
		if again, _ := unitsIn(file.data); err != nil || len(again) != j.Len() {
			t.Errorf("%d bookings, and then %d: %v", j.Len(), len(again), err)
		}
	})
}
