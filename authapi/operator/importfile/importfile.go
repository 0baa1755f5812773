// Package importfile reads the JSON lines of an import. If the text is malformed, it reports the mistake and the fix.
package importfile

import (
	"bytes"
	"cmp"
	"encoding/json"
	jsonv2 "encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"
	"unicode/utf8"

	"sluice/authapi/web"
	"sluice/raftfsm/base/textfile"
)

// HeadSize is how many bytes of an import Problem looks at.
const HeadSize = 4 << 10

// Problem returns why a file that begins with head cannot be imported at all, and how to convert it. It returns "" for
// NDJSON, because a mistake in one line does not affect the others.
func Problem(head []byte) string {
	const wanted = "lines of JSON are required, one object per line"
	if bytes.HasPrefix(head, []byte("\x1f\x8b")) {
		return "it is compressed, and " + wanted + ": gunzip it"
	}
	plain, err := textfile.Unmark(head)
	if wrong, ok := errors.AsType[*textfile.Error](err); ok && wrong.Line == 1 { // as in UTF-16, whose lines are all unreadable
		return wrong.Problem
	}
	if plain = bytes.TrimSpace(plain); len(plain) == 0 || err != nil {
		return ""
	}
	first, _, _ := bytes.Cut(plain, []byte("\n"))
	switch {
	case bytes.ContainsRune(first[:len(first)-1], '\r'):
		return "its lines end with carriage returns alone: `tr '\\r' '\\n' <FILE` converts them to line feeds"
	case plain[0] == '[':
		return "it is one JSON array, and " + wanted + ": `jq -c '.[]' FILE` converts the file"
	case plain[0] == '{':
		if name := wrappedList(plain); name != "" {
			return "it is one JSON object with a list in it, and " + wanted + ": `jq -c '." + name + "[]' FILE` converts the file"
		}
		var object json.RawMessage
		err := json.NewDecoder(bytes.NewReader(plain)).Decode(&object)
		// A line that was cut off can take in the next one, but not a third.
		longerThanHead := errors.Is(err, io.ErrUnexpectedEOF) && bytes.Count(plain, []byte("\n")) > 1
		if longerThanHead || bytes.IndexByte(object, '\n') >= 0 {
			return "an object spans several lines, and " + wanted + ": `jq -c . FILE` converts the file"
		}
	case bytes.ContainsAny(first, ",;\t"):
		return "it is CSV, and " + wanted
	}
	return ""
}

var (
	plainMember   = regexp.MustCompile(`^[A-Za-z_]\w{0,63}$`)
	listOfObjects = regexp.MustCompile(`^\s*:\s*\[\s*\{`)
)

// wrappedList returns the name of the list in a text such as {"total": 9, "users": [{…, or "". The text may be cut off.
func wrappedList(text []byte) (list string) {
	decoder := json.NewDecoder(bytes.NewReader(text))
	_, err := decoder.Token()
	for err == nil && decoder.More() {
		token, _ := decoder.Token() // Decode fails too then
		name, _ := token.(string)
		if name == "type" { // it is a line of an import
			return ""
		}
		inLines := name == "overrides" // an owner's line has such a list, and its type may be cut off
		if list == "" && !inLines && plainMember.MatchString(name) && listOfObjects.Match(text[decoder.InputOffset():]) {
			list = name
		}
		err = decoder.Decode(new(json.RawMessage))
	}
	return list
}

const timeWanted = `want a time as in "2020-01-02T03:04:05Z"`

// dumpedTime matches RFC 3339 and the variants that databases write. Its groups are the date, the time of day, the whole zone,
// and the hours and minutes of an offset.
var dumpedTime = regexp.MustCompile(`^(\d{4}-\d\d-\d\d)[Tt ](\d\d?:\d\d:\d\d(?:[.,]\d+)?) ?([Zz]|UTC|GMT|([+-]\d\d)(?::?(\d\d))?(?: [A-Z]{3,5})?)?$`)

// ParseTime reads a time into Unix milliseconds, or returns what is wrong with it.
func ParseTime(text string) (millis int64, wrong string) {
	m := dumpedTime.FindStringSubmatch(text)
	switch {
	case m == nil:
		return 0, timeWanted
	case m[3] == "":
		return 0, timeWanted + `; this one has no time zone: add "Z" if it is in UTC`
	}
	millis, ok := web.ParseTime(m[1] + "T" + m[2] + cmp.Or(m[4], "+00") + ":" + cmp.Or(m[5], "00"))
	if !ok || millis <= 0 {
		return 0, timeWanted
	}
	return min(millis, web.LastTime), ""
}

// DecodeLine reads the JSON object of a line into v, a pointer to a struct. It returns what is wrong with the line, "" for nothing.
func DecodeLine(text []byte, v any) string {
	text, err := textfile.Decode(text)
	if encoding, ok := errors.AsType[*textfile.Error](err); ok {
		return encoding.Problem
	}
	if text = bytes.TrimSpace(text); len(text) == 0 || text[0] != '{' {
		return `want a JSON object, as in {"type":"user","username":"ada","email":"ada@example.com"}`
	}
	if odd, bad := web.ReadJSON(text); bad == nil {
		text = web.PlainNumbers(text, odd)
	}
	err = web.UnmarshalStrictly(text, v, web.Lenient)
	at, mistake := web.SyntaxMistake(err)
	character, _ := utf8.DecodeRune(text[at:])
	wrong := web.WrongField(err, text, v)
	switch {
	case err == nil:
		return ""
	case errors.Is(err, io.ErrUnexpectedEOF):
		return "the object does not end on this line"
	case mistake != "" && textfile.Lookalike(character) != "":
		return fmt.Sprintf("U+%04X is %s", character, textfile.Lookalike(character))
	case mistake != "":
		return fmt.Sprintf("the line is not valid JSON at column %d: %s", at+1, mistake)
	case errors.Is(err, jsonv2.ErrUnknownName):
		return fmt.Sprintf("unknown field %q", wrong.Field)
	case strings.HasSuffix(strings.ToLower(wrong.Field), "_at"):
		return wrong.Field + ": " + timeWanted
	}
	return wrong.Field + ": " + wrong.Detail
}
