package web

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"net/http"
	"reflect"
	"strconv"
	"strings"
)

const (
	// MaxBody bounds the body of every request but those of gateway routes, in bytes.
	MaxBody = 64 << 10
	// maxDepth bounds how deep JSON may be nested.
	maxDepth = 16
	// maxLenientDepth is that bound in encoding/json.
	maxLenientDepth = 10000
)

// InvalidJSON returns the 400 for a body that is not the expected JSON.
func InvalidJSON(detail string) *Problem {
	return NewProblem(http.StatusBadRequest, "invalid_json", detail)
}

// InvalidJSONField returns the 400 for a field that has the wrong type, is unknown or occurs twice.
func InvalidJSONField(field, detail string) *Problem {
	p := InvalidJSON("the body does not have the expected shape")
	p.Errors = []FieldError{{Field: field, Detail: detail}}
	return p
}

// InvalidAmount returns the 422 for an amount that is a number, but not an int64. A negative amount gets the same status.
func InvalidAmount(field string) *Problem {
	return Invalid(field, "must be a whole number in range")
}

// amount stands for the type of a field with the tag `web:"amount"`.
type amount int64

// DecodeJSON reads b into v, a pointer to a struct. b must be exactly one JSON object in UTF-8. Every name must be known,
// spelled exactly, and occur only once. Otherwise the error is a 400, which names the field if there is one.
//
// In a field with the tag `web:"amount"`, a fraction or an overflow is an [InvalidAmount].
func DecodeJSON(b []byte, v any) error {
	b = TrimBOM(b)
	odd, bad := ReadJSON(b)
	if bad != nil {
		return bad
	}
	if t := bytes.TrimLeft(b, " \t\r\n"); t[0] != '{' {
		return ErrNoObject
	}
	b = PlainNumbers(b, odd)
	d := json.NewDecoder(bytes.NewReader(b))
	d.UseNumber()
	if err := checkNames(d, reflect.TypeOf(v), make(fieldPath, 0, maxDepth)); err != nil {
		return err
	}
	err := json.Unmarshal(b, v)
	if err == nil {
		return nil
	}
	field, detail := WrongType(b, v)
	if field != "" {
		return InvalidJSONField(field, detail)
	}
	return InvalidJSON("the body does not have the expected shape")
}

// fieldPath has the names that lead to a value. Only an error joins them, or a long name would be copied for each member below it.
type fieldPath []string

func (p fieldPath) String() string { return strings.Join(p, ".") }

// checkNames walks one value and refuses names that occur twice in an object or that t, a struct type, does not have in
// exactly that spelling: encoding/json alone takes the last of two, and any case.
func checkNames(d *json.Decoder, t reflect.Type, at fieldPath) error {
	tok, err := d.Token()
	if err != nil {
		return InvalidJSON("the body is not valid JSON")
	}
	for t != nil && t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	if n, ok := tok.(json.Number); ok && t == reflect.TypeFor[amount]() {
		if _, err := n.Int64(); err != nil {
			return InvalidAmount(at.String())
		}
	}
	switch tok {
	case json.Delim('{'):
		seen := map[string]bool{}
		for d.More() {
			tok, err := d.Token()
			if err != nil {
				return InvalidJSON("the body is not valid JSON")
			}
			name, _ := tok.(string)
			field := append(at, name)
			if seen[name] {
				return InvalidJSONField(field.String(), "is given twice")
			}
			seen[name] = true
			var next reflect.Type
			switch {
			case t != nil && t.Kind() == reflect.Struct:
				_, next = structField(t, name, sameText)
				if next == nil {
					return InvalidJSONField(field.String(), "is not known")
				}
			case t != nil && t.Kind() == reflect.Map:
				next = t.Elem()
			}
			if err := checkNames(d, next, field); err != nil {
				return err
			}
		}
		_, err = d.Token()
	case json.Delim('['):
		var next reflect.Type
		if t != nil && (t.Kind() == reflect.Slice || t.Kind() == reflect.Array) {
			next = t.Elem()
		}
		for i := 0; d.More(); i++ {
			if err := checkNames(d, next, at); err != nil {
				return withIndex(err, at.String(), i)
			}
		}
		_, err = d.Token()
	}
	if err != nil {
		return InvalidJSON("the body is not valid JSON")
	}
	return nil
}

// withIndex adds an element's index to the field of an InvalidAmount, as every other 422 has it.
func withIndex(err error, array string, i int) error {
	if p, ok := errors.AsType[*Problem](err); ok && p.Status == http.StatusUnprocessableEntity {
		return InvalidAmount(array + "[" + strconv.Itoa(i) + "]" + strings.TrimPrefix(p.Errors[0].Field, array))
	}
	return err
}

func sameText(a, b string) bool { return a == b }

// structField returns the JSON name and the type of the field that a member's name stands for. The type is nil if there is no such
// field. Embedded structs are looked into.
func structField(t reflect.Type, member string, same func(a, b string) bool) (name string, typ reflect.Type) {
	for i := range t.NumField() {
		f := t.Field(i)
		tag, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		name = cmp.Or(tag, f.Name)
		switch {
		case f.Anonymous && tag == "" && f.Type.Kind() == reflect.Struct:
			name, typ = structField(f.Type, member, same)
			if typ != nil {
				return name, typ
			}
		case !f.IsExported() || tag == "-" || !same(name, member):
		case f.Tag.Get("web") == "amount":
			return name, reflect.TypeFor[amount]()
		default:
			return name, f.Type
		}
	}
	return "", nil
}

// EncodeJSON returns v as the body of an answer. It does not escape HTML, so that URLs can be copied from a terminal. The
// answer's headers keep browsers from rendering it.
func EncodeJSON(v any) ([]byte, error) {
	var b bytes.Buffer
	encoder := json.NewEncoder(&b)
	encoder.SetEscapeHTML(false)
	if err := encoder.Encode(v); err != nil {
		return nil, err
	}
	return bytes.TrimSuffix(b.Bytes(), []byte("\n")), nil
}
