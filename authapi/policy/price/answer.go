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
	success := a.Status < http.StatusMultipleChoices
	bodiless := a.Head || a.Status == http.StatusNoContent || a.Status == http.StatusResetContent
	failedBeforeOutput := seen.failed() && !seen.served
	brokenOff := !a.Complete || a.Body.unfinished() || seen.failed()
	switch {
	case a.Body.stream && seen.ownFault && success:
		// The customer must not pay for more than was stated. After other errors it does, because it could provoke them.
		return cost, Stated
	case bodiless || !success || failedBeforeOutput:
		if stated {
			return cost, Stated
		}
		return cost, Unserved
	case !stated || brokenOff: // otherwise a client that makes the answer end before its cost would get the output for free
		return cost, Unpriced
	case a.Body.stream && header == 0 && greatestField <= 0: // in a stream, 0 is a placeholder
		return cost, Unpriced
	}
	return cost, Stated
}
