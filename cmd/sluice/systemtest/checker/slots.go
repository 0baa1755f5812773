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
func mostStreams(streams []Stream) (most []Stream) {
	var running []Stream
	for _, next := range slices.SortedFunc(slices.Values(streams), func(a, b Stream) int { return a.First.Compare(b.First) }) {
		running = append(slices.DeleteFunc(running, func(s Stream) bool { return s.Last.Before(next.First) }), next)
		if len(running) > len(most) {
			most = slices.Clone(running)
		}
	}
	return most
}

// checkSlots counts the streams whose slots are not in doubt, and all streams of each node.
func (h *History) checkSlots() []Violation {
	most := mostStreams(slices.DeleteFunc(slices.Clone(h.Streams), h.slotInDoubt))
	for _, m := range h.Members {
		own := mostStreams(slices.DeleteFunc(slices.Clone(h.Streams), func(s Stream) bool { return s.Node != m.Name }))
		if len(own) > len(most) {
			most = own
		}
	}
	if len(most) > h.Slots {
		return []Violation{violation(SlotsExceeded, "%d streams ran on %d slots at %s: %v", len(most), h.Slots, clock(most[len(most)-1].First), most)}
	}
	return nil
}

func (h *History) unprovenSlots() []string {
	if len(mostStreams(h.Streams)) < max(h.Slots, 1) {
		return []string{"the slots were never all in use"}
	}
	return nil
}
