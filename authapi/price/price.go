// Package price reads what a request has cost from the upstream's answer.
//
// [Compile] prepares a [Source]. A [Body] watches an answer go by, with constant memory and without holding it back. [Finder.Cost]
// returns the result. Nothing here charges a limit.
package price

import (
	"compress/gzip"
	"compress/zlib"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/net/http/httpguts"
)

const (
	maxCost   = int64(1e12)
	maxFields = 16
	maxPath   = 256
)

// Source says where an answer states its cost. The zero value is none.
type Source struct {
	// Header names a header or trailer. If the answer has it, Fields are not needed.
	Header string
	// Fields are paths of JSON numbers, such as "usage.total_tokens", whose values are added. Arrays have no part in a path. If a
	// field comes several times, as in a stream, its greatest value counts. "a|b" is one field with two paths.
	Fields []string
	// Default is the cost of a successful answer that states none, and the least cost of one that breaks off.
	Default int64
}

// Finder is a compiled Source. It is immutable.
type Finder struct {
	header   string
	fields   [][]string
	fallback int64
}

// Compile returns the Finder for s, or nil for the zero Source.
func Compile(s Source) (*Finder, error) {
	switch {
	case s.Header == "" && len(s.Fields) == 0 && s.Default == 0:
		return nil, nil
	case s.Header == "" && len(s.Fields) == 0:
		return nil, errors.New("a default cost needs a header or fields")
	case s.Header != "" && !httpguts.ValidHeaderFieldName(s.Header):
		return nil, fmt.Errorf("want a header's name, not %.80q", s.Header)
	case len(s.Fields) > maxFields:
		return nil, fmt.Errorf("want at most %d fields", maxFields)
	case s.Default < 0 || s.Default > maxCost:
		return nil, fmt.Errorf("want a default cost of 0 to %d", maxCost)
	}
	m := &Finder{header: http.CanonicalHeaderKey(s.Header), fallback: s.Default}
	for _, field := range s.Fields {
		paths := strings.Split(field, "|")
		for i, path := range paths {
			if len(path) >= maxPath || slices.Contains(strings.Split(path, "."), "") || strings.ContainsAny(path, "$[]*\"\\ ") {
				return nil, fmt.Errorf(`want names with dots between them and no indexes, as in "usage.total_tokens", not %.80q`, field)
			}
			paths[i] = strings.ReplaceAll("."+path, ".", string(separator))
		}
		m.fields = append(m.fields, paths)
	}
	return m, nil
}

// Prepare changes a request's headers, so that the client cannot ask for an answer whose fields are unreadable or cut off.
func (m *Finder) Prepare(h http.Header) {
	if len(m.fields) == 0 {
		return
	}
	h.Del("Range")
	accepted := "identity"
	for coding := range strings.SplitSeq(strings.ToLower(strings.Join(h.Values("Accept-Encoding"), ",")), ",") {
		name, weight, weighted := strings.Cut(coding, ";")
		if strings.TrimSpace(name) == "gzip" && (!weighted || strings.ContainsAny(weight, "123456789")) {
			accepted = "gzip"
		}
	}
	h.Set("Accept-Encoding", accepted)
}

// Stated returns the cost in a header or trailer. ok is false if there is none.
func (m *Finder) Stated(h http.Header) (cost int64, ok bool) {
	for _, value := range h[m.header] {
		if n, valid := parseCost(value); valid {
			cost, ok = max(cost, n), true
		}
	}
	return cost, ok
}

// Cost returns the sum of m's fields in b, which must be closed. ok is false if b had none of them.
func (m *Finder) Cost(b *Body) (cost int64, ok bool) {
	for _, paths := range m.fields {
		most := int64(-1)
		for _, path := range paths {
			most = max(most, b.scanner.found[path])
		}
		if most >= 0 {
			cost, ok = cost+most, true
		}
	}
	return min(cost, maxCost), ok
}

// Default returns Source.Default.
func (m *Finder) Default() int64 { return m.fallback }

// parseCost reads a number that is not negative, and rounds it up.
func parseCost(text string) (int64, bool) {
	f, err := strconv.ParseFloat(text, 64)
	if err != nil && !errors.Is(err, strconv.ErrRange) || text[0] < '0' || text[0] > '9' {
		return 0, false
	}
	return int64(min(math.Ceil(f), float64(maxCost))), true
}

// Body finds the fields of some finders in an answer's body. It is not safe for concurrent use.
type Body struct {
	scanner scanner
	json    bool // by its Content-Type
	to      io.Writer
	pipe    *io.PipeWriter // to the goroutine that decompresses; nil for none
	done    chan struct{}  // closed when it has ended
}

// NewBody returns the Body for an answer with the header h. The caller must call Close.
func NewBody(h http.Header, finders []*Finder) *Body {
	b := &Body{to: io.Discard}
	b.scanner.found = map[string]int64{}
	mediaType, _, _ := strings.Cut(strings.ToLower(h.Get("Content-Type")), ";")
	b.json, b.scanner.events = strings.Contains(mediaType, "json"), strings.HasPrefix(mediaType, "text/event-stream")
	for _, m := range finders {
		for _, path := range slices.Concat(m.fields...) {
			b.scanner.found[path] = -1
		}
	}
	if len(b.scanner.found) == 0 {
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

func (b *Body) decompress(open func(io.Reader) (io.Reader, error)) {
	r, w := io.Pipe()
	b.to, b.pipe, b.done = w, w, make(chan struct{})
	go func() {
		defer close(b.done)
		defer r.Close()
		if plain, err := open(r); err == nil {
			_, _ = io.Copy(&b.scanner, plain) // what came before any damage counts
		}
	}()
}

// Structured reports whether the answer is declared as JSON or events. In any other, what looks like a field may be text that the
// client has dictated.
func (b *Body) Structured() bool { return b.json || b.scanner.events }

// Scan takes the next bytes of the body, as the upstream sent them.
func (b *Body) Scan(p []byte) {
	if len(p) > 0 {
		_, _ = b.to.Write(p) // fails only after damage
	}
}

// Close waits until all bytes are scanned.
func (b *Body) Close() {
	if b.pipe != nil {
		b.pipe.Close()
		<-b.done
	}
}
