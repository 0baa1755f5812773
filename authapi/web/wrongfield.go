package web

import (
	"bytes"
	"cmp"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"reflect"
	"strconv"
	"strings"
)

// UnmarshalStrictly reads JSON into v. It refuses names that are unknown, repeated or in another case, unless options allow them.
func UnmarshalStrictly(b []byte, v any, options ...json.Options) error {
	return json.Unmarshal(b, v, json.RejectUnknownMembers(true), json.JoinOptions(options...))
}

// Lenient accepts what encoding/json accepts: names in any case, repeated names, and half of a surrogate pair.
var Lenient = json.JoinOptions(json.MatchCaseInsensitiveNames(true), jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))

// FieldMistake is a member of a JSON text that does not fit its Go type.
type FieldMistake struct {
	// Field has the names that lead to the member, without the indexes of arrays. Indexed has those too.
	Field, Indexed string
	Detail         string
	Amount         bool // the field has the tag `web:"amount"`, and the value is a number that is not an int64
}

// WrongField describes an error of [UnmarshalStrictly] for b and v. It returns the zero value if the error does not concern a member.
func WrongField(err error, b []byte, v any) (m FieldMistake) {
	if twice, ok := errors.AsType[*jsontext.SyntacticError](err); ok && errors.Is(err, jsontext.ErrDuplicateName) {
		m = fieldAt(reflect.TypeOf(v), twice.JSONPointer, true)
		return FieldMistake{Field: m.Field, Detail: "is given twice"}
	}
	wrong, ok := errors.AsType[*json.SemanticError](err)
	if !ok || wrong.GoType == nil {
		return m
	}
	if errors.Is(err, json.ErrUnknownName) {
		m = fieldAt(reflect.TypeOf(v), wrong.JSONPointer, true)
		return FieldMistake{Field: m.Field, Detail: "is not known"}
	}
	m = fieldAt(reflect.TypeOf(v), wrong.JSONPointer, false)
	m.Amount = m.Amount && wrong.JSONKind == '0'
	m.Detail = "must be " + jsonTypeName(wrong.GoType) + QuotesHint(b[min(int(wrong.ByteOffset), len(b)):], wrong.GoType.Kind())
	return m
}

// fieldAt names the place of a pointer in a value of type t. Without withKeys, it leaves out the keys of maps.
func fieldAt(t reflect.Type, pointer jsontext.Pointer, withKeys bool) (m FieldMistake) {
	for token := range pointer.Tokens() {
		for t.Kind() == reflect.Pointer {
			t = t.Elem()
		}
		switch kind := t.Kind(); {
		case kind == reflect.Slice && t.Elem().Kind() != reflect.Uint8: // bytes are raw JSON, whose members have names
			t, m.Indexed = t.Elem(), m.Indexed+"["+token+"]"
			continue
		case kind == reflect.Map:
			t = t.Elem()
			if !withKeys {
				continue
			}
		case kind == reflect.Struct:
			field := fieldNamed(t, token)
			t, m.Amount = field.Type, field.Tag.Get("web") == "amount"
		}
		m.Field, m.Indexed = m.Field+"."+token, m.Indexed+"."+token
	}
	m.Field, m.Indexed = strings.TrimPrefix(m.Field, "."), strings.TrimPrefix(m.Indexed, ".")
	return m
}

// fieldNamed returns the field of a struct that a member stands for. For an unknown member, the field takes any value.
func fieldNamed(t reflect.Type, member string) reflect.StructField {
	for _, f := range reflect.VisibleFields(t) {
		if tag, _, _ := strings.Cut(f.Tag.Get("json"), ","); strings.EqualFold(cmp.Or(tag, f.Name), member) && f.IsExported() {
			return f
		}
	}
	return reflect.StructField{Type: reflect.TypeFor[any]()}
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
