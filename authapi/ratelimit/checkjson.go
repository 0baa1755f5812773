package ratelimit

import (
	"strconv"
	"unicode/utf16"
	"unicode/utf8"

	"sluice/authapi/web"
)

// check is one limit that a caller asks about, as sent. Its slices point into the body or into the reader's buffer.
type check struct {
	key, policy, algorithm     []byte
	period, timeZone           []byte
	anchorDay                  int64
	limit, window, burst, cost int64
	charge                     []byte
	given                      checkField // fields that are there and not null
}

// checkField is a set of the fields of a check, or of the object around several.
type checkField uint16

const (
	fieldKey checkField = 1 << iota
	fieldLimit
	fieldWindow
	fieldPeriod
	fieldTimeZone
	fieldAnchorDay
	fieldAlgorithm
	fieldBurst
	fieldCost
	fieldPolicy
	fieldCharge
	fieldChecks // only in the outer object, like fieldAtomic
	fieldAtomic
)

// checkNamed finds a field by its name, 0 if there is none.
func checkNamed(name []byte, outer bool) checkField {
	switch string(name) {
	case "key":
		return fieldKey
	case "limit":
		return fieldLimit
	case "window_seconds":
		return fieldWindow
	case "window":
		return fieldPeriod
	case "time_zone":
		return fieldTimeZone
	case "anchor_day":
		return fieldAnchorDay
	case "algorithm":
		return fieldAlgorithm
	case "burst":
		return fieldBurst
	case "cost":
		return fieldCost
	case "policy":
		return fieldPolicy
	case "charge":
		return fieldCharge
	}
	if outer {
		switch string(name) {
		case "checks":
			return fieldChecks
		case "atomic":
			return fieldAtomic
		}
	}
	return 0
}

// name returns the field's name in JSON.
func (f checkField) name() string {
	switch f {
	case fieldKey:
		return "key"
	case fieldLimit:
		return "limit"
	case fieldWindow:
		return "window_seconds"
	case fieldPeriod:
		return "window"
	case fieldTimeZone:
		return "time_zone"
	case fieldAnchorDay:
		return "anchor_day"
	case fieldAlgorithm:
		return "algorithm"
	case fieldBurst:
		return "burst"
	case fieldCost:
		return "cost"
	case fieldPolicy:
		return "policy"
	case fieldCharge:
		return "charge"
	case fieldChecks:
		return "checks"
	case fieldAtomic:
		return "atomic"
	}
	return ""
}

// scanner reads the tokens of a JSON text.
type scanner struct {
	body []byte
	at   int    // of the next byte
	text []byte // room for strings with escapes
}

// checkReader reads the body of a check by the same rules as web.DecodeJSON reads others, without allocating for a valid body.
type checkReader struct {
	scanner
	// list is where the elements of "checks" go, n how many came; index is that of the element at hand, -1 outside of them.
	list   []check
	n      int
	index  int
	atomic bool
}

const (
	detailNotString = "must be a string"
	detailNotNumber = "must be a whole number in range"
)

// errNotJSON stands for a mistake that web.ReadJSON explains.
var errNotJSON = web.InvalidJSON("the body is not valid JSON")

// read reads body: the outer object into outer, what "checks" holds into r.list. It returns nil if the body is well-formed.
func (r *checkReader) read(body []byte, outer *check) *web.Problem {
	r.body, r.at, r.n, r.index, r.atomic = web.TrimBOM(body), 0, 0, -1, false
	*outer = check{}
	bad := r.whole(outer)
	if bad != nil {
		if _, mistake := web.ReadJSON(r.body); mistake != nil {
			return mistake
		}
	}
	return bad
}

func (r *checkReader) whole(outer *check) *web.Problem {
	if !utf8.Valid(r.body) {
		return errNotJSON
	}
	r.space()
	if r.at < len(r.body) && r.body[r.at] != '{' {
		return web.ErrNoObject
	}
	if bad := r.object(outer); bad != nil {
		return bad
	}
	r.space()
	if r.at != len(r.body) {
		return errNotJSON
	}
	return nil
}

// path names a field of the object at hand.
func (r *checkReader) path(name string) string { return checkPath(r.index, name) }

// checkPath names a field of the i-th check, or of the only one if i is negative.
func checkPath(i int, name string) string {
	if i < 0 {
		return name
	}
	return "checks[" + strconv.Itoa(i) + "]." + name
}

func (r *scanner) space() {
	for r.at < len(r.body) {
		switch r.body[r.at] {
		case ' ', '\t', '\r', '\n':
			r.at++
		default:
			return
		}
	}
}

func (r *scanner) take(c byte) bool {
	if r.at < len(r.body) && r.body[r.at] == c {
		r.at++
		return true
	}
	return false
}

func (r *scanner) word(w string) bool {
	if len(r.body)-r.at >= len(w) && string(r.body[r.at:r.at+len(w)]) == w {
		r.at += len(w)
		return true
	}
	return false
}

