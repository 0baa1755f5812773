package web

import (
	"bytes"
	"encoding/json"
	"errors"
	"reflect"
	"strconv"
	"strings"
)

// WrongType returns the first field in a JSON text whose value does not fit its type in v, and says what the value must be. Call it
// after a [json.UnmarshalTypeError], whose own field and offset depend on the version of Go. field has the names of struct fields,
// without the indexes of arrays or the keys of maps. detail is "" if every value fits.
func WrongType(text []byte, v any) (field, detail string) {
	return wrongType(bytes.TrimSpace(text), reflect.TypeOf(v), make(fieldPath, 0, maxDepth))
}

func wrongType(value []byte, t reflect.Type, at fieldPath) (field, detail string) {
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	isObject := bytes.HasPrefix(value, []byte("{")) && (t.Kind() == reflect.Struct || t.Kind() == reflect.Map)
	isArray := bytes.HasPrefix(value, []byte("[")) && (t.Kind() == reflect.Slice || t.Kind() == reflect.Array)
	if (!isObject && !isArray) || reflect.PointerTo(t).Implements(reflect.TypeFor[json.Unmarshaler]()) {
		wrong, ok := errors.AsType[*json.UnmarshalTypeError](json.Unmarshal(value, reflect.New(t).Interface()))
		if !ok {
			return "", ""
		}
		return at.String(), "must be " + jsonTypeName(wrong.Type) + QuotesHint(value, wrong.Type.Kind())
	}
	d := json.NewDecoder(bytes.NewReader(value))
	_, err := d.Token()
	for err == nil && detail == "" && d.More() {
		var key json.Token
		if isObject {
			key, _ = d.Token() // Decode fails too then
		}
		var inner json.RawMessage
		err = d.Decode(&inner)
		if t.Kind() != reflect.Struct {
			field, detail = wrongType(inner, t.Elem(), at)
			continue
		}
		sent, _ := key.(string)
		name, typ := structField(t, sent, strings.EqualFold) // encoding/json ignores the case of names
		if typ != nil {
			field, detail = wrongType(inner, typ, append(at, name))
		}
	}
	return field, detail
}

// QuotesHint returns advice to append to an error, if text begins with a number or a boolean in quotes and the field wants a
// value of that kind. Otherwise it returns "".
func QuotesHint(text []byte, want reflect.Kind) string {
	rest, quoted := bytes.CutPrefix(text, []byte(`"`))
	inner, _, closed := bytes.Cut(rest, []byte(`"`))
	_, notWhole := strconv.ParseInt(string(inner), 10, 64)
	boolean := string(inner) == "true" || string(inner) == "false"
	if quoted && closed && (want == reflect.Bool && boolean || want >= reflect.Int && want <= reflect.Uint64 && notWhole == nil) {
		return ": remove the quotes"
	}
	return ""
}

// jsonTypeName describes the JSON values that a Go type accepts, for error messages.
func jsonTypeName(t reflect.Type) string {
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
