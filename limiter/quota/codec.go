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
)

// The cbor tags and the library define the bytes of all values. The types that each item touches also have a list in fields.go, from
// which a coder makes the same bytes without reflection. `go generate ./raftfsm/state` writes these lists from the tags.

var encoder, decoder = codec()

func codec() (cbor.EncMode, cbor.DecMode) {
	enc, err := cbor.CoreDetEncOptions().EncMode()
	dec, err2 := cbor.DecOptions{ExtraReturnErrors: cbor.ExtraDecErrorUnknownField}.DecMode()
	if err := errors.Join(err, err2); err != nil {
		panic(err) // the options are constant
	}
	return enc, dec
}

var writers = sync.Pool{New: func() any { return &coder{writing: true} }}

// Encode returns the bytes of one of this package's values or commands. Equal values give equal bytes. A pointer is encoded faster
// than a value, and must not be nil.
func Encode(v any) []byte {
	c := writers.Get().(*coder)
	defer writers.Put(c)
	c.data = c.data[:0]
	if ok := c.value(v); ok {
		return bytes.Clone(c.data)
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
func DecodeInto[T any](v *T, value []byte) error {
	if value == nil {
		*v = *new(T)
		return nil
	}
	if ok := decodeListed(value, v); ok {
		return nil
	}
	*v = *new(T) // the library leaves the fields alone that value lacks
	if err := decoder.Unmarshal(value, v); err != nil {
		return fmt.Errorf("decode %T: %w", v, err)
	}
	return nil
}

// decodeListed overwrites the value that v points to. If it returns false, the library must decide what the bytes mean.
func decodeListed(value []byte, v any) bool {
	c := coder{data: value}
	listed := c.value(v)
	return listed && !c.failed && len(c.data) == 0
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

// presence says whether a field with the zero value is written.
type presence bool

const always, omitZero presence = true, false

// coder either writes or reads the fields that it is shown. If it writes, it does not change them.
type coder struct {
	writing bool
	data    []byte // written so far, or still to be read
	fields  uint64 // of the current struct: written so far, or still to be read
	failed  bool
}

// fail marks the bytes as unreadable. It drops the rest of them, so that further reads need no check.
func (c *coder) fail() {
	c.failed = true
	c.data = nil
}

// appendHead appends the number or the length with which an item begins, in its shortest form.
func appendHead(b []byte, major byte, n uint64) []byte {
	switch {
	case n < 24:
		return append(b, major|byte(n))
	case n <= math.MaxUint8:
		return append(b, major|24, byte(n))
	case n <= math.MaxUint16:
		return binary.BigEndian.AppendUint16(append(b, major|25), uint16(n))
	case n <= math.MaxUint32:
		return binary.BigEndian.AppendUint32(append(b, major|26), uint32(n))
	}
	return binary.BigEndian.AppendUint64(append(b, major|27), n)
}

// readHead reads the number or the length with which an item begins.
func (c *coder) readHead(major byte) (n uint64) {
	if len(c.data) == 0 || c.data[0]-major > 27 { // also true for any other major type, because bytes wrap around
		c.fail()
		return 0
	}
	low := c.data[0] - major
	c.data = c.data[1:]
	if low < 24 {
		return uint64(low)
	}
	for _, b := range c.take(1 << (low - 24)) {
		n = n<<8 | uint64(b)
	}
	return n
}

// take reads n bytes. It fails, and returns nil, if fewer are left.
func (c *coder) take(n uint64) []byte {
	if n > uint64(len(c.data)) {
		c.fail()
		return nil
	}
	taken := c.data[:n]
	c.data = c.data[n:]
	return taken
}

// begin starts a struct. Pass its results to end.
func (c *coder) begin() (head int, outer uint64) {
	head = len(c.data)
	outer = c.fields
	if c.writing {
		c.data = append(c.data, cborMap) // end replaces this byte when the number of fields is known
		c.fields = 0
	} else {
		c.fields = c.readHead(cborMap)
	}
	return head, outer
}

// end finishes a struct, and returns to the one around it. A reader fails if a field is left, which is unknown or out of order.
func (c *coder) end(head int, outer uint64) {
	if c.writing {
		c.data = slices.Replace(c.data, head, head+1, appendHead(make([]byte, 0, 9), cborMap, c.fields)...)
	} else if c.fields != 0 {
		c.fail()
	}
	c.fields = outer
}

// field writes or reads a field's number, and reports whether the value must follow. A reader ignores written.
func (c *coder) field(number byte, written presence) bool {
	switch {
	case c.writing:
		if written {
			c.data = appendHead(c.data, cborUint, uint64(number))
			c.fields++
		}
		return bool(written)
	case c.fields == 0 || len(c.data) < 2:
		return false
	case number < 24 && c.data[0] == number:
		c.data = c.data[1:]
	case c.data[0] == 24 && c.data[1] == number:
		c.data = c.data[2:]
	default:
		return false
	}
	c.fields--
	return true
}

// follows is like field, but a reader also sets *v to zero if the field is missing.
func follows[T any](c *coder, number byte, v *T, written presence) bool {
	if c.field(number, written) {
		return true
	}
	if !c.writing {
		*v = *new(T)
	}
	return false
}

// nonzero begins a struct that is written unless it is zero. It reports whether the value must follow.
func nonzero[T comparable](c *coder, number byte, v *T) bool {
	return follows(c, number, v, presence(c.writing && *v != *new(T)))
}

func (c *coder) uint(number byte, v *uint64, p presence) {
	if follows(c, number, v, p || *v != 0) {
		c.unsigned(v)
	}
}

func (c *coder) unsigned(v *uint64) {
	if c.writing {
		c.data = appendHead(c.data, cborUint, *v)
	} else {
		*v = c.readHead(cborUint)
	}
}

func (c *coder) int(number byte, v *int64, p presence) {
	if follows(c, number, v, p || *v != 0) {
		c.signed(v)
	}
}

func (c *coder) signed(v *int64) {
	// A reader fails if the sign comes out wrong, because the number then does not fit into an int64.
	switch {
	case c.writing && *v < 0:
		c.data = appendHead(c.data, cborNegative, uint64(^*v))
	case c.writing:
		c.data = appendHead(c.data, cborUint, uint64(*v))
	case len(c.data) > 0 && c.data[0]&^cborLowBits == cborNegative:
		*v = ^int64(c.readHead(cborNegative))
		if *v >= 0 {
			c.fail()
		}
	default:
		*v = int64(c.readHead(cborUint))
		if *v < 0 {
			c.fail()
		}
	}
}

// flag is a bool that is written only if it is true.
func (c *coder) flag(number byte, v *bool) {
	present := follows(c, number, v, presence(*v))
	if !present {
		return
	}
	if c.writing {
		c.data = append(c.data, cborTrue)
		return
	}
	value := c.take(1)
	if bytes.Equal(value, []byte{cborTrue}) {
		*v = true
	} else {
		c.fail()
	}
}

func (c *coder) text(number byte, v *string, p presence) {
	present := follows(c, number, v, p || *v != "")
	if !present {
		return
	}
	if c.writing {
		c.data = append(appendHead(c.data, cborText, uint64(len(*v))), *v...)
		return
	}
	text := c.take(c.readHead(cborText))
	if !utf8.Valid(text) {
		c.fail()
	} else if *v != string(text) { // an unchanged text needs no allocation
		*v = string(text)
	}
}

// id is an array of bytes that is always written.
func (c *coder) id(number byte, v []byte) {
	present := c.field(number, always)
	if !present {
		clear(v)
		return
	}
	if c.writing {
		c.data = append(appendHead(c.data, cborBytes, uint64(len(v))), v...)
		return
	}
	size := c.readHead(cborBytes)
	if size == uint64(len(v)) {
		copy(v, c.take(size))
	} else {
		c.fail()
	}
}

// elements begins a list that is written unless it is empty. It returns how many elements must follow.
func elements[T any](c *coder, number byte, v *[]T) int {
	present := follows(c, number, v, len(*v) > 0)
	switch {
	case !present:
	case c.writing:
		c.data = appendHead(c.data, cborArray, uint64(len(*v)))
	default:
		n := c.readHead(cborArray)
		switch {
		case n > uint64(min(len(c.data), MaxItems)): // a damaged length must not cause a large allocation
			c.fail()
		case *v == nil || n > uint64(cap(*v)):
			*v = make([]T, n)
		default:
			*v = (*v)[:n]
		}
	}
	return len(*v)
}

// pointer begins a field that is written unless it is nil. It reports whether the value must follow.
func pointer[T any](c *coder, number byte, v **T) bool {
	present := follows(c, number, v, *v != nil)
	if present && *v == nil {
		*v = new(T)
	}
	return present
}
