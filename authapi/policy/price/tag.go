package price

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"unicode/utf8"

	"golang.org/x/net/http/httpguts"
)

// Tagger finds the tag of an answer, such as the name of a model. It is immutable. A nil Tagger finds no tag.
type Tagger struct {
	header string
	paths  []string
	// hidesModel means that some path is not among modelPaths.
	hidesModel bool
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
		t.hidesModel = slices.ContainsFunc(t.paths, func(path string) bool { return !slices.Contains(modelPaths, path) })
	}
	return t, nil
}

// AllowsModel reports whether the model can stand in for a tag that t does not find. It cannot if t reads another field, such as
// "discount": a row for the tag "*" would then apply to every response.
func AllowsModel(t *Tagger) bool { return t == nil || !t.hidesModel }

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

// Tag returns the header, the trailer or the field, in this order. It returns "" if there is none.
func (t *Tagger) Tag(a *Answer) string {
	if t == nil {
		return ""
	}
	tag := cmp.Or(a.Header.Get(t.header), a.Trailer.Get(t.header))
	if tag == "" && a.Body.structured() {
		return unescape(a.Body.scanner.tag.text)
	}
	return tag
}

// modelPaths are where the formats of a [Sheet] name their model.
var modelPaths = []string{scannedPath("model"), scannedPath("response.model"), scannedPath("message.model"), scannedPath("modelVersion")}

// ChooseTag returns the tag that chooses among the prices of l. tag is the result of [Tagger.Tag]. If byModel is true, the model stands
// in for a missing tag. a may be nil. Its Body must be closed.
func ChooseTag(l *List, a *Answer, tag string, byModel bool) string {
	if a == nil || a.Body == nil || !a.Body.structured() {
		return tag
	}
	n := &a.Body.scanner.tag
	if tag == "" && byModel {
		n = &a.Body.scanner.model
		tag = unescape(n.text)
	}
	// A Responses stream names no model with its output, so a router may be named before it or after it. Only the rows can tell which.
	if n.beforeEnd != "" && tag == unescape(n.text) && l.For(tag) == l.Untagged && l.For(unescape(n.beforeEnd)) != l.Untagged {
		return unescape(n.beforeEnd)
	}
	return tag
}

// name is a tag or a model in the messages of a response. A router may name itself first, and then the model that produces the output.
// The texts have their JSON escapes.
type name struct {
	text      string
	current   string // the first name in the current message; a later one may be dictated
	beforeEnd string // what a closing event has replaced
	final     bool   // a message has had both a name and output
}

// isOpen reports whether the next name can count.
func (n *name) isOpen() bool { return !n.final && n.current == "" }

// take notes the text that has just ended in the message m.
func (n *name) take(v *valueState, m *message) {
	if string(v.text) == n.text {
		n.current = n.text // saves an allocation
	} else {
		n.current = string(v.text)
	}
	m.inResponse = m.inResponse || v.inResponse()
}

// endMessage lets the name in a message replace the earlier one.
func (n *name) endMessage(m *message) {
	if n.current == "" {
		return
	}
	if m.closing && n.current != n.text {
		n.beforeEnd = n.text
	}
	if n.text == "" || !m.mayBeDictated() {
		n.text = n.current
	}
	n.current, n.final = "", m.hasOutput() || m.reply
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
