package ratelimit

import (
	"reflect"
	"strconv"
	"unicode/utf8"

	"sluice/authapi/web"
)

// check is one limit that a caller asks about, as sent. Its slices point into the body or into the reader's buffer.
type check struct {
	key, policy, algorithm     []byte
	period, timeZone           []byte
	anchorDay                  int64
	limit, window, burst, cost int64
	charge, owner              []byte
	given                      checkField // fields that are there and not null
	givesBack                  bool       // its cost may exceed the limit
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
	fieldOwner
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
	case "owner":
		return fieldOwner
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
	case fieldOwner:
		return "owner"
	case fieldChecks:
		return "checks"
	case fieldAtomic:
		return "atomic"
	}
	return ""
}

// checkReader reads the body of a check by the same rules as web.DecodeJSON reads others, without allocating for a valid body.
type checkReader struct {
	web.Scanner
	// list is where the elements of "checks" go, n how many came; index is that of the element at hand, -1 outside of them.
	list   []check
	n      int
	index  int
	atomic bool
	// lenient leaves an element empty that is JSON but no check. It is then invalid by itself, and does not fail its batch.
	lenient bool
}

const (
	detailNotString = "must be a string"
	detailNotNumber = "must be a whole number in range"
)

// errNotJSON stands for a mistake that web.ReadJSON explains.
var errNotJSON = web.InvalidJSON("the body is not valid JSON")

// read reads body: the outer object into outer, what "checks" holds into r.list. It returns nil if the body is well-formed.
func (r *checkReader) read(body []byte, outer *check) *web.Problem {
	r.Body, r.At, r.n, r.index, r.atomic = web.TrimBOM(body), 0, 0, -1, false
	*outer = check{}
	bad := r.whole(outer)
	if bad != nil {
		if _, mistake := web.ReadJSON(r.Body); mistake != nil {
			return mistake
		}
	}
	return bad
}

func (r *checkReader) whole(outer *check) *web.Problem {
	if !utf8.Valid(r.Body) {
		return errNotJSON
	}
	r.Space()
	if r.At < len(r.Body) && r.Body[r.At] != '{' {
		return web.ErrNoObject
	}
	if bad := r.object(outer); bad != nil {
		return bad
	}
	r.Space()
	if r.At != len(r.Body) {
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

// object reads an object's fields into c. The outer object may have "checks" and "atomic" besides.
func (r *checkReader) object(c *check) *web.Problem {
	if !r.Take('{') {
		return errNotJSON
	}
	r.Space()
	if r.Take('}') {
		return nil
	}
	var seen checkField
	for {
		name, ok := r.Quoted()
		r.Space()
		if !ok || !r.Take(':') {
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
		r.Space()
		if !r.Word("null") { // null counts as absent
			if bad := r.value(c, f); bad != nil {
				return bad
			}
			c.given |= f
		}
		r.Space()
		switch {
		case r.Take('}'):
			return nil
		case !r.Take(','):
			return errNotJSON
		}
		r.Space()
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
	case fieldOwner:
		return r.stringInto(&c.owner, f)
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
		case r.Word("true"):
			r.atomic = true
		case !r.Word("false"):
			return web.InvalidJSONField(r.path(f.name()), "must be true or false"+web.QuotesHint(r.Body[min(r.At, len(r.Body)):], reflect.Bool))
		}
		return nil
	}
	return r.elements()
}

// elements reads "checks".
func (r *checkReader) elements() *web.Problem {
	if !r.Take('[') {
		return web.InvalidJSONField("checks", "must be an array")
	}
	defer func() { r.index = -1 }()
	r.Space()
	if r.Take(']') {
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
		begin := r.At
		if bad := r.element(c); bad != nil {
			r.At, *c = begin, check{}
			if !r.lenient || !r.Skip() {
				return bad
			}
		}
		r.Space()
		switch {
		case r.Take(']'):
			return nil
		case !r.Take(','):
			return errNotJSON
		}
		r.Space()
	}
}

func (r *checkReader) element(c *check) *web.Problem {
	switch {
	case r.Word("null"):
		return nil
	case r.At < len(r.Body) && r.Body[r.At] != '{':
		return web.InvalidJSONField("checks["+strconv.Itoa(r.index)+"]", "must be an object")
	}
	return r.object(c)
}

func (r *checkReader) stringInto(to *[]byte, f checkField) *web.Problem {
	if r.At < len(r.Body) && r.Body[r.At] != '"' {
		return web.InvalidJSONField(r.path(f.name()), detailNotString)
	}
	s, ok := r.Quoted()
	if !ok {
		return errNotJSON
	}
	*to = s
	return nil
}

// numberInto reads a whole number that an int64 holds.
func (r *checkReader) numberInto(to *int64, f checkField) *web.Problem {
	if r.At >= len(r.Body) || r.Body[r.At] != '-' && !web.IsDigit(r.Body[r.At]) {
		return web.InvalidJSONField(r.path(f.name()), detailNotNumber+web.QuotesHint(r.Body[min(r.At, len(r.Body)):], reflect.Int64))
	}
	n, whole, ok := r.Whole()
	switch {
	case !ok:
		return errNotJSON
	case !whole && f == fieldCost:
		return web.InvalidAmount(r.path(f.name()))
	case !whole:
		return web.InvalidJSONField(r.path(f.name()), detailNotNumber)
	}
	*to = n
	return nil
}
