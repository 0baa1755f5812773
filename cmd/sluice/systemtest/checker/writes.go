package checker

import (
	"slices"
	"time"
)

// Write is the acknowledged creation of something that is never deleted.
type Write struct {
	Span
	Node string
	ID   string
}

// Listing is what one node lists of such things.
type Listing struct {
	Span
	Node string
	IDs  []string
}

// owes reports whether a listing must contain a write.
func (h *History) owes(l *Listing, w *Write) bool { return w.Return.Add(h.Staleness).Before(l.Call) }

func (h *History) checkWrites(since time.Time) (found []Violation) {
	for _, l := range h.Listings {
		if l.Call.Before(since) {
			continue
		}
		listed := slices.Sorted(slices.Values(l.IDs))
		for _, w := range h.Writes {
			if _, ok := slices.BinarySearch(listed, w.ID); !ok && h.owes(&l, &w) {
				found = append(found, violation(WriteLost, "%s acknowledged %s at %s, but %s lacks it at %s", w.Node, w.ID, clock(w.Return), l.Node, clock(l.Call)))
				break
			}
		}
	}
	return found
}

func (h *History) unprovenWrites() []string {
	if len(h.Writes) == 0 {
		return []string{"no write was acknowledged"}
	}
	if len(h.Listings) == 0 || !h.owes(&h.Listings[len(h.Listings)-1], &h.Writes[len(h.Writes)-1]) {
		return []string{"the last write was not read back"}
	}
	return nil
}
