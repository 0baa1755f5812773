package web

import (
	"bytes"
	"fmt"
	"math"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

var (
	errEmptyBody = InvalidJSON("the body is empty")
	// ErrNoObject is the answer to a body that is JSON but not an object.
	ErrNoObject = InvalidJSON("the body is not a JSON object")
)

// jsonText finds the first mistake in JSON (RFC 8259). Its methods read one thing each. They return what was expected at the
// place where they stopped, "" if there was no mistake. The input is never quoted: it may be a password.
type jsonText struct {
	b     []byte
	at    int // of the next byte
	depth int
	// lenient accepts what encoding/json accepts: deep nesting, and half of a surrogate pair.
	lenient  bool
	inString bool // the reader has stopped inside a string
	// odd are the numbers with a fraction or an exponent, each as the index of its begin and of its end.
	odd [][2]int
}

// ReadJSON checks that b is one JSON value in UTF-8 with at most 16 levels. odd holds the start and end of each number that has
// a fraction or an exponent.
func ReadJSON(b []byte) (odd [][2]int, bad *Problem) {
	if IsBlank(b) {
		return nil, errEmptyBody
	}
	if len(b) >= 2 && (string(b[:2]) == "\xff\xfe" || string(b[:2]) == "\xfe\xff") {
		return nil, invalidJSONAt(b, 0, "the body is UTF-16: send it as UTF-8")
	}
	for at := 0; at < len(b); {
		char, size := utf8.DecodeRune(b[at:])
		if char == utf8.RuneError && size == 1 {
			return nil, invalidJSONAt(b, at, "not valid UTF-8")
		}
		at += size
	}
	t := jsonText{b: b}
	t.space()
	expected := t.value()
	if expected == "" {
		if t.space(); t.at == len(b) {
			return t.odd, nil
		}
		expected = "the end of the body"
	}
	if t.at == len(b) {
		return nil, invalidJSONAt(b, t.at, "the body ends here, expected "+expected)
	}
	return nil, invalidJSONAt(b, t.at, "expected "+expected)
}

// SyntaxMistake returns the offset of the first mistake in a text that encoding/json has refused, and whether it is inside a string.
// A wrong word or escape begins there. If the text only ends early, at may be its length.
//
// The offset in a [json.SyntaxError] is of no use, because it depends on the version of Go.
func SyntaxMistake(b []byte) (at int, inString bool) {
	t := jsonText{b: b, lenient: true}
	if t.space(); t.value() == "" {
		t.space()
	}
	return t.at, t.inString
}

// invalidJSONAt names the place of b[at] as editors do: lines and characters count from 1.
func invalidJSONAt(b []byte, at int, detail string) *Problem {
	before := b[:at]
	line := bytes.Count(before, []byte{'\n'}) + 1
	column := utf8.RuneCount(before[bytes.LastIndexByte(before, '\n')+1:]) + 1
	return InvalidJSON(fmt.Sprintf("line %d, column %d: %s", line, column, detail))
}

// next is the next byte, 0 at the end. A 0 in the text is a mistake wherever it stands.
func (t *jsonText) next() byte {
	if t.at < len(t.b) {
		return t.b[t.at]
	}
	return 0
}

func (t *jsonText) take(c byte) bool {
	if t.next() != c {
		return false
	}
	t.at++
	return true
}

func (t *jsonText) space() {
	for t.at < len(t.b) && strings.IndexByte(" \t\r\n", t.b[t.at]) >= 0 {
		t.at++
	}
}

func (t *jsonText) value() (expected string) {
	switch c := t.next(); {
	case c == '{':
		return t.list('}', t.member)
	case c == '[':
		return t.list(']', t.value)
	case c == '"':
		return t.text()
	case c == '-' || IsDigit(c):
		return t.number()
	}
	for _, word := range []string{"true", "false", "null"} {
		if bytes.HasPrefix(t.b[t.at:], []byte(word)) {
			t.at += len(word)
			return ""
		}
	}
	return "a value (strings have double quotes)"
}

// list reads an array or an object up to end.
func (t *jsonText) list(end byte, element func() string) (expected string) {
	if (t.depth == maxDepth && !t.lenient) || t.depth == maxLenientDepth {
		return "no more than " + strconv.Itoa(maxDepth) + " nested levels"
	}
	t.depth++
	defer func() { t.depth-- }()
	t.at++
	if t.space(); t.take(end) {
		return ""
	}
	for {
		if expected := element(); expected != "" {
			return expected
		}
		t.space()
		switch {
		case t.take(end):
			return ""
		case !t.take(','):
			return `"," or "` + string(end) + `"`
		}
		t.space()
	}
}

func (t *jsonText) member() (expected string) {
	if t.next() != '"' {
		return "a name in double quotes"
	}
	if expected := t.text(); expected != "" {
		return expected
	}
	if t.space(); !t.take(':') {
		return `":"`
	}
	t.space()
	return t.value()
}

func (t *jsonText) text() (expected string) {
	t.at, t.inString = t.at+1, true
	for t.at < len(t.b) {
		switch c := t.b[t.at]; {
		case c == '"':
			t.at, t.inString = t.at+1, false
			return ""
		case c < ' ':
			return `an escape such as \n instead of a control character`
		case c == '\\':
			if expected := t.escape(); expected != "" {
				return expected
			}
		default:
			t.at++
		}
	}
	return "the string's closing double quote"
}

// escape also refuses half of a surrogate pair, which encoding/json would quietly replace.
func (t *jsonText) escape() (expected string) {
	if t.at+1 == len(t.b) || strings.IndexByte(`"\/bfnrtu`, t.b[t.at+1]) < 0 {
		return `an escape: \" \\ \/ \b \f \n \r \t or \u`
	}
	if t.b[t.at+1] != 'u' {
		t.at += 2
		return ""
	}
	char, ok := Hex4(t.b, t.at+2)
	switch {
	case !ok:
		return `four hexadecimal digits after \u`
	case !utf16.IsSurrogate(char), t.lenient:
		t.at += 6
		return ""
	}
	if !bytes.HasPrefix(t.b[t.at+6:], []byte(`\u`)) {
		return "both halves of a surrogate pair"
	}
	if low, ok := Hex4(t.b, t.at+8); !ok || utf16.DecodeRune(char, low) == utf8.RuneError {
		return "both halves of a surrogate pair"
	}
	t.at += 12
	return ""
}

func (t *jsonText) number() (expected string) {
	begin, plain := t.at, true
	t.take('-')
	switch {
	case t.take('0'):
		if IsDigit(t.next()) {
			return "a number without leading zeros"
		}
	case !t.digits():
		return "a digit"
	}
	if t.take('.') {
		if plain = false; !t.digits() {
			return "a digit"
		}
	}
	if t.take('e') || t.take('E') {
		if plain = false; !t.take('+') {
			t.take('-')
		}
		if !t.digits() {
			return "a digit"
		}
	}
	if !plain {
		t.odd = append(t.odd, [2]int{begin, t.at})
	}
	return ""
}

func (t *jsonText) digits() (some bool) {
	for ; IsDigit(t.next()); t.at++ {
		some = true
	}
	return some
}

// Hex4 reads four hexadecimal digits from b[i:].
func Hex4(b []byte, i int) (r rune, ok bool) {
	if i+4 > len(b) {
		return 0, false
	}
	for _, ch := range b[i : i+4] {
		switch {
		case ch >= '0' && ch <= '9':
			r = r<<4 | rune(ch-'0')
		case ch|0x20 >= 'a' && ch|0x20 <= 'f':
			r = r<<4 | rune(ch|0x20-'a'+10)
		default:
			return 0, false
		}
	}
	return r, true
}

// IsDigit reports whether c is an ASCII digit.
func IsDigit(c byte) bool { return c >= '0' && c <= '9' }

// WholeNumber parses a JSON number with an integer value, such as 60, 60.0 or 6e1. ok is false if the value is not an int64.
func WholeNumber(text []byte) (n int64, ok bool) {
	if n, err := strconv.ParseInt(string(text), 10, 64); err == nil {
		return n, true
	}
	digits, negative := strings.CutPrefix(string(text), "-")
	exponent := 0
	if i := strings.IndexAny(digits, "eE"); i >= 0 {
		exponent, _ = strconv.Atoi(digits[i+1:]) // out of range it is the nearest int
		exponent = min(max(exponent, math.MinInt32), math.MaxInt32)
		digits = digits[:i]
	}
	digits, fraction, _ := strings.Cut(digits, ".")
	exponent -= len(fraction)
	digits = strings.TrimLeft(digits+fraction, "0")
	if digits == "" {
		return 0, true
	}
	significant := strings.TrimRight(digits, "0")
	exponent += len(digits) - len(significant)
	if exponent < 0 || len(significant)+exponent > len("9223372036854775807") {
		return 0, false
	}
	digits = significant + strings.Repeat("0", exponent)
	if negative {
		digits = "-" + digits
	}
	n, err := strconv.ParseInt(digits, 10, 64)
	return n, err == nil
}

// PlainNumbers rewrites the whole numbers among odd (see ReadJSON) as plain digits, which encoding/json requires for integers.
func PlainNumbers(b []byte, odd [][2]int) []byte {
	if len(odd) == 0 {
		return b
	}
	var plain []byte
	from := 0
	for _, at := range odd {
		if n, ok := WholeNumber(b[at[0]:at[1]]); ok {
			plain = strconv.AppendInt(append(plain, b[from:at[0]]...), n, 10)
			from = at[1]
		}
	}
	return append(plain, b[from:]...)
}

// TrimBOM returns b without a leading byte order mark, which a parser may skip (RFC 8259, section 8.1).
func TrimBOM(b []byte) []byte { return bytes.TrimPrefix(b, []byte("\uFEFF")) }

// IsBlank reports whether b holds nothing but white space.
func IsBlank(b []byte) bool { return len(bytes.TrimLeft(b, " \t\r\n")) == 0 }

// ScanNumber returns where the JSON number that begins at b[at] ends. ok is false if the number is malformed.
func ScanNumber(b []byte, at int) (end int, ok bool) {
	t := jsonText{b: b, at: at}
	ok = t.number() == ""
	return t.at, ok
}
