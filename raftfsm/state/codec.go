package state

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/fxamacker/cbor/v2"
)

// MaxCommandSize is the largest encoded command in bytes, header included. Raft's heartbeats share the connection with entries,
// so a large entry can cause an election. The proposer splits what does not fit. From level 7 on, the few commands that
// cannot be split may be larger.
const MaxCommandSize = 64 << 10

// maxLargeCommandSize is MaxCommandSize for the commands with the trait large. It holds the largest key, its audit event, and its
// answer for an Idempotency-Key.
const maxLargeCommandSize = 160 << 10

// maxSizeOf returns the largest size of an encoded command with this number.
func maxSizeOf(number uint16) int {
	if commands[number].traits&large != 0 {
		return maxLargeCommandSize
	}
	return MaxCommandSize
}

// MaxResultSize bounds an encoded Result; the largest part of one is a replayed answer.
const MaxResultSize = 128 << 10

// maxElements is how long an array in a command can be, and maxRecordElements in a record. A record may grow with each command, and must
// be readable whatever the commands made of it: what bounds it are the rules.
const (
	maxElements       = 4096
	maxRecordElements = 1 << 20
)

// codecVersion is the first byte of every command and result. A change of the layout takes the next number.
const codecVersion = 1

// Layout of a command: version (1), type (2, big endian), request id (16), proposed at (8, big endian), CBOR payload.
const headerSize = 1 + 2 + 16 + 8

// Errors of the codec. A retry with the same bytes never helps.
var (
	// ErrUnknownCommand means that a newer version wrote the bytes: their layout or command type is unknown. A node that finds
	// them in its log must stop, because skipping them would make replicas differ.
	ErrUnknownCommand = errors.New("unknown command version or type")
	// ErrMalformed means that the bytes are not what Encode writes.
	ErrMalformed = errors.New("malformed command")
	// ErrTooLarge means that a command exceeds MaxCommandSize, or a result exceeds MaxResultSize.
	ErrTooLarge = errors.New("command too large")
)

var (
	encMode    = newEncMode()
	decMode    = newDecMode(maxElements)
	recordMode = newDecMode(maxRecordElements)
)

func newEncMode() cbor.EncMode {
	options := cbor.CoreDetEncOptions()
	// Nil and empty mean the same everywhere here; equal states must not differ in bytes by which one a caller used.
	options.NilContainers = cbor.NilContainerAsEmpty
	mode, err := options.EncMode()
	if err != nil {
		panic(err) // constant options
	}
	return mode
}

func newDecMode(elements int) cbor.DecMode {
	mode, err := cbor.DecOptions{
		DupMapKey:         cbor.DupMapKeyEnforcedAPF,
		IndefLength:       cbor.IndefLengthForbidden,
		TagsMd:            cbor.TagsForbidden,
		MaxNestedLevels:   8,
		MaxArrayElements:  elements,
		MaxMapPairs:       64,
		ExtraReturnErrors: cbor.ExtraDecErrorUnknownField,
	}.DecMode()
	if err != nil {
		panic(err) // constant options
	}
	return mode
}

// Marshal encodes an entity of this package deterministically: equal values give equal bytes, nil and empty slices alike.
func Marshal(v any) ([]byte, error) { return encMode.Marshal(v) }

// Unmarshal decodes what Marshal wrote into v, which is zero. Unknown fields, duplicate keys and trailing bytes are errors. v shares no
// memory with data.
func Unmarshal(data []byte, v any) error { return unmarshal(recordMode, data, v) }

// unmarshal gives the same result as mode, but needs no reflection for a flat record.
func unmarshal(mode cbor.DecMode, data []byte, v any) error {
	record, ok := v.(flat)
	if !ok {
		return mode.Unmarshal(data, v)
	}
	if unmarshalFlat(data, record) {
		return nil
	}
	record.clear()
	return mode.Unmarshal(data, v)
}

// TypeOf returns the type number of an encoded command, or 0 if the bytes are too short.
func TypeOf(data []byte) uint16 {
	if len(data) < headerSize {
		return 0
	}
	return binary.BigEndian.Uint16(data[1:])
}

