package gateway

import (
	"iter"
	"net/http"
)

// fields is a list of headers in one buffer, which can be reused. Names are in canonical form. The slices that its methods return
// are valid until it changes.
type fields struct {
	text  []byte
	spans []span
}

// span says where a header is in fields.text: its name begins at name, and its value reaches from value to end.
type span struct{ name, value, end int }

// emptied returns an empty list that uses the buffers of f.
func (f *fields) emptied() fields { return fields{f.text[:0], f.spans[:0]} }

func (f *fields) add(name, value []byte) {
	at := len(f.text)
	f.text = append(append(f.text, name...), value...)
	f.spans = append(f.spans, span{at, at + len(name), len(f.text)})
}

// get returns the values of all headers with this name, joined by commas. It returns nil only if there is no such header.
func (f *fields) get(name string) (list []byte) {
	for _, s := range f.spans {
		switch {
		case string(f.text[s.name:s.value]) != name:
		case list == nil:
			list = f.text[s.value:s.end:s.end]
		default:
			list = append(append(list, ','), f.text[s.value:s.end]...)
		}
	}
	return list
}

// all yields names and values in order. Appending to a value copies it.
func (f *fields) all() iter.Seq2[[]byte, []byte] {
	return func(yield func(name, value []byte) bool) {
		for _, s := range f.spans {
			if !yield(f.text[s.name:s.value], f.text[s.value:s.end:s.end]) {
				return
			}
		}
	}
}

// clone returns a copy that outlives the buffers.
func (f *fields) clone() http.Header {
	h := make(http.Header, len(f.spans))
	for name, value := range f.all() {
		h.Add(string(name), string(value))
	}
	return h
}
