package quota

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"unicode/utf8"

	"github.com/fxamacker/cbor/v2"

	"sluice/limiter/internal/rule"
)

// The cbor tags and the library define the bytes of all values. The types that each item touches are also listed in fields.go, which
// writes and reads the same bytes without reflection. `go generate ./raftfsm/state` writes that file from the tags.

var encoder, decoder = codec()

func codec() (cbor.EncMode, cbor.DecMode) {
	enc, err := cbor.CoreDetEncOptions().EncMode()
	dec, err2 := cbor.DecOptions{ExtraReturnErrors: cbor.ExtraDecErrorUnknownField}.DecMode()
	if err := errors.Join(err, err2); err != nil {
		panic(err) // the options are constant
	}
	return enc, dec
}

var writers = sync.Pool{New: func() any { return new(writer) }}

// Encode returns the bytes of one of this package's values or commands. Equal values give equal bytes. A pointer is encoded faster
// than a value, and must not be nil.
func Encode(v any) []byte {
	buffer := writers.Get().(*writer)
	defer writers.Put(buffer)
	if w, ok := (*buffer)[:0].value(v); ok {
		*buffer = w
		return bytes.Clone(w)
	}
	b, err := encoder.Marshal(v)
	if err != nil {
		panic(err) // these types hold only numbers, texts and lists
	}
	return b
}

// Decode reads what Encode wrote. If value is nil, it returns the zero T. The result shares no memory with value.
func Decode[T any](value []byte) (*T, error) {
	v := new(T)
	return v, DecodeInto(v, value)
}

// DecodeInto is like Decode, but overwrites v. It reuses the memory of v's lists and pointers, so nothing else may refer to that.
func DecodeInto[T any](v *T, value []byte) error { return decode(reader{data: value}, v) }

// DecodeUnnamed is like DecodeInto, but leaves out the label's subject and the name of its policy. No decision needs these names,
// and each would be another object for the garbage collector.
func (r *Record) DecodeUnnamed(value []byte) error {
	err := decode(reader{data: value, unnamed: true}, r)
	if r.Label != nil { // the library leaves out nothing
		r.Label.Policy.Name = ""
		r.Label.Subject = rule.Subject{}
	}
	return err
}

func decode[T any](r reader, v *T) error {
	if r.data == nil {
		*v = *new(T)
		return nil
	}
	if ok := r.all(v); ok {
		return nil
	}
	*v = *new(T) // the library leaves the fields alone that the data lacks
	if err := decoder.Unmarshal(r.data, v); err != nil {
		return fmt.Errorf("decode %T: %w", v, err)
	}
	return nil
}

// The first bytes of CBOR's items (RFC 8949, section 3). The low five bits hold a small number, or the size of a larger one.
const (
	cborUint     = 0 << 5
	cborNegative = 1 << 5
	cborBytes    = 2 << 5
	cborText     = 3 << 5
	cborArray    = 4 << 5
	cborMap      = 5 << 5
	cborTrue     = 7<<5 | 21
	cborLowBits  = 31
)

// writer is the bytes that were written so far. Like append, each method returns the longer slice.
type writer []byte

// head writes the number or the length with which an item begins, in its shortest form.
func (w writer) head(major byte, n uint64) writer {
	switch {
	case n < 24:
		return append(w, major|byte(n))
	case n <= math.MaxUint8:
		return append(w, major|24, byte(n))
	case n <= math.MaxUint16:
		return append(w, major|25, byte(n>>8), byte(n))
	case n <= math.MaxUint32:
		return binary.BigEndian.AppendUint32(append(w, major|26), uint32(n))
	}
	return binary.BigEndian.AppendUint64(append(w, major|27), n)
}

// begin starts a struct. Pass start to end.
func (w writer) begin() (_ writer, start int) { return append(w, cborMap), len(w) }

// end completes the head of a struct, now that the number of its fields is known.
func (w writer) end(start int, fields byte) writer {
	if fields < 24 {
		w[start] |= fields
		return w
	}
	w[start] |= 24
	return slices.Insert(w, start+1, fields)
}

func (w writer) field(number byte) writer {
	if number < 24 {
		return append(w, number)
	}
	return append(w, cborUint|24, number)
}

func (w writer) uint(n uint64) writer { return w.head(cborUint, n) }

func (w writer) int(n int64) writer {
	if n < 0 {
		return w.head(cborNegative, uint64(^n))
	}
	return w.head(cborUint, uint64(n))
}

