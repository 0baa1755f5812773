package checker

import (
	"slices"
	"time"
)

// Stream is a request that has certainly had a slot from First until Last.
type Stream struct {
	Node        string
	First, Last time.Time
}

// mostStreams returns the largest set of streams that ran at one moment.
func (h *History) mostStreams() (most []Stream) {
	var running []Stream
	for _, next := range slices.SortedFunc(slices.Values(h.Streams), func(a, b Stream) int { return a.First.Compare(b.First) }) {
		running = append(slices.DeleteFunc(running, func(s Stream) bool { return s.Last.Before(next.First) }), next)
		if len(running) > len(most) {
			most = slices.Clone(running)
		}
	}
	return most
}

func (h *History) checkSlots() []Violation {
	if most := h.mostStreams(); len(most) > h.Slots {
		return []Violation{violation(SlotsExceeded, "%d streams ran on %d slots at %s: %v", len(most), h.Slots, clock(most[len(most)-1].First), most)}
	}
	return nil
}

func (h *History) unprovenSlots() []string {
	if len(h.mostStreams()) < max(h.Slots, 1) {
		return []string{"the slots were never all in use"}
	}
	return nil
}
