package state

import (
	"encoding/json"
	"errors"
	"iter"
	"maps"
	"slices"
	"strings"
)

// Metadata holds pairs of texts, sorted by name. A zero byte ends each name and each value. In JSON it is an object.
//
// It may be far larger than the key or organization that it describes, so it is stored as a separate record. Authentication does not
// read that record.
type Metadata string

// NewMetadata returns these pairs as Metadata. They must not contain zero bytes.
func NewMetadata(pairs map[string]string) Metadata {
	var b strings.Builder
	for _, name := range slices.Sorted(maps.Keys(pairs)) {
		b.WriteString(name + "\x00" + pairs[name] + "\x00")
	}
	return Metadata(b.String())
}

// All returns the names with their values.
func (m Metadata) All() iter.Seq2[string, string] {
	return func(yield func(string, string) bool) {
		for rest := string(m); rest != ""; {
			var name, value string
			name, rest, _ = strings.Cut(rest, "\x00")
			value, rest, _ = strings.Cut(rest, "\x00")
			if !yield(name, value) {
				return
			}
		}
	}
}

// Get returns the value of a name, and reports whether there is such a pair.
func (m Metadata) Get(name string) (string, bool) {
	for n, value := range m.All() {
		if n == name {
			return value, true
		}
	}
	return "", false
}

// MarshalJSON implements json.Marshaler.
func (m Metadata) MarshalJSON() ([]byte, error) {
	if m == "" {
		return []byte("{}"), nil
	}
	return json.Marshal(maps.Collect(m.All()))
}

// UnmarshalJSON implements json.Unmarshaler.
func (m *Metadata) UnmarshalJSON(data []byte) error {
	var pairs map[string]string
	if err := json.Unmarshal(data, &pairs); err != nil {
		return err
	}
	read := NewMetadata(pairs)
	if strings.Count(string(read), "\x00") != 2*len(pairs) {
		return errors.New("metadata contains a zero byte")
	}
	*m = read
	return nil
}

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
