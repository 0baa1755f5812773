package authapi

import (
	"bytes"
	"encoding/json"
	"errors"
	"net/http"
	"reflect"
	"strings"
)

const (
	// maxBody bounds the body of every request but those of gateway routes, in bytes.
	maxBody = 64 << 10
	// maxDepth bounds how deep JSON may be nested.
	maxDepth = 16
)

func invalidJSON(detail string) *Problem {
	return problem(http.StatusBadRequest, "invalid_json", detail)
}

func invalidJSONField(field, detail string) *Problem {
	p := invalidJSON("the body does not have the expected shape")
	p.Errors = []FieldError{{Field: field, Detail: detail}}
	return p
}

// decodeJSON is decode without the request.
func decodeJSON(b []byte, v any) error {
	b = withoutMark(b)
	odd, bad := readJSON(b)
	if bad != nil {
		return bad
	}
	if t := bytes.TrimLeft(b, " \t\r\n"); t[0] != '{' {
		return errNoObject
	}
	b = plainNumbers(b, odd)
	d := json.NewDecoder(bytes.NewReader(b))
	d.UseNumber()
	if err := checkNames(d, reflect.TypeOf(v), ""); err != nil {
		return err
	}
	err := json.Unmarshal(b, v)
	var wrong *json.UnmarshalTypeError
	switch {
	case err == nil:
		return nil
	case errors.As(err, &wrong) && wrong.Field != "":
		return invalidJSONField(wrong.Field, "must be "+typeName(wrong.Type))
	default:
		return invalidJSON("the body does not have the expected shape")
	}
}

// typeName says in JSON's words what a Go type takes.
func typeName(t reflect.Type) string {
	switch t.Kind() {
	case reflect.String:
		return "a string"
	case reflect.Bool:
		return "true or false"
	case reflect.Slice, reflect.Array:
		return "an array"
	case reflect.Struct, reflect.Map:
		return "an object"
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64,
		reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		return "a whole number in range"
	default:
		return "of another type"
	}
}

// checkNames walks one value and refuses names that occur twice in an object or that t, a struct type, does not have in
// exactly that spelling: encoding/json alone takes the last of two, and any case.
func checkNames(d *json.Decoder, t reflect.Type, at string) error {
	tok, err := d.Token()
	if err != nil {
		return invalidJSON("the body is not valid JSON")
	}
	for t != nil && t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	switch tok {
	case json.Delim('{'):
		seen := map[string]bool{}
		for d.More() {
			tok, err := d.Token()
			if err != nil {
				return invalidJSON("the body is not valid JSON")
			}
			name, _ := tok.(string)
			field := name
			if at != "" {
				field = at + "." + name
			}
			if seen[name] {
				return invalidJSONField(field, "is given twice")
			}
			seen[name] = true
			var next reflect.Type
			switch {
			case t != nil && t.Kind() == reflect.Struct:
				if next = fieldType(t, name); next == nil {
					return invalidJSONField(field, "is not known")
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
		for d.More() {
			if err := checkNames(d, next, at); err != nil {
				return err
			}
		}
		_, err = d.Token()
	}
	if err != nil {
		return invalidJSON("the body is not valid JSON")
	}
	return nil
}

// fieldType is the type of the field with that JSON name, nil where there is none. Embedded structs are looked into.
func fieldType(t reflect.Type, name string) reflect.Type {
	for i := range t.NumField() {
		f := t.Field(i)
		tag, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		switch {
		case f.Anonymous && tag == "" && f.Type.Kind() == reflect.Struct:
			if found := fieldType(f.Type, name); found != nil {
				return found
			}
		case !f.IsExported() || tag == "-":
		case tag == name || tag == "" && f.Name == name:
			return f.Type
		}
	}
	return nil
}

// encodeJSON is the body of an answer. URLs are as they are, to be copied from a terminal; browsers are told that this is no
// page.
func encodeJSON(v any) ([]byte, error) {
	var b bytes.Buffer
	encoder := json.NewEncoder(&b)
	encoder.SetEscapeHTML(false)
	if err := encoder.Encode(v); err != nil {
		return nil, err
	}
	return bytes.TrimSuffix(b.Bytes(), []byte("\n")), nil
}
