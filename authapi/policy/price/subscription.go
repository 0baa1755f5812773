package price

import (
	"encoding/json"
	"sync/atomic"
)

// acknowledged is the method of the first event with which an MCP server confirms a subscription.
const acknowledged = "notifications/subscriptions/acknowledged"

// maxOutline bounds the outline of a first event, in bytes. That of an acknowledgement has about 100.
const maxOutline = 1 << 10

// firstEvent finds out whether the first event with data is a JSON object whose member "method" is acknowledged. A model's first event
// can repeat the client's text, so nothing less counts.
//
// It keeps only an outline, in which each nested object or array is empty. An acknowledgement repeats what the client has asked for, so
// with a bound on the whole event, a client could keep its subscription from being recognized.
type firstEvent struct {
	confirmed *atomic.Bool
	judged    bool
	outline   []byte
	depth     int

	inString, escape bool
}

// AwaitAcknowledgement makes the Body set confirmed once its first event has confirmed a subscription. That may happen in another
// goroutine, shortly after Scan has returned. Call it before Scan.
func (b *Body) AwaitAcknowledgement(confirmed *atomic.Bool) {
	b.scanner.first = &firstEvent{confirmed: confirmed}
}

// Subscribed reports whether the answer has confirmed a subscription; see [Body.AwaitAcknowledgement]. a may be nil.
func Subscribed(a *Answer) bool {
	return a != nil && a.Body != nil && a.Body.scanner.first != nil && a.Body.scanner.first.confirmed.Load()
}

// take takes a byte of an event's data. f may be nil. It is small enough to be inlined, because every byte of every stream passes it.
func (f *firstEvent) take(c byte) {
	if f != nil && !f.judged {
		f.add(c)
	}
}

func (f *firstEvent) add(c byte) {
	before := f.depth
	switch {
	case f.inString:
		f.inString = c != '"' || f.escape
		f.escape = c == '\\' && !f.escape
	case c == '"':
		f.inString = true
	case c == '{', c == '[':
		f.depth++
	case c == '}', c == ']':
		f.depth--
	case len(f.outline) == 0 && (c == ' ' || c == '\n'):
		return
	}
	if min(before, f.depth) <= 1 {
		f.outline = append(f.outline, c)
		f.judged = len(f.outline) > maxOutline
	}
}

// end takes the end of an event. Events without data do not count, because servers open a stream with them. f may be nil.
func (f *firstEvent) end() {
	if f == nil || f.judged || len(f.outline) == 0 {
		return
	}
	var members map[string]any // a struct would also take "Method"
	f.judged = true
	f.confirmed.Store(json.Unmarshal(f.outline, &members) == nil && members["method"] == acknowledged)
}
