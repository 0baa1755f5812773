package price

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"unicode/utf8"

	"golang.org/x/net/http/httpguts"
)

// Tagger finds the tag of an answer, such as the name of a model. It is immutable. A nil Tagger finds no tag.
type Tagger struct {
	header string
	paths  []string
}

// NewTagger returns the Tagger for a header or trailer and for the path of a JSON string, which is written as in [Source.Fields].
// It returns nil if both are empty.
func NewTagger(header, field string) (t *Tagger, err error) {
	switch {
	case header == "" && field == "":
		return nil, nil
	case header != "" && !httpguts.ValidHeaderFieldName(header):
		return nil, fmt.Errorf("want a header's name, not %.80q", header)
	}
	t = &Tagger{header: http.CanonicalHeaderKey(header)}
	if field != "" {
		t.paths, err = compileField(field)
		if err != nil {
			return nil, err
		}
	}
	return t, nil
}

// Prepare is like [Finder.Prepare].
func (t *Tagger) Prepare(h http.Header) {
	if t != nil && t.paths != nil {
		askForReadable(h)
	}
}

// Awaits reports whether the tag may still come after the answer's header.
func (t *Tagger) Awaits(a *Answer) bool {
	if t == nil || a.Header.Get(t.header) != "" {
		return false
	}
	return t.paths != nil || a.Chunked // in the body, or in a trailer
}

// Tag returns the header, the trailer or the field's first value, in this order. It returns "" if there is none.
func (t *Tagger) Tag(a *Answer) string {
	if t == nil {
		return ""
	}
	tag := cmp.Or(a.Header.Get(t.header), a.Trailer.Get(t.header))
	if tag == "" && a.Body.structured() {
		return unescape(a.Body.scanner.tag)
	}
	return tag
}

// unescape decodes the text of a JSON string. If the text was cut within an escape, it stays as written.
func unescape(text string) string {
	if !strings.Contains(text, `\`) && utf8.ValidString(text) {
		return text
	}
	decoded := text
	_ = json.Unmarshal([]byte(`"`+text+`"`), &decoded)
	return decoded
}
