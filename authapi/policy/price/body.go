package price

import (
	"compress/gzip"
	"compress/zlib"
	"io"
	"net/http"
	"slices"
	"strings"
)

// Body finds the fields of some finders in an answer's body. It is not safe for concurrent use.
type Body struct {
	scanner scanner
	json    bool // by its Content-Type
	stream  bool // its header was written before its content was known
	lines   bool // it is JSON lines
	unsized bool // it has no Content-Length
	begun   bool // it has a byte
	to      io.Writer
	pipe    *io.PipeWriter // to the goroutine that decompresses; nil for none
	done    chan struct{}  // closed when it has ended
}

// NewBody returns the Body for an answer with the header h. tagger may be nil. The caller must call Close.
func NewBody(h http.Header, finders []*Finder, tagger *Tagger) *Body {
	b := &Body{to: io.Discard}
	b.scanner.found = map[string]*number{}
	mediaType, _, _ := strings.Cut(strings.ToLower(h.Get("Content-Type")), ";")
	b.json = strings.Contains(mediaType, "json")
	b.scanner.events = strings.HasPrefix(mediaType, "text/event-stream")
	b.lines = strings.Contains(mediaType, "ndjson") || strings.Contains(mediaType, "jsonl") || strings.Contains(mediaType, "json-seq")
	b.unsized = h.Get("Content-Length") == ""
	openEnded := !b.json && b.unsized
	b.stream = b.scanner.events || b.lines || openEnded
	if tagger != nil {
		b.scanner.tagPaths = tagger.paths
	}
	for _, m := range finders {
		for _, path := range slices.Concat(m.fields...) {
			b.scanner.found[path] = &number{value: -1}
		}
	}
	if len(b.scanner.found) == 0 && !b.structured() {
		return b
	}
	switch strings.ToLower(h.Get("Content-Encoding")) {
	case "", "identity":
		b.to = &b.scanner
	case "gzip", "x-gzip":
		b.decompress(func(r io.Reader) (io.Reader, error) { return gzip.NewReader(r) })
	case "deflate":
		b.decompress(func(r io.Reader) (io.Reader, error) { return zlib.NewReader(r) })
	}
	return b
}

// decompress puts a goroutine between Scan and the scanner, because the decompressors pull their input.
func (b *Body) decompress(open func(io.Reader) (io.Reader, error)) {
	r, w := io.Pipe()
	b.to = w
	b.pipe = w
	b.done = make(chan struct{})
	go func() {
		defer close(b.done)
		defer r.Close()
		if plain, err := open(r); err == nil {
			_, _ = io.Copy(&b.scanner, plain) // what came before any damage counts
		}
	}()
}

// structured reports whether the answer is declared as JSON or events. In any other, what looks like a field may be text that the
// client has dictated.
func (b *Body) structured() bool { return b.json || b.scanner.events }

// sequence reports whether the answer is a stream whose messages the scanner can read: events, JSON lines, or a JSON array that
// is sent as it grows, as Gemini's is.
func (b *Body) sequence() bool {
	return b.to != io.Discard && !b.plain()
}

// plain reports whether the answer is one document, and not a stream of messages.
func (b *Body) plain() bool {
	growingArray := b.json && b.unsized && b.scanner.array
	return !b.scanner.events && !b.lines && !growingArray
}

// greatest returns the greatest of a field's alternatives. If several have that value, it returns the one that came first.
func (b *Body) greatest(paths []string) number {
	most := number{value: -1}
	for _, path := range paths {
		n := b.scanner.found[path]
		earlier := n.value == most.value && n.outputs < most.outputs
		if n.value > most.value || earlier {
			most = *n
		}
	}
	return most
}

// unfinished reports whether the content shows that the answer has broken off. HTTP cannot show that if the body ends
// with its connection (RFC 9112, section 6.3), or if a relay ends it properly.
func (b *Body) unfinished() bool {
	leftOpen := b.scanner.progress.opened || b.scanner.value.depth > 0
	return b.structured() && leftOpen
}

// Scan takes the next bytes of the body, as the upstream sent them.
func (b *Body) Scan(p []byte) {
	if len(p) > 0 {
		b.begun = true
		_, _ = b.to.Write(p) // fails only after damage
	}
}

// Close waits until all bytes are scanned.
func (b *Body) Close() {
	if b.pipe != nil {
		b.pipe.Close()
		<-b.done
	}
	b.scanner.progress.next() // the last event may lack its empty line
}