// flag writes true. A bool that is false is left out.
func (w writer) flag() writer { return append(w, cborTrue) }

func (w writer) text(s string) writer { return append(w.head(cborText, uint64(len(s))), s...) }
func (w writer) id(b []byte) writer   { return append(w.head(cborBytes, uint64(len(b))), b...) }
func (w writer) list(n int) writer    { return w.head(cborArray, uint64(n)) }

// reader reads the bytes that a writer makes. It may fail on other valid CBOR.
type reader struct {
	data    []byte
	at      int  // how much of data was read; cutting data instead would cost a write barrier for each field
	unnamed bool // see Record.DecodeUnnamed
	failed  bool
}

// all overwrites the value that v points to. If it returns false, the library must decide what the bytes mean.
func (r *reader) all(v any) bool {
	listed := r.value(v)
	return listed && !r.failed && r.at == len(r.data)
}

// fail marks the bytes as unreadable. It drops the rest of them, so that further reads need no check.
func (r *reader) fail() {
	r.failed = true
	r.at = len(r.data)
}

// head reads the number or the length with which an item begins.
func (r *reader) head(major byte) (n uint64) {
	rest := r.data[r.at:]
	if len(rest) == 0 {
		r.fail()
		return 0
	}
	switch low := rest[0] - major; { // above 27 for any other major type, because bytes wrap around
	case low < 24:
		r.at++
		return uint64(low)
	case low == 24 && len(rest) > 1:
		r.at += 2
		return uint64(rest[1])
	case low == 25 && len(rest) > 2:
		r.at += 3
		return uint64(binary.BigEndian.Uint16(rest[1:]))
	case low == 26 && len(rest) > 4:
		r.at += 5
		return uint64(binary.BigEndian.Uint32(rest[1:]))
	case low == 27 && len(rest) > 8:
		r.at += 9
		return binary.BigEndian.Uint64(rest[1:])
	}
	r.fail()
	return 0
}

// take reads n bytes. It fails, and returns nil, if fewer are left.
func (r *reader) take(n uint64) []byte {
	if n > uint64(len(r.data)-r.at) {
		r.fail()
		return nil
	}
	taken := r.data[r.at:][:n]
	r.at += len(taken)
	return taken
}

// field reads a field's number. If that is not above the previous one, it returns 0, which no field has.
func (r *reader) field(previous byte) byte {
	if r.at+1 >= len(r.data) { // a value must follow
		return 0
	}
	number := r.data[r.at]
	r.at++
	if number == cborUint|24 {
		number = r.data[r.at]
		r.at++
	} else if number > 24 {
		return 0
	}
	if number <= previous {
		return 0
	}
	return number
}

func (r *reader) uint() uint64 { return r.head(cborUint) }

func (r *reader) int() int64 {
	major, sign := byte(cborUint), int64(0)
	if r.at < len(r.data) && r.data[r.at]&^cborLowBits == cborNegative {
		major, sign = cborNegative, -1
	}
	n := r.head(major)
	if n > math.MaxInt64 {
		r.fail()
	}
	return int64(n) ^ sign
}

func (r *reader) flag() bool {
	if !bytes.Equal(r.take(1), []byte{cborTrue}) {
		r.fail()
	}
	return true
}

// text reads a text. If that equals old, it needs no allocation.
func (r *reader) text(old string) string {
	text := r.take(r.head(cborText))
	if !utf8.Valid(text) {
		r.fail()
	}
	if string(text) == old {
		return old
	}
	return string(text)
}

// name is like text, but skips the text for Record.DecodeUnnamed.
func (r *reader) name(old string) string {
	if r.unnamed {
		r.take(r.head(cborText))
		return ""
	}
	return r.text(old)
}

func (r *reader) id(v []byte) {
	if r.head(cborBytes) != uint64(len(v)) {
		r.fail()
	}
	copy(v, r.take(uint64(len(v))))
}

// elements begins a list, and returns room for its elements. It reuses the memory of old.
func elements[T any](r *reader, old []T) []T {
	n := r.head(cborArray)
	switch {
	case n > uint64(min(len(r.data)-r.at, MaxItems)): // a damaged length must not cause a large allocation
		r.fail()
		return nil
	case old == nil || n > uint64(cap(old)):
		return make([]T, n)
	}
	return old[:n]
}

// reuse returns old, or a new T if old is nil.
func reuse[T any](old *T) *T {
	if old == nil {
		return new(T)
	}
	return old
}
