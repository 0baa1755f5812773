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

	Body     *Body // closed
	Complete bool  // the body was read to its end
	Trailer  http.Header
	// Closed means that the upstream has ended the body by closing its connection. The body is also Complete if it has no other framing.
	Closed    bool
	Delivered int64 // bytes of the body that went to the client

	// UnreadableRequest means that the gateway should have made the request ask for its usage, and could not read its body.
	UnreadableRequest bool
}

// delivers reports whether the answer is a success that can have a body.
func (a *Answer) delivers() bool {
	bodiless := a.Head || a.Status == http.StatusNoContent || a.Status == http.StatusResetContent
	return a.Status < http.StatusMultipleChoices && !bodiless
}

// dropped reports whether the upstream has closed its connection within a plain answer.
func (a *Answer) dropped() bool {
	noDocument := a.Body.json && !a.Body.begun
	early := !a.Complete || a.Body.unfinished() || noDocument
	return a.Closed && early && a.Body.plain()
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
	// ProviderFault means that a stream has ended with an error for which the provider blames itself, or that the upstream has closed
	// its connection within a plain answer of which the client got nothing.
	ProviderFault
	// Counted means that a stream has no final cost, and that [Finder.AddEvents] prices the rest of its output.
	Counted
	// Unasked means that a stream has ended well without a cost, after an [Answer.UnreadableRequest].
	Unasked
	// Measured means that the upstream has closed its connection within a plain answer. [Finder.ByBytes] prices what the client got.
	Measured
)

// Early returns the cost if the answer's header decides it, so that the body need not be awaited.
func (m *Finder) Early(a *Answer) (cost int64, ok bool) {
	cost, _ = m.stated(a.Header)
	return cost, cost > 0 && len(m.fields) == 0 && !a.Chunked
}

// Judge returns the cost that an answer has stated by its end, or 0. A trailer replaces the header. If there are fields too, the
// greater cost counts.
func (m *Finder) Judge(a *Answer) (int64, Outcome) {
	cost, greatestField := m.sum(a.Body)
	if trailer, ok := m.stated(a.Trailer); ok {
		return max(cost, trailer), Stated
	}
	header, inHeader := m.stated(a.Header)
	cost = max(cost, header)
	if header > 0 && len(m.fields) == 0 {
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
	brokenOff := !a.Complete || a.Body.unfinished() || seen.failed()
	placeholder := a.Body.stream && header == 0 && greatestField <= 0 // in a stream, 0 is not a cost
	final := stated && !brokenOff && !placeholder
	switch {
	case final:
		return cost, Stated
	case a.UnreadableRequest && a.delivers() && a.Body.sequence() && !brokenOff:
		return cost, Unasked // if its events were counted, a client could get the input for free by the way it writes its request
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
	case a.dropped() && a.Delivered == 0:
		return cost, ProviderFault
	case a.dropped() && m.perEvent > 0:
		return cost, Measured
	}
	return cost, Unpriced // otherwise a client that makes the answer end before its cost would get the output for free
}

// CountsEvents reports whether the answer pays for its events if it has no final cost. m may be nil.
func (m *Finder) CountsEvents(a *Answer) bool {
	return m != nil && m.perEvent > 0 && a.delivers() && a.Body.sequence()
}

// AddEvents returns the stated cost, plus the price of each event with output after the last one that raised that cost. It adds at
// most bound. Call it for the outcome Counted.
func (m *Finder) AddEvents(a *Answer, stated, bound int64) int64 {
	var covered int64
	for i, paths := range m.fields {
		field := a.Body.greatest(paths)
		hasPrice := len(m.prices) == 0 || m.prices[i] > 0
		if hasPrice && field.value > 0 {
			covered = max(covered, field.outputs)
		}
	}
	return min(stated+m.priceOf(a.Body.scanner.progress.outputs-covered, bound), maxCost)
}

// bytesPerEvent is how many bytes of a plain answer cost as much as an event. A token of text has about four.
const bytesPerEvent = 4

// ByBytes returns the price of the bytes that the client got, up to bound. Call it for the outcome Measured.
func (m *Finder) ByBytes(a *Answer, bound int64) int64 {
	return m.priceOf(a.Delivered/bytesPerEvent, bound)
}

// priceOf returns the price of so many events, up to bound.
func (m *Finder) priceOf(events, bound int64) int64 {
	events = min(events, bound/m.perEvent+1) // or the product could overflow
	return min(events*m.perEvent, bound)
}
