package state

import (
	"encoding/binary"
	"math"
	"unicode/utf8"
)

//go:generate go run ./flatgen

// A flat record is one that is decoded while a request waits, or by the thousand: without reflection, with an allocation for
// all its text, one for its hashes and one for a list. Its strings share the text, so keeping one string keeps all of them in
// memory. The program flatgen lists the flat records, and writes their methods into flat.go. A flat record may hold others.
type flat interface {
	// clear sets the record to its zero value.
	clear()
}

// unmarshalFlat decodes what Marshal makes of a flat record. It returns false for all other bytes, even if they are well-formed
// CBOR of the same record. It keeps nothing of data.
func unmarshalFlat(data []byte, record flat) bool {
	record.clear()
	r := flatReader{text: string(data)}
	r.record(record)
	return !r.failed && r.at == len(r.text)
}

// Major types of CBOR (RFC 8949, section 3.1).
const (
	flatUint  = 0
	flatBytes = 2
	flatText  = 3
	flatArray = 4
	flatMap   = 5
)

// flatReader reads the part of CBOR that Marshal makes of flat records. After the first thing that is not of it failed is
// set, and everything read is zero.
type flatReader struct {
	text   string
	at     int
	hashes []byte // backing of what bytes returns
	failed bool
}

// head reads the beginning of an item of a major type: its value, or how long it is. Only the shortest form is taken.
func (r *flatReader) head(major byte) uint64 {
	if r.failed || r.at >= len(r.text) || r.text[r.at]>>5 != major {
		r.failed = true
		return 0
	}
	info := r.text[r.at] & 31
	r.at++
	if info < 24 {
		return uint64(info)
	}
	size := 1 << (info - 24)
	if info > 27 || len(r.text)-r.at < size {
		r.failed = true
		return 0
	}
	var wide [8]byte
	copy(wide[8-size:], r.text[r.at:r.at+size])
	r.at += size
	value := binary.BigEndian.Uint64(wide[:])
	if shortest := [4]uint64{24, 1 << 8, 1 << 16, 1 << 32}[info-24]; value < shortest {
		r.failed = true
		return 0
	}
	return value
}

// record reads the fields of a record that is zero.
func (r *flatReader) record(record flat) {
	last := uint64(0)
	for range r.head(flatMap) {
		field := r.head(flatUint)
		if field <= last { // twice, or not in order; and a reader that has failed gives 0
			r.failed = true
			return
		}
		last = field
		readFlatField(r, record, field)
	}
}

// null skips a null, and reports whether there was one.
func (r *flatReader) null() bool {
	const null = 7<<5 | 22
	if r.at >= len(r.text) || r.text[r.at] != null {
		return false
	}
	r.at++
	return true
}

// span reads what a head says the length of.
func (r *flatReader) span(major byte) string {
	n := r.head(major)
	if r.failed || n > uint64(len(r.text)-r.at) {
		r.failed = true
		return ""
	}
	s := r.text[r.at : r.at+int(n)]
	r.at += int(n)
	return s
}

func (r *flatReader) string() string {
	s := r.span(flatText)
	if !utf8.ValidString(s) {
		r.failed = true
		return ""
	}
	return s
}

// bytes is not nil, as Unmarshal's is not.
func (r *flatReader) bytes() []byte {
	s := r.span(flatBytes)
	if r.hashes == nil {
		r.hashes = make([]byte, 0, 96) // a present, a previous one and what a session has of others
	}
	from := len(r.hashes)
	r.hashes = append(r.hashes, s...)
	return r.hashes[from:len(r.hashes):len(r.hashes)]
}

func (r *flatReader) int() int64 {
	n := r.head(flatUint) // Unmarshal reads the negative ones, which no time is
	if n > math.MaxInt64 {
		r.failed = true
		return 0
	}
	return int64(n)
}

func (r *flatReader) nativeInt() int {
	n := r.head(flatUint)
	if n > math.MaxInt {
		r.failed = true
		return 0
	}
	return int(n)
}

func (r *flatReader) uint() uint64 { return r.head(flatUint) }

func (r *flatReader) byte() uint8 {
	n := r.head(flatUint)
	if n > math.MaxUint8 {
		r.failed = true
		return 0
	}
	return uint8(n)
}

func (r *flatReader) bool() bool {
	const no, yes = 7<<5 | 20, 7<<5 | 21
	if r.failed || r.at >= len(r.text) || r.text[r.at] != no && r.text[r.at] != yes {
		r.failed = true
		return false
	}
	r.at++
	return r.text[r.at-1] == yes
}

// length reads the head of an array. Its bound is that of commands, which is the lower one.
func (r *flatReader) length() int {
	n := r.head(flatArray)
	if r.failed || n > maxElements || n > uint64(len(r.text)-r.at) { // each is a byte at least
		r.failed = true
		return 0
	}
	return int(n)
}

func (r *flatReader) strings() []string {
	list := make([]string, r.length())
	for i := range list {
		list[i] = r.string()
	}
	return list
}
