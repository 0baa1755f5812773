package requestlog

import (
	"strings"
	"time"
)

// timeFormat is RFC 3339 with milliseconds, for a time in UTC.
const timeFormat = "2006-01-02T15:04:05.000Z"

// Record is a request as people see it. Its JSON is a line of the access log. Its names are also on the wire between versions.
//
// Callers choose Method, Path and Owner, and other issuers choose UserID. These are valid UTF-8, but may have control characters.
type Record struct {
	Time            string   `json:"time"` // when the request ended
	RequestID       string   `json:"request_id,omitempty"`
	Node            string   `json:"node,omitempty"` // its name; set by the node that collects the records
	Client          string   `json:"client,omitempty"`
	Method          string   `json:"method,omitempty"`
	Host            string   `json:"host,omitempty"`
	Path            string   `json:"path,omitempty"`
	Route           string   `json:"route,omitempty"` // the name of a configured route
	Status          int      `json:"status"`
	Code            string   `json:"code,omitempty"`    // of Sluice's own error; an upstream's error has none
	Setting         string   `json:"setting,omitempty"` // that has refused or cut the request, with its value
	DurationMS      float64  `json:"duration_ms"`
	Bytes           int64    `json:"bytes,omitempty"`
	Upstream        string   `json:"upstream,omitempty"`
	KeyID           string   `json:"key_id,omitempty"`
	UserID          string   `json:"user_id,omitempty"`
	Issuer          string   `json:"issuer,omitempty"` // of UserID, unless that is this cluster
	OrganizationID  string   `json:"organization_id,omitempty"`
	Owner           string   `json:"owner,omitempty"`
	Values          string   `json:"values,omitempty"` // that the caller has chosen, and policies count by
	RefusedBy       []string `json:"refused_by,omitempty"`
	ShadowRefusedBy []string `json:"shadow_refused_by,omitempty"` // the shadow policies that would have refused it
	Costs           []Cost   `json:"costs,omitempty"`

	Nanos int64  `json:"-" cbor:"nanos"`           // Time in Unix nanoseconds
	Terms *Terms `json:"-" cbor:"terms,omitempty"` // see PackedTerms
}

// HasWholePath reports whether Path is as the client sent it.
func (r *Record) HasWholePath() bool {
	return r.Path != "" && !strings.Contains(r.Path, hidden) && !strings.HasSuffix(r.Path, cut)
}

func (s *stored) record() Record {
	// CBOR refuses a text that is not UTF-8. One such path would hide all records of this node.
	text := func(field int) string { return strings.Map(func(r rune) rune { return r }, string(s.texts[field])) }
	r := Record{
		Time: time.Unix(0, s.ended).UTC().Format(timeFormat), Nanos: s.ended, RequestID: text(textID),
		Method: text(textMethod), Host: text(textHost), Path: text(textPath), Route: text(textRoute),
		Status: s.status, Code: text(textCode), DurationMS: float64(s.duration.Microseconds()) / 1000,
		Bytes: s.bytes, Upstream: text(textUpstream), Setting: strings.ToValidUTF8(string(s.setting), ""),
		KeyID: text(textKey), UserID: text(textUser), OrganizationID: text(textOrganization), Owner: text(textOwner),
		Issuer: text(textIssuer), Values: text(textValues), Terms: decodeTerms(s.texts[textTerms]),
	}
	if client := s.client(); client.IsValid() {
		r.Client = client.String()
	}
	r.RefusedBy, r.ShadowRefusedBy = decodeList(s.refusedBy), decodeList(s.shadows)
	for rest := s.costs; len(rest) > 0; {
		policy, basis, units, next := cutCost(rest)
		r.Costs, rest = append(r.Costs, Cost{Policy: string(policy), Units: units, Basis: string(basis)}), next
	}
	return r
}

func decodeList(b []byte) (texts []string) {
	for len(b) > 0 {
		var text []byte
		text, b = cutText(b)
		texts = append(texts, string(text))
	}
	return texts
}
