package web

import (
	"bytes"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
	"math"
	"regexp"
	"strconv"
	"strings"
	"unicode/utf8"
)

var (
	errEmptyBody = InvalidJSON("the body is empty")
	// ErrNoObject is the answer to a body that is JSON but not an object.
	ErrNoObject = InvalidJSON("the body is not a JSON object")
)

// ReadJSON checks that b is one JSON value in UTF-8 with at most 16 levels. odd holds the start and end of each number that has
// a fraction or an exponent.
func ReadJSON(b []byte) (odd [][2]int, bad *Problem) {
	if IsBlank(b) {
		return nil, errEmptyBody
	}
	d := jsontext.NewDecoder(bytes.NewBuffer(b), jsontext.AllowDuplicateNames(true)) // whoever decodes b names the field
	for {
		token, err := d.ReadToken()
		end := int(d.InputOffset())
		switch {
		case err != nil:
			at, mistake := SyntaxMistake(err)
			return nil, invalidJSONAt(b, at, mistake)
		case d.StackDepth() > maxDepth:
			return nil, invalidJSONAt(b, end-1, fmt.Sprintf("more than %d nested levels", maxDepth))
		case token.Kind() == '0' && strings.ContainsAny(token.String(), ".eE"):
			odd = append(odd, [2]int{end - len(token.String()), end})
		}
		if d.StackDepth() > 0 {
			continue
		}
		if !IsBlank(b[end:]) {
			return nil, invalidJSONAt(b, len(b)-len(bytes.TrimLeft(b[end:], " \t\r\n")), "there is something after the value")
		}
		return odd, nil
	}
}

// SyntaxMistake returns the offset and the words of a [jsontext.SyntacticError]. mistake is "" for any other error. It quotes at
// most one character, because the text may have a password.
func SyntaxMistake(err error) (at int, mistake string) {
	wrong, ok := errors.AsType[*jsontext.SyntacticError](err)
	switch {
	case !ok:
		return 0, ""
	case errors.Is(err, io.ErrUnexpectedEOF):
		return int(wrong.ByteOffset), "the text ends too early"
	}
	return int(wrong.ByteOffset), quotedText.ReplaceAllString(wrong.Err.Error(), "")
}

var quotedText = regexp.MustCompile(" (`.*`|\".*\")")

// invalidJSONAt names the place of b[at] as editors do: lines and characters count from 1.
func invalidJSONAt(b []byte, at int, detail string) *Problem {
	before := b[:at]
	line := bytes.Count(before, []byte{'\n'}) + 1
	column := utf8.RuneCount(before[bytes.LastIndexByte(before, '\n')+1:]) + 1
	return InvalidJSON(fmt.Sprintf("line %d, column %d: %s", line, column, detail))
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
	take := func(set string) bool {
		found := at < len(b) && strings.IndexByte(set, b[at]) >= 0
		if found {
			at++
		}
		return found
	}
	digits := func() bool {
		begin := at
		for at < len(b) && IsDigit(b[at]) {
			at++
		}
		return at > begin
	}
	take("-")
	if take("0") {
		ok = at == len(b) || !IsDigit(b[at])
	} else {
		ok = digits()
	}
	if ok && take(".") {
		ok = digits()
	}
	if ok && take("eE") {
		take("+-")
		ok = digits()
	}
	return at, ok
}
