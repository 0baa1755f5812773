package price

import (
	"compress/gzip"
	"compress/zlib"
	"errors"
	"io"
	"net/http"
	"slices"
	"strings"
)

// Body finds the fields of some finders in an answer's body. It is not safe for concurrent use.
type Body struct {
	scanner  scanner
	json     bool  // by its Content-Type
	stream   bool  // its header was written before its content was known
	lines    bool  // it is JSON lines
	received int64 // bytes, as the upstream sent them
	to       io.Writer
	pipe     *io.PipeWriter // to the goroutine that decompresses; nil for none
	inflated int64          // the bytes that it has produced
	damaged  bool           // it has failed, and not just because its input ended early
	done     chan struct{}  // closed when it has ended

	belowZero bool // the priced fields of some finder add up to less than zero
}

// NewBody returns the Body for an answer with the header h. tagger may be nil. The caller must call Close.
func NewBody(h http.Header, finders []*Finder, tagger *Tagger) *Body {
	b := &Body{to: io.Discard}
	b.scanner.found = map[string]*number{}
	mediaType, _, _ := strings.Cut(strings.ToLower(h.Get("Content-Type")), ";")
	b.json = strings.Contains(mediaType, "json")
	b.scanner.events = strings.HasPrefix(mediaType, "text/event-stream")
	b.lines = strings.Contains(mediaType, "ndjson") || strings.Contains(mediaType, "jsonl") || strings.Contains(mediaType, "json-seq")
	openEnded := !b.json && h.Get("Content-Length") == ""
	b.stream = b.DeclaresStream() || openEnded
	if tagger != nil {
		b.scanner.tagPaths = tagger.paths
	}
	for _, m := range finders {
		for _, path := range slices.Concat(m.fields...) {
			b.scanner.found[path] = &number{value: -1}
		}
		b.scanner.readsCounts = b.scanner.readsCounts || m.sheet != nil
		b.scanner.readsModel = b.scanner.readsModel || m.readsModel
	}
	b.scanner.stated = noStatement
	for kind := range b.scanner.counts {
		b.scanner.counts[kind].value = -1
	}
	if len(b.scanner.found) == 0 && !b.scanner.readsCounts && !b.structured() {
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
		plain, err := open(r)
		if err == nil {
			b.inflated, err = io.Copy(&b.scanner, plain) // what came before any damage counts
		}
		b.damaged = err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF)
	}()
}

// structured reports whether the answer is declared as JSON or events. In any other, what looks like a field may be text that the
// client has dictated.
func (b *Body) structured() bool { return b.json || b.scanner.events }

// DeclaresStream reports whether the answer is declared as events or JSON lines.
func (b *Body) DeclaresStream() bool { return b.scanner.events || b.lines }

// sequence reports whether the answer is a stream whose messages the scanner can read.
func (b *Body) sequence() bool {
	return b.to != io.Discard && !b.plain()
}

// plain reports whether the answer is one document, and not a stream of messages. A JSON array of chunks, such as Gemini sends, is a stream.
func (b *Body) plain() bool {
	streamedArray := b.json && b.scanner.array && b.scanner.chunks
	return !b.DeclaresStream() && !streamedArray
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

// unfinished reports whether the content shows that the answer has broken off.
func (b *Body) unfinished() bool {
	s := &b.scanner
	midChat := b.DeclaresStream() && s.progress.midChoice
	midString := b.json && s.value.inString
	return b.structured() && (s.progress.opened || s.value.depth > 0 || midChat || midString)
}

// blank reports whether an answer that is declared as JSON or events has only white space and comments.
func (b *Body) blank() bool {
	unread := b.to == io.Discard && b.received > 0
	return b.structured() && !b.scanner.begun && !unread
}

// decoded returns how much content the body's first n bytes hold, so that a client cannot pay less by accepting gzip. For a part of a
// compressed body, that is an estimate.
func (b *Body) decoded(n int64) int64 {
	if b.pipe == nil || n == 0 {
		return n
	}
	return int64(float64(b.inflated) * min(float64(n)/float64(b.received), 1))
}

// Scan takes the next bytes of the body, as the upstream sent them.
func (b *Body) Scan(p []byte) {
	if len(p) > 0 {
		b.received += int64(len(p))
		_, _ = b.to.Write(p) // fails only after damage
	}
}

// Close waits until all bytes are scanned.
func (b *Body) Close() {
	if b.pipe != nil {
		b.pipe.Close()
		<-b.done
	}
	if b.damaged && !b.scanner.begun { // the client may be able to read it, so it counts like an unknown encoding
		b.to, b.pipe = io.Discard, nil
	}
	b.scanner.close()
}
