package price

import (
	"net/http"
)

// Answer is what is known of an upstream's answer.
type Answer struct {
	Status  int
	Head    bool // the request was a HEAD
	Header  http.Header
	Chunked bool // so trailers may follow

	Body *Body // closed
	// Ended means that the upstream has ended the body, properly or not. Otherwise the gateway has stopped reading, which a client can provoke.
	Ended     bool
	Complete  bool // the body has ended as its framing requires
	Trailer   http.Header
	Delivered int64 // bytes of the body that went to the client, or would have if it had stayed

	// Unasked means that the route has include_usage, and that the upstream was not asked for the usage.
	Unasked bool
	// MustState means that a finished stream whose fields state no cost pays the default cost, and not its events.
	MustState bool
	// Asked means that the upstream was asked for the usage.
	Asked bool
}

// FinishedStream reports whether the answer is a successful stream that the upstream has finished. a may be nil.
func FinishedStream(a *Answer) bool {
	return a != nil && a.Body != nil && a.Body.sequence() && Succeeded(a)
}

// Succeeded reports whether the answer is a success with a body that the upstream has finished. a may be nil.
func Succeeded(a *Answer) bool {
	return a != nil && a.Body != nil && a.Ended && a.delivers() && !a.dropped()
}

// BelowZero reports whether [Finder.Judge] has found that the priced fields of a finished success add up to less than zero. Text that
// a client may have dictated does not count. a may be nil.
func BelowZero(a *Answer) bool { return Succeeded(a) && a.Body.structured() && a.Body.belowZero }

// delivers reports whether the answer is a success that can have a body.
func (a *Answer) delivers() bool {
	bodiless := a.Head || a.Status == http.StatusNoContent || a.Status == http.StatusResetContent
	return a.Status < http.StatusMultipleChoices && !bodiless
}

// finished reports whether the upstream has sent its whole answer. The framing counts only if the content cannot tell, because a relay
// may end half an answer properly, and a body that ends with its connection always looks complete (RFC 9112, section 6.3).
func (a *Answer) finished() bool {
	switch b := a.Body; {
	case b.unfinished(), b.scanner.progress.failed() && b.sequence():
		return false
	case a.Complete:
		return true
	case !b.DeclaresStream():
		return a.Ended && b.json && b.scanner.documents == 1 && a.Delivered >= b.received
	default:
		return a.Ended && b.scanner.progress.ended
	}
}

// dropped reports whether the upstream has left the answer unfinished.
func (a *Answer) dropped() bool {
	// A client can ask for an empty answer (Prefer: return=minimal). Only its length tells it from a crash after the header.
	declaredEmpty := a.Header.Get("Content-Length") != "" && a.Body.decoded(a.Body.received) == 0
	missing := a.Status == http.StatusOK && a.Body.blank() && !declaredEmpty // other successes, such as a 202, often have no content
	return a.Ended && (missing || !a.finished())
}

// Cause is the reason why an answer has no final cost.
type Cause uint8

const (
	// Interrupted means that the gateway has stopped waiting or reading.
	Interrupted Cause = iota
	// Dropped means that the upstream has left the answer unfinished.
	Dropped
	// Unasked means that a stream is finished, and that [Answer.Unasked] is true.
	Unasked
	// Omitted is for any other answer that is finished.
	Omitted
	// Causes is the number of causes.
	Causes
)

// Cause returns why the answer has no final cost, if it has none. a is nil if no answer has come.
func (a *Answer) Cause() Cause {
	switch {
	case a == nil, !a.Ended:
		return Interrupted
	case a.dropped():
		return Dropped
	case a.Unasked && a.Body.sequence():
		return Unasked
	}
	return Omitted
}

// Outcome says how far the cost that was found in an answer can be relied on.
type Outcome uint8

const (
	// Stated means that the cost is final.
	Stated Outcome = iota
	// Unserved means that the answer is an error or cannot have a body, and states no cost.
	Unserved
	// Unpriced means that the upstream may have done more work than it has stated.
	Unpriced
	// ProviderFault means that a stream has ended with an error for which the provider blames itself, or that the upstream has dropped
	// an answer of which the client got nothing.
	ProviderFault
	// Counted means that a stream has no final cost, and that [Finder.AddEvents] prices the rest of its output.
	Counted
	// Measured means that the upstream has dropped a plain answer. [Finder.ByBytes] prices what the client got.
	Measured
)

// Early returns the cost if the answer's header decides it, so that the body need not be awaited.
func (m *Finder) Early(a *Answer) (cost int64, ok bool) {
	cost, _ = m.stated(a.Header)
	return cost, cost > 0 && !m.HasFields() && !a.Chunked
}

