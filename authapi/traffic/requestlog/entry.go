package requestlog

import (
	"bytes"
	"encoding/binary"
	"net/netip"
	"slices"
	"time"

	"sluice/authapi/web"
)

// What Entry.Code says besides the codes of Sluice's errors. No answer has these.
const (
	// ClientClosed means that the client left before the response's end. If the response had not begun, the status is StatusClientClosed.
	ClientClosed = "client_closed"
	// BrokenOff means that the upstream's answer ended early, or that this node has cut it off. Such a request counts as failed.
	BrokenOff = "answer_broken_off"
)

// StatusClientClosed is the status that access logs show for a request that was not answered because its client had left.
const StatusClientClosed = 499

// The values of Cost.Basis.
const (
	BasisFixed   = "fixed"   // the route's cost, or a fixed price
	BasisStated  = "stated"  // the upstream's answer or a service has stated it
	BasisEvents  = "events"  // a stream had no final cost, so it paid for each event with output
	BasisBytes   = "bytes"   // the upstream left a plain answer unfinished, so it paid for the bytes that the client got
	BasisDefault = "default" // the answer should have stated it, and has not
	BasisWaived  = "waived"  // the customer does not pay, or pays less, because of the seller's failure
	// BasisUnreadableRequest is BasisDefault for a finished stream whose upstream was not asked for the usage, despite include_usage.
	BasisUnreadableRequest = "unreadable_request"
)

// Cost is what one policy has charged for a request.
type Cost struct {
	Policy string `json:"policy"`
	Units  int64  `json:"units"`
	Basis  string `json:"basis"`
}

// Cause returns a sentence that explains the basis, or "" if the basis needs none.
func (c Cost) Cause() string {
	switch c.Basis {
	case BasisEvents:
		return "the stream stated no final cost, so it paid the cost stated so far, and cost_per_event for each later event with output"
	case BasisBytes:
		return "the upstream left the response unfinished, so it paid cost_per_event for each four bytes, and at least the cost stated so far"
	case BasisDefault:
		return "no response stated a final cost, so the default cost applies"
	case BasisUnreadableRequest:
		return "the upstream was not asked for the usage, and its stream stated none, so the default cost applies. " +
			`include_usage needs strict JSON in UTF-8 with "stream": true, which is not sent as a form`
	}
	return ""
}

// Entry is the record of a request while it is being made. It is reused, so that a request allocates nothing.
type Entry struct {
	Began, Ended time.Time
	Client       netip.Addr
	Status       int
	Bytes        int64 // of the answer's body

	// These may refer to the request's memory. Method, Host and Path are as the client sent them.
	ID, Method, Host, Path, Values []byte

	Route, Code, Upstream                string
	KeyID, UserID, OrganizationID, Owner string
	Issuer                               string // of UserID; "" for this cluster
	RefusedBy, ShadowRefusedBy           []string
	Costs                                []Cost
	Setting                              web.Setting // that has refused or cut the request
	Terms                                PackedTerms

	encoded []byte
}

// Reset empties e, and keeps its buffers.
func (e *Entry) Reset() {
	*e = Entry{RefusedBy: e.RefusedBy[:0], ShadowRefusedBy: e.ShadowRefusedBy[:0], Costs: e.Costs[:0], encoded: e.encoded[:0]}
}

// Clone returns a copy of e that shares no memory with e or with the request.
func (e *Entry) Clone() Entry {
	c := *e
	c.ID, c.Method, c.Host, c.Path = bytes.Clone(e.ID), bytes.Clone(e.Method), bytes.Clone(e.Host), bytes.Clone(e.Path)
	c.RefusedBy, c.ShadowRefusedBy = slices.Clone(e.RefusedBy), slices.Clone(e.ShadowRefusedBy)
	c.Costs, c.Values, c.encoded = slices.Clone(e.Costs), bytes.Clone(e.Values), nil
	return c
}

// Refuse notes that a policy has refused the request, or one of the checks that it carries.
func (e *Entry) Refuse(policy string) {
	if !slices.Contains(e.RefusedBy, policy) {
		e.RefusedBy = append(e.RefusedBy, policy)
	}
}

// Spend adds units that a check has spent at its caller's word.
func (e *Entry) Spend(policy string, units int64) {
	i := slices.IndexFunc(e.Costs, func(c Cost) bool { return c.Policy == policy })
	if i < 0 {
		i, e.Costs = len(e.Costs), append(e.Costs, Cost{Policy: policy, Basis: BasisStated})
	}
	e.Costs[i].Units += units
}

// An encoded record begins with numbers at these offsets. Then come the setting, the texts, RefusedBy, ShadowRefusedBy and the costs.
// A text follows its length, and a list its count. The form never leaves the process.
const (
	lengthAt   = 0 // of the whole record
	numberAt   = 4
	endedAt    = 12
	durationAt = 20
	bytesAt    = 28
	statusAt   = 36
	settingAt  = 38
	textsAt    = 40 // if the setting is empty
)

