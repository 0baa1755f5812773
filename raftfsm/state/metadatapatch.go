package state

import (
	"maps"
	"strings"
)

// The bounds of Metadata.
const (
	MaxMetadataPairs = 50
	// MaxMetadataJSON is in bytes. A command must have room for the metadata and for the stored answer that repeats it.
	MaxMetadataJSON = 27 << 10
)

// MetadataPatch changes single pairs. The rules apply it, so concurrent patches of different pairs all take effect.
type MetadataPatch struct {
	Set    Metadata `cbor:"1,keyasint"`
	Remove []string `cbor:"2,keyasint"`
}

// Apply returns m with the patch's changes, and reports whether the result is within the bounds.
func (p *MetadataPatch) Apply(m Metadata) (patched Metadata, fits bool) {
	pairs := maps.Collect(m.All())
	maps.Insert(pairs, p.Set.All())
	for _, name := range p.Remove {
		delete(pairs, name)
	}
	patched = NewMetadata(pairs)
	return patched, len(pairs) <= MaxMetadataPairs && patched.jsonBytes() <= MaxMetadataJSON
}

// jsonBytes returns the size of m as JSON, if m has any pairs. It does not use encoding/json, whose escapes depend on Go's version.
func (m Metadata) jsonBytes() int {
	n := 1 + len(m)
	for _, r := range m {
		switch {
		case r == 0: // stands for two quotes and a separator
			n += 2
		case strings.ContainsRune("\"\\\b\f\n\r\t", r):
			n++
		case r < ' ' || strings.ContainsRune("<>&\u2028\u2029", r):
			n += len(`\u0000`) - len(string(r))
		}
	}
	return n
}