// Encode returns the bytes of a command for the log. Equal envelopes give equal bytes, and Decode accepts all of them.
// e.Command is one of this package's command types, by value. Errors: ErrUnknownCommand (not one of them, or a pointer),
// ErrTooLarge, ErrMalformed (text that is not UTF-8, a list that is too long).
func Encode(e Envelope) ([]byte, error) {
	if e.Command == nil {
		return nil, fmt.Errorf("encode command: %w: nil", ErrUnknownCommand)
	}
	number := e.Command.CommandType()
	row, known := commands[number]
	if !known {
		return nil, fmt.Errorf("encode command: %w: type %d", ErrUnknownCommand, number)
	}
	payload, err := encMode.Marshal(e.Command)
	if err != nil {
		return nil, fmt.Errorf("encode command %d: %w", number, err)
	}
	most := maxSizeOf(number)
	if headerSize+len(payload) > most {
		return nil, fmt.Errorf("encode command %d: %w: %d bytes, at most %d", number, ErrTooLarge, headerSize+len(payload), most)
	}
	// Bytes in the log that do not decode stop every node, at each start again.
	if _, err := row.decode(payload); err != nil {
		return nil, fmt.Errorf("encode command %d: %w: %w", number, ErrMalformed, err)
	}
	data := make([]byte, headerSize, headerSize+len(payload))
	data[0] = codecVersion
	binary.BigEndian.PutUint16(data[1:], number)
	copy(data[3:], e.RequestID[:])
	binary.BigEndian.PutUint64(data[19:], uint64(e.ProposedAt))
	return append(data, payload...), nil
}

// Stamp returns a copy of an encoded command with a new ProposedAt, in Unix milliseconds.
func Stamp(data []byte, proposedAt int64) []byte {
	data = slices.Clone(data)
	if len(data) >= headerSize {
		binary.BigEndian.PutUint64(data[19:], uint64(proposedAt))
	}
	return data
}

// Decode reads what Encode wrote; the Command inside is a value, not a pointer, and shares no memory with data. A leader
// decodes a forwarded command before it proposes it: bytes in the log that do not decode stop every node.
// Errors: ErrUnknownCommand, ErrMalformed, ErrTooLarge.
func Decode(data []byte) (Envelope, error) {
	most := maxSizeOf(TypeOf(data))
	if len(data) > most {
		return Envelope{}, fmt.Errorf("decode command: %w: %d bytes, at most %d", ErrTooLarge, len(data), most)
	}
	if len(data) == 0 {
		return Envelope{}, fmt.Errorf("decode command: %w: empty", ErrMalformed)
	}
	if data[0] != codecVersion {
		return Envelope{}, fmt.Errorf("decode command: %w: version %d, this one reads %d", ErrUnknownCommand, data[0], codecVersion)
	}
	if len(data) < headerSize {
		return Envelope{}, fmt.Errorf("decode command: %w: %d bytes", ErrMalformed, len(data))
	}
	number := binary.BigEndian.Uint16(data[1:])
	row, known := commands[number]
	if !known {
		return Envelope{}, fmt.Errorf("decode command: %w: type %d", ErrUnknownCommand, number)
	}
	var e Envelope
	copy(e.RequestID[:], data[3:])
	e.ProposedAt = int64(binary.BigEndian.Uint64(data[19:]))
	command, err := row.decode(data[headerSize:])
	if err != nil {
		return Envelope{}, fmt.Errorf("decode command %d: %w: %w", number, ErrMalformed, err)
	}
	e.Command = command
	return e, nil
}

// EncodeResult returns a result's bytes for the wire between nodes.
func EncodeResult(r Result) ([]byte, error) {
	payload, err := encMode.Marshal(r)
	if err != nil {
		return nil, fmt.Errorf("encode result: %w", err)
	}
	if len(payload)+1 > MaxResultSize {
		return nil, fmt.Errorf("encode result: %w: %d bytes, at most %d", ErrTooLarge, len(payload)+1, MaxResultSize)
	}
	return append([]byte{codecVersion}, payload...), nil
}

// DecodeResult reads what EncodeResult wrote. Errors: ErrUnknownCommand (another version), ErrMalformed, ErrTooLarge.
func DecodeResult(data []byte) (Result, error) {
	switch {
	case len(data) > MaxResultSize:
		return Result{}, fmt.Errorf("decode result: %w: %d bytes, at most %d", ErrTooLarge, len(data), MaxResultSize)
	case len(data) == 0:
		return Result{}, fmt.Errorf("decode result: %w: empty", ErrMalformed)
	case data[0] != codecVersion:
		return Result{}, fmt.Errorf("decode result: %w: version %d, this one reads %d", ErrUnknownCommand, data[0], codecVersion)
	}
	var r Result
	if err := decMode.Unmarshal(data[1:], &r); err != nil {
		return Result{}, fmt.Errorf("decode result: %w: %w", ErrMalformed, err)
	}
	return r, nil
}
