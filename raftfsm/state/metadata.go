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
