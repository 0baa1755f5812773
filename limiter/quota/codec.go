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
	return listed && !c.failed && c.at == len(c.data)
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
	data    []byte // written so far, or all that there is to read
	at      int    // how much of data was read; cutting data instead would cost a write barrier for each field
	fields  uint64 // of the current struct: written so far, or still to be read
	failed  bool
}

// fail marks the bytes as unreadable. It drops the rest of them, so that further reads need no check.
func (c *coder) fail() {
	c.failed = true
	c.at = len(c.data)
}

// writeHead writes the number or the length with which an item begins, in its shortest form.
func (c *coder) writeHead(major byte, n uint64) {
	switch {
	case n < 24:
		c.data = append(c.data, major|byte(n))
	case n <= math.MaxUint8:
		c.data = append(c.data, major|24, byte(n))
	case n <= math.MaxUint16:
		c.data = append(c.data, major|25, byte(n>>8), byte(n))
	case n <= math.MaxUint32:
		c.data = binary.BigEndian.AppendUint32(append(c.data, major|26), uint32(n))
	default:
		c.data = binary.BigEndian.AppendUint64(append(c.data, major|27), n)
	}
}

// readHead reads the number or the length with which an item begins.
func (c *coder) readHead(major byte) (n uint64) {
	rest := c.data[c.at:]
	if len(rest) == 0 {
		c.fail()
		return 0
	}
	switch low := rest[0] - major; { // above 27 for any other major type, because bytes wrap around
	case low < 24:
		c.at++
		return uint64(low)
	case low == 24 && len(rest) > 1:
		c.at += 2
		return uint64(rest[1])
	case low == 25 && len(rest) > 2:
		c.at += 3
		return uint64(binary.BigEndian.Uint16(rest[1:]))
	case low == 26 && len(rest) > 4:
		c.at += 5
		return uint64(binary.BigEndian.Uint32(rest[1:]))
	case low == 27 && len(rest) > 8:
		c.at += 9
		return binary.BigEndian.Uint64(rest[1:])
	}
	c.fail()
	return 0
}

// take reads n bytes. It fails, and returns nil, if fewer are left.
func (c *coder) take(n uint64) []byte {
	if n > uint64(len(c.data)-c.at) {
		c.fail()
		return nil
	}
	taken := c.data[c.at:][:n]
	c.at += len(taken)
	return taken
}

// begin starts a struct. Pass its results to end.
func (c *coder) begin() (head int, outer uint64) {
	head = len(c.data)
	outer = c.fields
	if c.writing {
		c.data = append(c.data, cborMap) // end completes this byte when the number of fields is known
		c.fields = 0
	} else {
		c.fields = c.readHead(cborMap)
	}
	return head, outer
}

// end finishes a struct, and returns to the one around it. A reader fails if a field is left, which is unknown or out of order.
func (c *coder) end(head int, outer uint64) {
	switch {
	case c.writing && c.fields < 24:
		c.data[head] |= byte(c.fields)
	case c.writing: // the fields' numbers are bytes, so their count is one too
		c.data[head] |= 24
		c.data = slices.Insert(c.data, head+1, byte(c.fields))
	case c.fields != 0:
		c.fail()
	}
	c.fields = outer
}

// field writes or reads a field's number, and reports whether the value must follow. A reader ignores written.
func (c *coder) field(number byte, written presence) bool {
	if !c.writing {
		return c.readField(number)
	}
	if written {
		c.writeField(number)
	}
	return bool(written)
}

func (c *coder) writeField(number byte) {
	if number >= 24 {
		c.data = append(c.data, cborUint|24)
	}
	c.data = append(c.data, number)
	c.fields++
}

// readField reads a field's number if that field comes next, and reports whether it does.
func (c *coder) readField(number byte) bool {
	rest := c.data[c.at:]
	switch {
	case c.fields == 0 || len(rest) < 2:
		return false
	case number < 24 && rest[0] == number:
		c.at++
	case rest[0] == 24 && rest[1] == number:
		c.at += 2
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

// Most fields are numbers, and most of those are missing. So uint and int save the calls that follows would cost.

func (c *coder) uint(number byte, v *uint64, p presence) {
	switch {
	case c.writing:
		if p || *v != 0 {
			c.writeField(number)
			c.unsigned(v)
		}
	case c.readField(number):
		c.unsigned(v)
	default:
		*v = 0
	}
}

func (c *coder) unsigned(v *uint64) {
	if c.writing {
		c.writeHead(cborUint, *v)
	} else {
		*v = c.readHead(cborUint)
	}
}

func (c *coder) int(number byte, v *int64, p presence) {
	switch {
	case c.writing:
		if p || *v != 0 {
			c.writeField(number)
			c.signed(v)
		}
	case c.readField(number):
		c.signed(v)
	default:
		*v = 0
	}
}

func (c *coder) signed(v *int64) {
	// A reader fails if the sign comes out wrong, because the number then does not fit into an int64.
	switch {
	case c.writing && *v < 0:
		c.writeHead(cborNegative, uint64(^*v))
	case c.writing:
		c.writeHead(cborUint, uint64(*v))
	case c.at < len(c.data) && c.data[c.at]&^cborLowBits == cborNegative:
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
		c.writeHead(cborText, uint64(len(*v)))
		c.data = append(c.data, *v...)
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
		c.writeHead(cborBytes, uint64(len(v)))
		c.data = append(c.data, v...)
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
		c.writeHead(cborArray, uint64(len(*v)))
	default:
		n := c.readHead(cborArray)
		switch {
		case n > uint64(min(len(c.data)-c.at, MaxItems)): // a damaged length must not cause a large allocation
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
