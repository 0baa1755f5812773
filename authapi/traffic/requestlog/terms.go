package requestlog

import (
	"bytes"
	"encoding/binary"
	"strings"
)

// Via says how a request for an application has reached Sluice. The numbers are on the wire between versions.
type Via uint8

// The ways to reach Sluice.
const (
	ViaGateway     Via = 1
	ViaForwardAuth Via = 2
	ViaService     Via = 3 // a service has verified its client's credential
)

// Flags are the bits of Terms.Flags. They are on the wire between versions.
type Flags uint8

// The flags.
const (
	Described      Flags = 1  // the proxy has described the request
	NamesClient    Flags = 2  // the service has named its client's address
	Trusted        Flags = 4  // the service speaks for all organizations
	ReplacedSecret Flags = 8  // a rotation had replaced the key's secret
	Incomplete     Flags = 16 // the decision depended on a token's claims or on headers, which are not kept
)

// Terms are the inputs of the decision about a request, apart from its caller and its path. With them, the decision can be
// repeated under newer settings. Keys are on the wire between versions: never reuse a number.
type Terms struct {
	Via           Via    `cbor:"1,keyasint"`
	Flags         Flags  `cbor:"2,keyasint,omitempty"`
	Trust         uint8  `cbor:"3,keyasint,omitempty"` // the service's policy.Trust
	Cost          int64  `cbor:"4,keyasint,omitempty"` // that a service or a proxy has stated
	Hold          int64  `cbor:"5,keyasint,omitempty"`
	ContentLength int64  `cbor:"6,keyasint,omitempty"` // -1 for a body in chunks
	Method        []byte `cbor:"7,keyasint,omitempty"`
	Tag           string `cbor:"8,keyasint,omitempty"`
	Scopes        string `cbor:"9,keyasint,omitempty"` // that a service or a proxy requires, separated by spaces
}

// PackedTerms holds Terms without any of the request's memory. It is empty if they do not fit, and in a call of Sluice's own API.
// Only Unpack allocates.
type PackedTerms struct {
	length uint8
	bytes  [127]byte
}

const flagsAt = 1

// Pack overwrites p with t.
func (p *PackedTerms) Pack(t *Terms) {
	b := append(p.bytes[:0], byte(t.Via), byte(t.Flags), t.Trust)
	b = binary.AppendVarint(binary.AppendVarint(binary.AppendVarint(b, t.Cost), t.Hold), t.ContentLength)
	const lengths = 4 // of the method and the tag
	if len(t.Method) > maxMethod || len(b)+lengths+len(t.Method)+len(t.Tag)+len(t.Scopes) > len(p.bytes) {
		p.length = 0
		return
	}
	p.length = uint8(len(append(appendText(appendText(b, t.Method), t.Tag), t.Scopes...)))
}

// AddScope adds a scope to Terms.Scopes.
func (p *PackedTerms) AddScope(scope []byte) {
	if p.length == 0 || len(scope) == 0 || int(p.length)+1+len(scope) > len(p.bytes) {
		p.length = 0
		return
	}
	p.length = uint8(len(append(append(p.encoded(), ' '), scope...)))
}

// AddFlags adds to Terms.Flags.
func (p *PackedTerms) AddFlags(f Flags) { p.bytes[flagsAt] |= byte(f) }

// Unpack returns the terms, or nil if p is empty.
func (p *PackedTerms) Unpack() *Terms { return decodeTerms(p.encoded()) }

func (p *PackedTerms) encoded() []byte { return p.bytes[:p.length] }

func decodeTerms(b []byte) *Terms {
	if len(b) == 0 {
		return nil
	}
	t := &Terms{Via: Via(b[0]), Flags: Flags(b[flagsAt]), Trust: b[2]}
	b = b[3:]
	for _, number := range []*int64{&t.Cost, &t.Hold, &t.ContentLength} {
		value, length := binary.Varint(b)
		*number, b = value, b[length:]
	}
	method, b := cutText(b)
	tag, scopes := cutText(b)
	// CBOR refuses a text that is not UTF-8.
	t.Method, t.Tag, t.Scopes = bytes.Clone(method), strings.ToValidUTF8(string(tag), "?"), strings.ToValidUTF8(string(scopes), "?")
	return t
}