// Judge returns the cost that an answer has stated by its end, or 0. A trailer replaces the header. If there are fields too, the
// greater cost counts. a is nil if the gateway has given up before the header.
func (m *Finder) Judge(a *Answer) (int64, Outcome) {
	if a == nil {
		return 0, Unpriced
	}
	millionths, greatestField := m.sum(a.Body)
	cost := wholeUnits(millionths)
	if trailer, ok := m.stated(a.Trailer); ok {
		return max(cost, trailer), Stated
	}
	header, inHeader := m.stated(a.Header)
	cost = max(cost, header)
	if header > 0 && !m.HasFields() {
		return cost, Stated
	}
	var seen progress
	if a.Body.structured() {
		seen = a.Body.scanner.progress
	} else {
		// The client may have dictated this text. A field in it can raise the cost, but must not avert the default cost.
		greatestField = -1
	}
	stated := inHeader || greatestField >= 0
	failedBeforeOutput := seen.failed() && !seen.served
	placeholder := a.Body.stream && header == 0 && greatestField <= 0     // in a stream, 0 is not a cost
	early := a.Body.DeclaresStream() && seen.usageDue                     // a finish_reason ends the output, but the final usage comes after it
	lacksCost := cost == 0 && (m.sheet == nil || greatestField <= 0)      // a sheet's price of 0 is a cost
	ignoredAsking := a.Asked && m.impliesEvents && (a.Complete || !early) // and has not just broken off before its usage
	switch cause := a.Cause(); {
	case stated && a.finished() && !seen.failed() && !placeholder && !early:
		return cost, Stated
	case a.delivers() && cause == Unasked:
		return cost, Unpriced // if its events were counted, a client could get the input for free by the way it writes its request
	case (a.MustState || ignoredAsking) && m.HasFields() && lacksCost && FinishedStream(a):
		return 0, Unpriced // its events would leave out the input
	case a.delivers() && cause == Dropped && a.Body.decoded(a.Delivered) == 0:
		return cost, ProviderFault
	case m.CountsEvents(a): // the name of an error cannot tell who has caused it, so it plays no part
		return cost, Counted
	case a.delivers() && a.Body.sequence() && seen.ownFault:
		// The customer must not pay for more than was stated. After other errors it does, because it could provoke them.
		return cost, ProviderFault
	case !a.delivers() || failedBeforeOutput:
		if stated {
			return cost, Stated
		}
		return cost, Unserved
	case cause == Dropped && a.Body.plain() && m.pricesEvents:
		return cost, Measured
	}
	return cost, Unpriced // otherwise a client that makes the answer end before its cost would get the output for free
}

// CountsEvents reports whether the answer pays for its events if it has no final cost. m may be nil.
func (m *Finder) CountsEvents(a *Answer) bool {
	return m != nil && m.pricesEvents && a.delivers() && a.Body.sequence()
}

// AddEvents returns the stated cost, plus the price of each event with output after the last one that raised that cost. It adds at
// most bound. Call it for the outcome Counted.
func (m *Finder) AddEvents(a *Answer, stated, bound int64) int64 {
	events := m.priceOf(a.Body.scanner.progress.outputs-m.covered(a.Body), bound)
	if m.sheet != nil { // only then can the events cost a part of a unit, which must not be rounded up twice
		if exact, _ := m.sum(a.Body); wholeUnits(exact) == stated {
			return wholeUnits(exact + events)
		}
	}
	return min(stated+wholeUnits(events), maxCost)
}

// covered returns how many of the events with output the stated cost covers.
func (m *Finder) covered(b *Body) (events int64) {
	if m.sheet != nil { // its prices play no part, or a price of 0 would add events to the bill
		for _, n := range b.scanner.counts {
			if n.value > 0 && b.scanner.counts.known() {
				events = max(events, n.outputs)
			}
		}
		return events
	}
	for i, paths := range m.fields {
		field := b.greatest(paths)
		hasPrice := len(m.prices) == 0 || m.prices[i] > 0
		if hasPrice && field.value > 0 {
			events = max(events, field.outputs)
		}
	}
	return events
}

// bytesPerEvent is how many bytes of a plain answer cost as much as an event. A token of text has about four.
const bytesPerEvent = 4

// ByBytes returns the price of the bytes that the client got, up to bound. Call it for the outcome Measured.
func (m *Finder) ByBytes(a *Answer, bound int64) int64 {
	return wholeUnits(m.priceOf(a.Body.decoded(a.Delivered)/bytesPerEvent, bound))
}

// priceOf returns the price of so many events in millionths of a unit. It is at most bound whole units.
func (m *Finder) priceOf(events, bound int64) int64 {
	return min(times(events, m.perEvent), times(bound, million))
}