// object reads an object's fields into c. The outer object may have "checks" and "atomic" besides.
func (r *checkReader) object(c *check) *web.Problem {
	if !r.take('{') {
		return errNotJSON
	}
	r.space()
	if r.take('}') {
		return nil
	}
	var seen checkField
	for {
		name, ok := r.str()
		r.space()
		if !ok || !r.take(':') {
			return errNotJSON
		}
		f := checkNamed(name, r.index < 0)
		switch {
		case f == 0:
			return web.InvalidJSONField(r.path(string(name)), "is not known")
		case seen&f != 0:
			return web.InvalidJSONField(r.path(f.name()), "is given twice")
		}
		seen |= f
		r.space()
		if !r.word("null") { // null counts as absent
			if bad := r.value(c, f); bad != nil {
				return bad
			}
			c.given |= f
		}
		r.space()
		switch {
		case r.take('}'):
			return nil
		case !r.take(','):
			return errNotJSON
		}
		r.space()
	}
}

func (r *checkReader) value(c *check, f checkField) *web.Problem {
	switch f {
	case fieldKey:
		return r.stringInto(&c.key, f)
	case fieldPolicy:
		return r.stringInto(&c.policy, f)
	case fieldCharge:
		return r.stringInto(&c.charge, f)
	case fieldAlgorithm:
		return r.stringInto(&c.algorithm, f)
	case fieldLimit:
		return r.numberInto(&c.limit, f)
	case fieldWindow:
		return r.numberInto(&c.window, f)
	case fieldPeriod:
		return r.stringInto(&c.period, f)
	case fieldTimeZone:
		return r.stringInto(&c.timeZone, f)
	case fieldAnchorDay:
		return r.numberInto(&c.anchorDay, f)
	case fieldBurst:
		return r.numberInto(&c.burst, f)
	case fieldCost:
		return r.numberInto(&c.cost, f)
	case fieldAtomic:
		switch {
		case r.word("true"):
			r.atomic = true
		case !r.word("false"):
			return web.InvalidJSONField(r.path(f.name()), "must be true or false")
		}
		return nil
	}
	return r.elements()
}

// elements reads "checks".
func (r *checkReader) elements() *web.Problem {
	if !r.take('[') {
		return web.InvalidJSONField("checks", "must be an array")
	}
	defer func() { r.index = -1 }()
	r.space()
	if r.take(']') {
		return nil
	}
	for {
		if r.n == len(r.list) {
			return web.Invalid("checks", "may have "+strconv.Itoa(len(r.list))+" entries")
		}
		r.index = r.n
		c := &r.list[r.n]
		*c = check{}
		r.n++
		switch {
		case r.word("null"):
		case r.at < len(r.body) && r.body[r.at] != '{':
			return web.InvalidJSONField("checks["+strconv.Itoa(r.index)+"]", "must be an object")
		default:
			if bad := r.object(c); bad != nil {
				return bad
			}
		}
		r.space()
		switch {
		case r.take(']'):
			return nil
		case !r.take(','):
			return errNotJSON
		}
		r.space()
	}
}

func (r *checkReader) stringInto(to *[]byte, f checkField) *web.Problem {
	if r.at < len(r.body) && r.body[r.at] != '"' {
		return web.InvalidJSONField(r.path(f.name()), detailNotString)
	}
	s, ok := r.str()
	if !ok {
		return errNotJSON
	}
	*to = s
	return nil
}

// str reads a string. One without escapes is the body's own bytes.
func (r *scanner) str() (s []byte, ok bool) {
	if !r.take('"') {
		return nil, false
	}
	start, from := r.at, -1 // from is where the string begins in r.text, once it has to be there
	for r.at < len(r.body) {
		ch := r.body[r.at]
		switch {
		case ch == '"':
			r.at++
			if from < 0 {
				return r.body[start : r.at-1], true
			}
			return r.text[from:], true
		case ch < ' ':
			return nil, false
		case ch == '\\':
			if from < 0 {
				from = len(r.text)
				r.text = append(r.text, r.body[start:r.at]...)
			}
			if !r.escape() {
				return nil, false
			}
		default:
			if from >= 0 {
				r.text = append(r.text, ch)
			}
			r.at++
		}
	}
	return nil, false
}

// escape reads an escape into r.text.
func (r *scanner) escape() bool {
	if r.at+1 >= len(r.body) {
		return false
	}
	ch := r.body[r.at+1]
	switch ch {
	case '"', '\\', '/':
	case 'b':
		ch = '\b'
	case 'f':
		ch = '\f'
	case 'n':
		ch = '\n'
	case 'r':
		ch = '\r'
	case 't':
		ch = '\t'
	case 'u':
		char, ok := web.Hex4(r.body, r.at+2)
		if !ok {
			return false
		}
		r.at += 6
		if utf16.IsSurrogate(char) {
			low, ok := web.Hex4(r.body, r.at+2)
			if char = utf16.DecodeRune(char, low); !ok || r.body[r.at] != '\\' || r.body[r.at+1] != 'u' || char == utf8.RuneError {
				return false
			}
			r.at += 6
		}
		r.text = utf8.AppendRune(r.text, char)
		return true
	default:
		return false
	}
	r.at += 2
	r.text = append(r.text, ch)
	return true
}

// numberInto reads a whole number that an int64 holds.
func (r *checkReader) numberInto(to *int64, f checkField) *web.Problem {
	if r.at >= len(r.body) || r.body[r.at] != '-' && !web.IsDigit(r.body[r.at]) {
		return web.InvalidJSONField(r.path(f.name()), detailNotNumber)
	}
	end, ok := web.ScanNumber(r.body, r.at)
	if !ok {
		return errNotJSON
	}
	n, ok := web.WholeNumber(r.body[r.at:end])
	if !ok {
		return web.InvalidJSONField(r.path(f.name()), detailNotNumber)
	}
	r.at, *to = end, n
	return nil
}
