package header

import (
	"bytes"
	"slices"

	"sluice/authapi/web"
)

// Options is the set of entries in the lines of a Connection header. They name the headers that belong to one connection only
// (RFC 9110, section 7.6.1). The sender chooses the length of both lists, so a look-up must not read all entries. The zero value is empty.
type Options struct {
	text   []byte
	sorted [][]byte // in canonical form
}

// Read replaces the contents of o with a copy of the entries of these lines. It reuses the buffers of o.
func (o *Options) Read(lines ...[]byte) {
	o.text, o.sorted = o.text[:0], o.sorted[:0]
	for _, line := range lines {
		o.text = append(append(o.text, line...), ',')
	}
	for list := o.text; len(list) > 0; {
		var entry []byte
		entry, list = web.NextEntry(list)
		if Canonicalize(entry) {
			o.sorted = append(o.sorted, entry)
		}
	}
	slices.SortFunc(o.sorted, bytes.Compare)
}

// Has reports whether a name in canonical form is an entry.
func (o *Options) Has(name []byte) bool {
	_, found := slices.BinarySearchFunc(o.sorted, name, bytes.Compare)
	return found
}
