package web

import (
	"bytes"
	"encoding/json"
	"net/http"
)

const (
	// MaxBody bounds the body of every request but those of gateway routes, in bytes.
	MaxBody = 64 << 10
	// maxDepth bounds how deep JSON may be nested.
	maxDepth = 16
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
	err := UnmarshalStrictly(b, v)
	if err == nil {
		return nil
	}
	switch wrong := WrongField(err, b, v); {
	case wrong.Amount:
		return InvalidAmount(wrong.Indexed)
	case wrong.Field != "":
		return InvalidJSONField(wrong.Field, wrong.Detail)
	}
	return InvalidJSON("the body does not have the expected shape")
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
