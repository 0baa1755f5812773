package policy

import (
	"encoding/hex"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"sluice/authapi/policy/route"
	"sluice/authapi/traffic/requestlog"
)

// This file names the values that a request is counted by, for people who ask whose counter has refused it.

// shownValue bounds what is shown of a value, in bytes.
const shownValue = 64

// credentialHeaders can hold a secret at any route.
var credentialHeaders = []string{"authorization", "proxy-authorization", "cookie", "x-api-key"}

// Values returns the values that the enforced policies count the request by, as in `json:model="small" query:q="tide"`. The bytes are
// valid until the next decision.
func (d *Decision) Values() []byte { return d.values }

// ValuesAt returns the part of Values that belongs to the i-th enforced policy.
func (d *Decision) ValuesAt(i int) []byte {
	if !d.policies[i].byChoice {
		return nil
	}
	return d.values[d.valueSpans[i][0]:d.valueSpans[i][1]]
}

// noteValues adds the values of the policy that was added last.
func (d *Decision) noteValues() {
	i := d.n - 1
	p, earlier := d.policies[i], len(d.values)
	start := earlier + min(earlier, 1)
	for _, by := range p.by {
		if !by.Chosen() {
			continue
		}
		if len(d.values) > 0 {
			d.values = append(d.values, ' ')
		}
		d.values = append(append(d.values, by...), '=')
		d.text = d.Chosen.Append(d.text[:0], route.Choice(by), d.Route)
		if len(d.text) > 0 && (d.holdsCredential(route.Choice(by)) || requestlog.HoldsCode(d.text)) {
			// A bucket's name is a keyed hash, so nobody can try passwords against it.
			d.values = hex.AppendEncode(append(d.values, '#'), d.charges[i].Bucket[:4])
		} else {
			d.values = appendShown(d.values, d.text)
		}
	}
	d.valueSpans[i] = [2]int{start, len(d.values)}
}

// holdsCredential reports whether the request may have its credential in this place.
func (d *Decision) holdsCredential(what route.Choice) bool {
	kind, name := what.Cut()
	atRoute := func(r *route.CompiledRoute) bool {
		return r != nil && (slices.ContainsFunc(r.Places.Headers(), what.Reads) ||
			kind == route.ChoiceQuery && slices.ContainsFunc(r.Places.Parameters(), func(p string) bool { return strings.EqualFold(p, name) }))
	}
	return slices.ContainsFunc(credentialHeaders, what.Reads) || atRoute(d.Route) || atRoute(d.Sent)
}

// appendShown appends the beginning of a value in quotes. What a terminal would not print as it is becomes an escape.
func appendShown(b, value []byte) []byte {
	b = append(b, '"')
	for end := len(b) + shownValue; len(value) > 0; {
		if len(b) >= end {
			return append(b, `"...`...)
		}
		r, size := utf8.DecodeRune(value)
		switch value = value[size:]; {
		case r == '"':
			b = append(b, `\"`...)
		case r == '\\' || !strconv.IsPrint(r):
			var room [12]byte
			quoted := strconv.AppendQuoteRune(room[:0], r)
			b = append(b, quoted[1:len(quoted)-1]...)
		default:
			b = utf8.AppendRune(b, r)
		}
	}
	return append(b, '"')
}