// The texts of a record, in their order.
const (
	textID = iota
	textClient
	textMethod
	textHost
	textPath
	textRoute
	textCode
	textUpstream
	textKey
	textUser
	textOrganization
	textOwner
	textIssuer
	textTerms
	textValues
	texts
)

// maxText bounds a text, in bytes. Every valid id, name and owner is shorter.
const maxText = 1024

// encode returns the record without its number. The bytes belong to e.
func (e *Entry) encode() []byte {
	b := append(e.encoded[:0], make([]byte, textsAt)...)
	binary.LittleEndian.PutUint64(b[endedAt:], uint64(e.Ended.UnixNano()))
	binary.LittleEndian.PutUint64(b[durationAt:], uint64(max(e.Ended.Sub(e.Began), 0)))
	binary.LittleEndian.PutUint64(b[bytesAt:], uint64(e.Bytes))
	binary.LittleEndian.PutUint16(b[statusAt:], uint16(e.Status))
	if e.Setting != "" { // other requests do not pay for it
		b = appendText(b[:settingAt], string(e.Setting))
	}

	var address [16]byte
	var path [maxPath + len(cut)]byte
	client, _ := e.Client.WithZone("").AppendBinary(address[:0]) // never fails
	b = appendText(b, e.ID)
	b = appendText(b, client)
	b = appendText(b, plainMethod(e.Method))
	b = appendText(b, plainHost(e.Host))
	b = appendText(b, appendPath(path[:0], e.Path))
	for _, text := range [...]string{e.Route, e.Code, e.Upstream, e.KeyID, e.UserID, e.OrganizationID, e.Owner, e.Issuer} {
		b = appendText(b, text)
	}
	b = appendText(appendText(b, e.Terms.encoded()), e.Values)
	b = appendList(appendList(b, e.RefusedBy), e.ShadowRefusedBy)
	for i := range e.Costs {
		c := &e.Costs[i]
		b = appendText(appendText(b, c.Policy), c.Basis)
		b = binary.LittleEndian.AppendUint64(b, uint64(c.Units))
	}
	binary.LittleEndian.PutUint32(b[lengthAt:], uint32(len(b)))
	e.encoded = b
	return b
}

func appendText[T string | []byte](b []byte, text T) []byte {
	text = text[:min(len(text), maxText)]
	return append(binary.LittleEndian.AppendUint16(b, uint16(len(text))), text...)
}

func cutText(b []byte) (text, rest []byte) {
	end := 2 + binary.LittleEndian.Uint16(b)
	return b[2:end], b[end:]
}

func appendList(b []byte, texts []string) []byte {
	b = binary.LittleEndian.AppendUint16(b, uint16(len(texts)))
	for _, text := range texts {
		b = appendText(b, text)
	}
	return b
}

// cutList returns the texts of a list without their count.
func cutList(b []byte) (texts, rest []byte) {
	rest = b[2:]
	for range binary.LittleEndian.Uint16(b) {
		_, rest = cutText(rest)
	}
	return b[2 : len(b)-len(rest)], rest
}

func cutRecord(b []byte) (record, rest []byte) {
	end := binary.LittleEndian.Uint32(b[lengthAt:])
	return b[:end], b[end:]
}

func numberOf(record []byte) uint64 { return binary.LittleEndian.Uint64(record[numberAt:]) }
func endOf(record []byte) int64     { return int64(binary.LittleEndian.Uint64(record[endedAt:])) }

// stored is a decoded record. Its slices refer to the encoded one.
type stored struct {
	number    uint64
	ended     int64 // Unix nanoseconds
	duration  time.Duration
	bytes     int64
	status    int
	setting   []byte
	texts     [texts][]byte
	refusedBy []byte // texts
	shadows   []byte // texts
	costs     []byte // see cutCost
}

func (s *stored) decode(record []byte) {
	s.number, s.ended = numberOf(record), endOf(record)
	s.duration = time.Duration(binary.LittleEndian.Uint64(record[durationAt:]))
	s.bytes = int64(binary.LittleEndian.Uint64(record[bytesAt:]))
	s.status = int(binary.LittleEndian.Uint16(record[statusAt:]))
	var rest []byte
	s.setting, rest = cutText(record[settingAt:])
	for i := range s.texts {
		s.texts[i], rest = cutText(rest)
	}
	s.refusedBy, rest = cutList(rest)
	s.shadows, s.costs = cutList(rest)
}

// client returns the zero address if the client is not known.
func (s *stored) client() netip.Addr {
	addr, _ := netip.AddrFromSlice(s.texts[textClient])
	return addr
}

func cutCost(b []byte) (policy, basis []byte, units int64, rest []byte) {
	policy, b = cutText(b)
	basis, b = cutText(b)
	return policy, basis, int64(binary.LittleEndian.Uint64(b)), b[8:]
}
